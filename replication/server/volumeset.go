package server

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/journal/disk"
	"github.com/hanode/hanode/replication/resync"
	"github.com/hanode/hanode/replication/tree"
)

// This file converts a replica to another set of volumes when its server starts. Every step can be repeated, and the conversion takes
// effect with one write of the state. See "Changing the set of volumes" in docs/internals/replication.md.

// volumeSet compares the volumes with which a replica was last opened with those of the spec.
type volumeSet struct {
	known bool     // the state lists its volumes
	added []string // not in that list
	found []string // of those: the backing directory exists already
}

func namesOf(volumes []journal.Volume) (names []string) {
	for _, v := range volumes {
		names = append(names, v.Name)
	}
	return names
}

func (s *Start) volumeSet() (set volumeSet) {
	st, err := journal.LoadState(disk.OS{}, s.Volumes[0].Backing, s.Data)
	if err != nil || len(st.Volumes) == 0 || st.Volumes[0].Name != s.Volumes[0].Name {
		return set // the caller reports a state that cannot be read
	}
	set.known = true
	for _, v := range s.Volumes {
		if slices.Contains(namesOf(st.Volumes), v.Name) {
			continue
		}
		set.added = append(set.added, v.Name)
		if _, err := journal.ReadHeader(disk.OS{}, v.Backing); err == nil {
			set.found = append(set.found, v.Name)
		}
	}
	return set
}

// hasOldFiles reports whether a volume returns that was removed earlier. Nothing is known about the state in which it was left.
func (s *Start) hasOldFiles(set volumeSet) bool {
	return slices.ContainsFunc(set.found, func(name string) bool { return !slices.Contains(s.Adopted, name) })
}

// convert makes st describe the volumes of the spec. If they have changed, it first applies the rest of the journal, whose records
// have the earlier numbers. The trees are open, and the caller stores st.
func (w *works) convert(ctx context.Context, st *journal.State, set volumeSet) (warnings []string, _ error) {
	before, names := st.Volumes, cluster.VolumeNames(w.start.Volumes)
	st.Volumes = nil
	for _, v := range w.start.Volumes {
		st.Volumes = append(st.Volumes, journal.Volume{Name: v.Name, Backing: withRealPaths(v.Backing), Path: v.Path, Mount: tree.MountInstance(v.Backing)})
	}
	if !set.known || slices.Equal(namesOf(before), names) {
		return nil, nil
	}
	if !st.Inconsistent { // otherwise the next resync discards the journal
		trees := make([]*tree.Tree, len(before))
		for i, v := range before {
			if trees[i] = w.treeOf(v.Name); trees[i] != nil || w.journal.Applied() >= w.journal.Last().Seq {
				continue
			}
			t, err := w.openRemoved(ctx, v)
			if err != nil && ctx.Err() != nil {
				return nil, err
			} else if err != nil { // a failed disk may be the reason for the removal
				warnings = append(warnings, fmt.Sprintf("the removed volume %s may be missing its latest writes on this node: %v", v.Name, err))
				continue
			}
			defer t.Close()
			trees[i] = t
			t.BeginReplay(w.journal.Last().Seq)
			if w.dirty {
				t.DropEmptyStrays()
			}
		}
		if err := w.applyJournal(ctx, trees); errors.Is(err, tree.ErrDiverged) {
			st.MarkDamaged(err.Error(), w.journal.Last())
		} else if err != nil {
			return nil, fmt.Errorf("cannot apply the journal before changing the volumes of %s: %w", w.start.Service, err)
		}
	}
	if st.Preserved != nil {
		if err := w.snapshotAdded(ctx, set.added); err != nil {
			return nil, err
		}
	}
	if epoch := max(st.Epoch, w.journal.Last().Epoch); epoch != 0 {
		adopted := slices.DeleteFunc(slices.Clone(set.found), func(name string) bool { return !w.hasOwnFiles(st, name) })
		fresh := slices.DeleteFunc(slices.Clone(set.added), func(name string) bool {
			return w.treeOf(name).Count() > 1 && !slices.Contains(w.start.Adopted, name)
		})
		if len(adopted) > 0 && st.Inconsistent && st.Preserved == nil && st.Damaged == nil { // the repair passed the gate without them
			st.MarkDamaged(st.Why, w.journal.Last())
		}
		st.Unique = slices.DeleteFunc(st.Unique, st.HasVolume)
		st.Discard = nil // it named the data of the earlier volumes
		st.Changes = st.Changes.Add(journal.VolumeChange{Epoch: epoch, Before: namesOf(before), Adopted: adopted, New: fresh}, st.History.Last(w.journal.First()).Epoch)
	}
	w.h.log.Info("the set of volumes has changed", "from", namesOf(before), "to", names)
	return warnings, nil
}

