package tree

import (
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication"
)

// rollbackSyncBytes bounds the unsynced data of a rollback, and so the time that its last sync
// takes without any sign of progress.
const rollbackSyncBytes = 64 << 20

// Rollback returns the tree to the state of its snapshot, durably, and settles it. Nothing else may
// be changing the tree. progress is called after each step.
//
// Every step looks at the tree first, and none consumes the snapshot. So after an error or a crash
// the rollback can be repeated, or the repair can continue. The caller drops the snapshot once it
// has recorded that the tree is consistent.
func (t *Tree) Rollback(ctx context.Context, progress func()) error {
	defer t.changing().done()
	s := t.snapshot.Load()
	if s == nil {
		return fmt.Errorf("cannot roll back %s: it has no snapshot", t.dir)
	}
	t.Unsettle()
	r := rollback{Tree: t, s: s, open: map[FileID]bool{}, step: func() error { progress(); return ctx.Err() }}
	for _, phase := range []func() error{r.begin, r.restoreNames, r.restoreSizes, r.restoreBlocks, r.restoreAttributes, t.Settle, t.Sync} {
		err := phase()
		if err == nil {
			err = r.step()
		}
		if err != nil {
			return fmt.Errorf("cannot roll back %s: %w", t.dir, err)
		}
	}
	return nil
}

type rollback struct {
	*Tree
	s    *snapshot
	step func() error
	open map[FileID]bool

	dir   FileID          // the directory that is being restored
	names map[string]bool // its entries so far
}

func (r *rollback) eachItem(fn func(kind byte, i *Item) error) error {
	return readManifest(filepath.Join(r.s.dir.Name(), manifestName), func(kind byte, i *Item) error {
		if err := fn(kind, i); err != nil {
			return err
		}
		return r.step()
	})
}

// begin releases the reserved space, and stops parked directories from returning to places of the repair.
func (r *rollback) begin() error {
	if err := unix.Unlinkat(r.s.fd(), reserveName, 0); err != nil && err != unix.ENOENT {
		return err
	}
	for _, id := range slices.Concat(r.limbo.all(isParked), r.InLimbo()) {
		if err := r.wantsNothing(id); err != nil {
			return err
		}
	}
	return nil
}

// restoreNames works from the root down, so a directory is never moved into itself.
func (r *rollback) restoreNames() error {
	err := r.eachItem(func(kind byte, i *Item) error {
		switch kind {
		case itemEntry:
			r.names[i.Name] = true
			return r.restoreEntry(i)
		case itemOpen:
			r.open[i.ID] = true
			return r.restoreOpen(i)
		case itemListing, itemEnd:
			err := r.removeOtherNames()
			r.dir, r.names = i.ID, map[string]bool{}
			return err
		}
		return nil
	})
	if err != nil {
		return err
	}
	return r.DropLimbo(func(id FileID) bool { return r.open[id] || r.step() != nil })
}

func (r *rollback) restoreEntry(i *Item) error {
	if err := r.restoreInode(i); err != nil {
		return err
	}
	if id, _, err := r.Lookup(r.dir, i.Name); err == nil && id == i.ID {
		return nil
	}
	if err := r.removeName(i.Name); err != nil {
		return err
	}
	r.stampChange(0, i.ID) // makes restoreAttributes write the change time
	return r.Place(i.ID, r.dir, i.Name)
}

// restoreOpen gives an inode its entry in limbo. Its other names go with their directories' turn.
func (r *rollback) restoreOpen(i *Item) error {
	if err := r.restoreInode(i); err != nil {
		return err
	}
	err := r.graft(func() error {
		n, err := r.acquire(i.ID)
		if err != nil {
			return err
		}
		defer r.release(n)
		switch {
		case r.limbo.has(i.ID):
			return nil
		case n.typ == unix.S_IFDIR:
			return r.uproot(n)
		}
		fd, err := r.anyFd(n)
		if err == nil {
			err = unix.Linkat(fd, "", r.limbofd, limboEntry(isParked, i.ID), unix.AT_EMPTY_PATH)
		}
		if err == nil {
			r.limbo.set(i.ID, isParked)
		}
		return err
	})
	if err != nil {
		return err
	}
	return r.SetOpen(i.ID)
}

