package server

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/stream"
	"github.com/hanode/hanode/replication/tree"
)

// OrderAllowUnpreserved lets a repair that waits for space give up the replica's last consistent
// state. The daemon sends it when this site has another usable replica.
const OrderAllowUnpreserved = "allow-unpreserved"

// snapshots are those of the service's trees, in the order of the volumes (stream.Snapshots).
type snapshots []*tree.Tree

func (s snapshots) Take(ctx context.Context) error {
	for _, t := range s {
		err := t.TakeSnapshot(ctx)
		if errors.Is(err, unix.ESTALE) || errors.Is(err, unix.ENOENT) { // changed behind the server's back
			err = fmt.Errorf("%w: %w", stream.ErrNotPreservable, err)
		}
		if err != nil {
			return errors.Join(err, s.Drop())
		}
	}
	return nil
}

func (s snapshots) Prepare(ops []replication.Op) error {
	for _, op := range ops {
		if v := int(op.Volume); v >= 1 && v <= len(s) {
			if err := s[v-1].Prepare(op); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s snapshots) Rollback(ctx context.Context, progress func()) error {
	for _, t := range s {
		if err := t.Rollback(ctx, progress); err != nil {
			return err
		}
	}
	return nil
}

func (s snapshots) Drop() error {
	var errs []error
	for _, t := range s {
		errs = append(errs, t.DropSnapshot())
	}
	return errors.Join(errs...)
}

// resumeSnapshots opens the snapshots that the state records, and deletes any others. If one is
// missing or damaged, the state loses its record and the operator gets a warning.
func (w *works) resumeSnapshots(st *journal.State, added []string) (warnings []string, err error) {
	for i := 0; i < len(w.trees) && st.Preserved != nil; i++ {
		if slices.Contains(added, w.start.Volumes[i].Name) {
			continue // convert has just taken its snapshot
		}
		if err := w.trees[i].OpenSnapshot(); errors.Is(err, tree.ErrSnapshotDamaged) || errors.Is(err, unix.ENOENT) {
			st.Preserved = nil
			warnings = []string{fmt.Sprintf("this replica cannot be promoted until its resync is complete: %v", err)}
		} else if err != nil {
			return nil, fmt.Errorf("cannot open the snapshot of volume %s/%s: %w", w.start.Service, w.start.Volumes[i].Name, err)
		}
	}
	if st.Preserved == nil {
		err = snapshots(w.trees).Drop()
	}
	return warnings, err
}
