package tree

import "fmt"

// After a power failure, the files can be ahead of the journal. A replayed rename can then take an inode from a name that
// a lost operation gave it, and find its target occupied. No record remains that would bring the inode back from limbo.

// noteOrigin remembers where a replay has found an inode that it is about to move.
func (t *Tree) noteOrigin(id FileID, e *at) {
	if t.settled.Load() || e.n == nil || e.now != id {
		return
	}
	t.limbo.mu.Lock()
	defer t.limbo.mu.Unlock()
	if _, known := t.limbo.origins[id]; !known {
		t.limbo.origins[id] = &place{e.dir, e.name}
	}
}

// noteNoOrigin marks an inode that the replay itself creates or removes, and that therefore must not be returned.
func (t *Tree) noteNoOrigin(id FileID) {
	if t.settled.Load() {
		return
	}
	t.limbo.mu.Lock()
	defer t.limbo.mu.Unlock()
	t.limbo.origins[id] = nil
}

func (l *limbo) forgetOrigins() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.origins = map[FileID]*place{}
}

// origin returns nil if an inode has none, and makes that final.
func (l *limbo) origin(id FileID) *place {
	l.mu.Lock()
	defer l.mu.Unlock()
	at := l.origins[id]
	l.origins[id] = at
	return at
}

// ReturnDisplaced returns each inode that replayed renames have left in limbo to where they found it, so that Settle does
// not delete it. It fails with ErrDiverged if that name is occupied. Call it only if the files can be ahead of the journal.
func (t *Tree) ReturnDisplaced() error {
	t.ns.Lock()
	defer t.ns.Unlock()
	for {
		if err := t.retry(); err != nil { // the place that the journal names comes first
			return err
		}
		returned, left := 0, 0
		for _, id := range t.limbo.all(isParked) {
			origin := t.limbo.origin(id)
			if origin == nil {
				continue
			}
			switch done, err := t.placeWaiting(id, *origin); {
			case err != nil:
				return err
			case done:
				returned++
			default:
				left++
			}
		}
		if left == 0 {
			return nil
		}
		if returned == 0 {
			return fmt.Errorf("%d renamed files of %s have no name after the journal was replayed: %w", left, t.dir, ErrDiverged)
		}
	}
}
