package archive

import (
	"errors"
	"fmt"
	"time"

	"github.com/hanode/hanode/replication/delta"
)

// skipDeleted ends a pause that was caused by data that the replica no longer has, such as a large temporary file. The journal would
// deliver that data again, so the recorder discards the pending writes and compares. It returns nil if the pause is to continue.
func (s *session) skipDeleted() error {
	a := s.a
	a.mu.Lock()
	p, missing := a.pending, a.shortfall(a.pending.bytes)
	var deleted int64
	files := map[delta.Ref]uint64{} // contents with pending blocks
	if missing > 0 && missing <= p.bytes && a.canDiscard() {
		for _, content := range p.freed {
			deleted += p.bytesFrom(content, 0)
		}
		for r, n := range p.Inodes() {
			if n != nil && len(p.Slots(n.Content)) > 0 {
				files[r] = n.Content
			}
		}
	}
	a.mu.Unlock()
	sizes := map[uint64]int64{}
	for r, content := range files {
		reply, err := s.call(feedRequest{Kind: feedInode, Ref: r}) // it has no Data, so the caller's response stays valid
		switch {
		case errors.As(err, new(readError)):
		case err != nil:
			return err
		case reply.Gone:
			sizes[content] = 0
		default:
			sizes[content] = reply.Item.Stat.Size
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for content, size := range sizes {
		deleted += p.bytesFrom(content, delta.Blocks(size))
	}
	if missing = a.shortfall(p.bytes); a.pending != p || !a.canDiscard() || missing == 0 || deleted < missing {
		return nil
	}
	return a.discard("the archive had no space for data that was deleted later")
}

// bytesFrom returns how much of p.bytes is due to the blocks of a content, from a block number on.
func (p *pending) bytesFrom(content uint64, first int64) (sum int64) {
	for no, slot := range p.Slots(content) {
		if no >= first && slot != delta.Zeros {
			sum += delta.BlockSize + valueBytes/2
		}
	}
	return sum
}

// canDiscard reports whether nothing depends on the pending writes, and nothing reads meta. mu is held.
func (a *Archive) canDiscard() bool {
	return a.broken == nil && a.damage.frozen() == nil && !a.written && len(a.snapshots) == 0
}

// discard returns to the last commit, as a restart after a crash does, and begins a gap there. mu is held.
func (a *Archive) discard(why string) error {
	a.cfg.Log.Warn("skipping writes", "why", why)
	was := a.st
	var current int64 // until when the mirror was the latest state
	for _, p := range a.points[a.savedPoints:] {
		if p.Pos == a.savedPos {
			current = max(current, p.Until*int64(time.Second))
		}
	}
	a.mirror.close()
	if err := a.load(); err != nil {
		a.broken = fmt.Errorf("cannot reopen the archive in %s: %w", a.cfg.Dir, err)
		return a.broken
	}
	a.st.Full, a.st.Damaged, a.st.Running, a.board.stale = a.st.Full || was.Full, was.Damaged, was.Running, true
	a.st.LostUntil, a.st.Pressure, a.st.RetryUntil = was.LostUntil, was.Pressure, was.RetryUntil
	a.st.Current = max(a.st.Current, current)
	a.interrupt(why)
	a.publish()
	return errRestart
}