// restoreInode makes sure that the tree has the inode of the snapshot, in limbo if it has no name.
// After a fork, the same id can belong to a different inode.
func (r *rollback) restoreInode(i *Item) error {
	retained := r.s.retained[i.ID]
	here, err := r.Inode(i.ID)
	switch {
	case err == nil && !retained && here.SameKind(i):
		return nil
	case err == nil:
		if err := r.Discard(i.ID); err != nil {
			return err
		}
	case !errors.Is(err, errMissing):
		return err
	}
	switch {
	case retained:
		return r.graft(func() error { return r.reinstate(i.ID) })
	case i.Type == unix.S_IFREG:
		return fmt.Errorf("%w: the file %q with id %x is missing", ErrSnapshotDamaged, i.Name, uint64(i.ID))
	}
	op := i.Creation(0)
	return r.MakeParked(&op)
}

// reinstate moves a retained file into limbo.
func (r *rollback) reinstate(id FileID) error {
	name := retainedName(id)
	h, _, err := handleAt(r.s.fd(), name)
	if err == nil {
		err = setxattrAt(r.s.fd(), name, idXattr, idBytes(id))
	}
	if err == nil {
		err = unix.Renameat2(r.s.fd(), name, r.limbofd, limboEntry(isParked, id), 0)
	}
	if err != nil {
		return fail("restore", id, err)
	}
	r.index.put(id, h)
	r.limbo.set(id, isParked)
	delete(r.s.retained, id)
	return nil
}

func (r *rollback) removeOtherNames() error {
	if r.dir == 0 {
		return nil
	}
	names, _, err := r.Names(r.dir, math.MaxInt)
	for _, name := range names {
		if err == nil && !r.names[name] {
			err = errors.Join(r.removeName(name), r.step())
		}
	}
	return err
}

// removeName takes a name out of the current directory. A directory waits in limbo, because it may
// belong elsewhere. Anything else is unlinked, which needs no space: restoreInode brings back what
// the snapshot has.
func (r *rollback) removeName(name string) error {
	return r.graft(func() error {
		e, err := r.entry(r.dir, name)
		defer r.releaseEntry(e)
		if err != nil || e.now == 0 {
			return err
		}
		if e.isDir() {
			return r.unplaceAt(r.dir, name)
		}
		r.stamp(e, 0) // makes restoreAttributes write the times
		r.stampChange(0, e.now)
		return r.removeAll(e.fd, name)
	})
}

// restoreSizes cuts off what the repair has appended, or written behind a truncation.
func (r *rollback) restoreSizes() error {
	for id, old := range r.s.files {
		here, err := r.Stat(id)
		if err != nil {
			return fail("stat", id, err)
		}
		for _, size := range [...]int64{old.intact, old.size} {
			if here.Size == size {
				continue
			}
			if here, err = r.setAttr(&replication.Op{Kind: replication.SetAttr, ID: id, Valid: replication.ValidSize, Len: size}); err != nil {
				return err
			}
		}
		if err := r.step(); err != nil {
			return err
		}
	}
	return nil
}

// restoreBlocks writes the log back. It bypasses Apply, because these blocks are saved already.
func (r *rollback) restoreBlocks() error {
	l := r.s.log
	for at, synced := int64(logHeaderSize), int64(0); at < l.end; {
		rec, next, err := l.read(at, true)
		switch {
		case err != nil:
		case rec.kind == logData:
			err = r.write(&replication.Op{ID: rec.id, Off: rec.off, Data: rec.data})
		case rec.kind == logHole:
			err = r.fallocate(&replication.Op{ID: rec.id, Flags: unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE, Off: rec.off, Len: rec.len})
		}
		if at = next; err == nil && at-synced > rollbackSyncBytes {
			err, synced = r.Sync(), at
		}
		if err := errors.Join(err, r.step()); err != nil {
			return err
		}
	}
	return nil
}

func (r *rollback) restoreAttributes() error {
	return r.eachItem(func(kind byte, i *Item) error {
		if kind == itemListing || kind == itemEnd {
			return nil
		}
		here, err := r.Inode(i.ID)
		if err != nil {
			return err
		}
		if _, err := r.MatchAttributes(i, &here); err != nil {
			return err
		}
		if s := &i.Stat; here.Stat.Mtime != s.Mtime || here.Stat.Atime != s.Atime {
			op := replication.Op{Kind: replication.SetAttr, ID: i.ID, Valid: replication.ValidMtime | replication.ValidAtime, Atime: s.Atime, Time: s.Mtime}
			if _, err := r.Apply(&op); err != nil {
				return err
			}
		}
		return r.SetChangeTime(i.ID, i.Stat.Ctime)
	})
}
