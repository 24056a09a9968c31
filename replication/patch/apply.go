package patch

import (
	"fmt"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/delta"
	"github.com/hanode/hanode/replication/tree"
)

// apply brings the volumes to the state that the committed patch describes. It can be interrupted and repeated at any point.
//
// First every misplaced inode moves into the staging directory. All remaining names are then correct, so
// placing the wanted inodes cannot create a cycle of directories.
func (w *writer) apply() error {
	first := w.Volumes[0].Tree
	file, err := inStaging(first, patchName)
	if err != nil {
		return err
	}
	h, err := w.verify(file)
	if err != nil {
		return err
	}
	if id, _, err := lookup(first, h.staging[0], doneName); id != 0 || err != nil {
		return fmt.Errorf("%w: the staging directory has two of them", ErrDamaged)
	}
	a := applier{writer: w, staging: h.staging, parked: map[parkedKey]bool{}}
	if h.inPlace {
		var done func()
		if a.source, done, err = w.Source(w.ctx, h.source); err != nil {
			return fmt.Errorf("this rewind is in place, so only a node whose archive has the restore point %s can finish it: %w",
				delta.FormatPosition(h.source), err)
		}
		defer done()
	}
	if err := w.finish(a.freeReserves()); err != nil {
		return err
	}
	for _, pass := range []func(*replication.Op) error{a.evict, a.restore} {
		_, err := readPatch(first, file, pass)
		if err := w.finish(err); err != nil {
			return err
		}
	}
	return w.advance(h.staging[0], file, patchName, doneName)
}

// verify reads the whole patch, so that a damaged one changes nothing.
func (w *writer) verify(file ID) (header, error) {
	h, err := readPatch(w.Volumes[0].Tree, file, func(op *replication.Op) error {
		w.Progress()
		if int(op.Volume) > len(w.Volumes) {
			return fmt.Errorf("the patch is for volume %d, which the service does not have", op.Volume)
		}
		return w.ctx.Err()
	})
	if err != nil {
		return h, err
	}
	if len(h.staging) > len(w.Volumes) {
		return h, fmt.Errorf("the patch is for %d volumes, but the service has %d", len(h.staging), len(w.Volumes))
	}
	for i, want := range h.staging {
		if dir, _, err := staging(w.Volumes[i].Tree); err != nil {
			return h, err
		} else if dir != want {
			return h, fmt.Errorf("the patch was made for other files than those in volume %d", i+1)
		}
	}
	return h, nil
}

type applier struct {
	*writer
	staging []ID
	parked  map[parkedKey]bool // moved to the staging directory in this run; the tree may not show it yet

	source delta.State // of an in-place patch
	buf    []byte
}

type parkedKey struct {
	volume uint8
	id     ID
}

func (a *applier) freeReserves() error {
	for i, dir := range a.staging {
		id, _, err := lookup(a.Volumes[i].Tree, dir, reserveName)
		if id != 0 {
			err = a.do(uint8(i+1), replication.Op{Kind: replication.Unlink, ID: id, Parent: dir, Name: reserveName})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// evict frees a name that has the wrong inode. The inode keeps one name in the staging directory, because it may be wanted elsewhere.
func (a *applier) evict(want *replication.Op) error {
	if want.Kind != replication.Link {
		return errEnough
	}
	a.Progress()
	t, dir := a.Volumes[want.Volume-1].Tree, a.staging[want.Volume-1]
	have, _, err := lookup(t, want.Parent, want.Name)
	if err != nil || have == 0 || have == want.ID {
		return err
	}
	there, _, err := lookup(t, dir, parkedName(have))
	if err != nil {
		return err
	}
	op := replication.Op{Kind: replication.Unlink, ID: have, Parent: want.Parent, Name: want.Name}
	if key := (parkedKey{want.Volume, have}); there == 0 && !a.parked[key] {
		op.Kind, op.NewParent, op.NewName = replication.Rename, dir, parkedName(have)
		a.parked[key] = true
	}
	return a.do(want.Volume, op)
}

// restore gives a name its inode, or repeats an operation on contents or attributes.
func (a *applier) restore(want *replication.Op) error {
	if want.Kind == replication.Write && a.source != nil {
		return a.writeReferenced(want)
	}
	if want.Kind != replication.Link {
		return a.do(want.Volume, *want)
	}
	a.Progress()
	t, dir := a.Volumes[want.Volume-1].Tree, a.staging[want.Volume-1]
	have, _, err := lookup(t, want.Parent, want.Name)
	if err != nil || have == want.ID {
		return err
	}
	// An operation that does not fit would be replicated, and would take every replica out of service.
	st, err := t.Stat(want.ID)
	if err != nil {
		return fmt.Errorf("cannot restore %q: %w", want.Name, err)
	}
	if !isDir(st.Mode) {
		return a.do(want.Volume, *want)
	}
	if there, _, err := lookup(t, dir, parkedName(want.ID)); err != nil {
		return err
	} else if there != want.ID {
		return fmt.Errorf("cannot restore the directory %q: it is missing from %s", want.Name, replication.RewindDir)
	}
	return a.do(want.Volume, replication.Op{Kind: replication.Rename, ID: want.ID, Parent: dir, Name: parkedName(want.ID), NewParent: want.Parent, NewName: want.Name})
}

// remove deletes the staging directories, with everything that the rewind has displaced.
func (w *writer) remove() error {
	for i := len(w.Volumes) - 1; i >= 0; i-- {
		t := w.Volumes[i].Tree
		dir, _, err := staging(t)
		if dir != 0 {
			err = w.removeAll(uint8(i+1), t, replication.RootID, tree.Entry{Name: replication.RewindDir, ID: dir, Type: stagingMode})
		}
		if err := w.finish(err); err != nil {
			return err
		}
	}
	return nil
}

func (w *writer) removeAll(volume uint8, t *tree.Tree, parent ID, e tree.Entry) error {
	op := replication.Op{Kind: replication.Unlink, ID: e.ID, Parent: parent, Name: e.Name}
	if isDir(e.Type) {
		op.Kind = replication.Rmdir
		children, err := entries(t, e.ID)
		if err != nil {
			return err
		}
		for _, child := range children {
			if err := w.removeAll(volume, t, e.ID, child); err != nil {
				return err
			}
		}
	}
	return w.do(volume, op)
}