// hasOwnFiles reports whether a volume that joins the service may have files that exist only on this node. A divergent set that was saved
// while the volume was removed has left its files in the backing directory.
func (w *works) hasOwnFiles(st *journal.State, volume string) bool {
	if w.treeOf(volume).Count() <= 1 {
		return false
	}
	sets, err := resync.Summaries(w.asideDir())
	return err != nil || slices.Contains(w.start.Adopted, volume) || slices.Contains(w.start.Latest, volume) || slices.Contains(st.Unique, volume) ||
		slices.ContainsFunc(sets, func(s *resync.Summary) bool { return slices.Contains(s.LeftIn, volume) })
}

// treeOf returns the tree of a volume of the spec, or nil.
func (w *works) treeOf(name string) *tree.Tree {
	if i := slices.Index(cluster.VolumeNames(w.start.Volumes), name); i >= 0 {
		return w.trees[i]
	}
	return nil
}

func (w *works) openRemoved(ctx context.Context, v journal.Volume) (*tree.Tree, error) {
	h, err := journal.ReadHeader(disk.OS{}, v.Backing)
	if err != nil {
		return nil, err
	}
	if h.Cluster != w.start.Data || h.Service != w.start.Service || h.Volume != v.Name {
		return nil, fmt.Errorf("%s now contains %v", v.Backing, h)
	}
	found, err := tree.Inspect(ctx, v.Backing)
	if err == nil && found.Changed > 0 { // the replay would renew the stamp, and the volume can return
		err = tree.Reject(v.Backing)
	}
	if err != nil {
		return nil, err
	}
	return tree.Open(v.Backing, tree.Options{Mount: v.Path})
}

// applyJournal applies all records after the checkpoint, and sets the checkpoint to the end. It skips the volumes whose tree is nil.
func (w *works) applyJournal(ctx context.Context, trees []*tree.Tree) error {
	next, last := w.journal.Applied()+1, w.journal.Last().Seq
	if next > last {
		return nil
	}
	if err := w.journal.Sync(); err != nil { // the files must never be ahead of a rewind's patch (R4)
		return err
	}
	r, err := w.journal.Read(next)
	if err != nil {
		return err
	}
	defer r.Close()
	var rest []byte
	for buf := make([]byte, 0, 2*replication.MaxRecord); next <= last; next++ {
		if len(rest) == 0 {
			if rest, err = r.Next(buf); errors.Join(err, ctx.Err()) != nil {
				return errors.Join(err, ctx.Err())
			}
		}
		var op replication.Op
		h, err := replication.Parse(rest, &op)
		switch {
		case errors.Is(err, replication.ErrUnknown) && h.Skip:
			err = nil
		case err != nil, op.Kind == replication.Mark:
		case op.Volume == 0 || int(op.Volume) > len(trees):
			err = fmt.Errorf("volume %d does not belong to the service", op.Volume)
		case trees[op.Volume-1] != nil:
			_, err = trees[op.Volume-1].ApplyRecord(&op, next)
		}
		if err != nil {
			return fmt.Errorf("operation %d: %w", next, err)
		}
		rest = rest[h.Len:]
	}
	if err := eachTree(trees, (*tree.Tree).Sync); err != nil {
		return err
	}
	if err := w.journal.Checkpoint(last); err != nil { // before Settle, in case a tree is ahead of the journal (D19)
		return err
	}
	return eachTree(trees, func(t *tree.Tree) error { return errors.Join(t.Settle(), t.Sync()) })
}

// eachTree skips the trees that are nil.
func eachTree(trees []*tree.Tree, do func(*tree.Tree) error) (err error) {
	for _, t := range trees {
		if t != nil && err == nil {
			err = do(t)
		}
	}
	return err
}

// snapshotAdded extends the snapshot of a replica in repair to the added volumes, so that it stays promotable.
func (w *works) snapshotAdded(ctx context.Context, added []string) error {
	for _, name := range added {
		t := w.treeOf(name)
		err := errors.Join(t.DropSnapshot(), t.Settle())
		if err == nil {
			err = t.TakeSnapshot(ctx)
		}
		if err != nil {
			return fmt.Errorf("cannot take a snapshot of the added volume %s/%s: %w", w.start.Service, name, err)
		}
		t.Unsettle()
	}
	return nil
}

// readForArchive reads the journal for the recorder, which compares the files if the records that it needs have earlier volume numbers.
func (w *works) readForArchive(from uint64) (*journal.Reader, error) {
	if p := w.stream.Progress(); from <= w.journal.Last().Seq && w.stream.VolumeChanges().NamesIn(p.History.Last(from).Epoch) != nil {
		return nil, fmt.Errorf("record %d precedes a change of the volumes: %w", from, journal.ErrGone)
	}
	return w.journal.Read(from)
}
