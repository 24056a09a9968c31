package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/insync"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/journal/disk"
	"github.com/hanode/hanode/replication/patch"
	"github.com/hanode/hanode/replication/stream"
	"github.com/hanode/hanode/replication/tree"
)

// Finish brings the files of a copy that no server uses any more to where its journal ends, so that the journal is not needed any more. It does nothing where
// that is so already. A volume without a name was given back before, when all had been finished. Errors: the copy is in use, not whole, or somebody else's.
//
// boot is the host's boot ID. A replica that has lost power is not marked as clean, because its files may contain writes that its journal has lost (D17).
func Finish(ctx context.Context, data, service, boot string, volumes []cluster.VolumeSpec, log *slog.Logger) error {
	s := Start{Data: data, Service: service, Boot: boot, Volumes: volumes}
	dir := volumes[0].Backing
	for i := range volumes {
		if volumes[i].Name == "" {
			continue
		}
		if err := journal.CheckHeader(disk.OS{}, volumes[i].Backing, s.header(i)); err != nil {
			return err
		}
	}
	mine, err := take(dir)
	if err != nil {
		return err
	}
	defer mine.Close()
	if err := s.unprotect(); err != nil {
		return err
	}
	if err := s.noteRemount(); err != nil {
		return err
	}
	st, err := journal.LoadState(disk.OS{}, dir, data)
	switch {
	case err != nil:
		return err
	case st.Inconsistent:
		return fmt.Errorf("this replica is inconsistent: %s", st.Why)
	case st.Whole:
		return refusePatch(dir)
	case slices.ContainsFunc(volumes, func(v cluster.VolumeSpec) bool { return v.Name == "" }):
		return errors.New("its journal may contain operations for a volume that was released")
	}
	j, _, err := journal.Open(filepath.Join(dir, "journal"), disk.OS{}, s.journalLimits())
	if err != nil {
		return err
	}
	defer j.Close()
	var dirty bool
	c := stream.Config{Self: insync.Run{Member: 1, Inc: 1}, Cluster: data, Service: service, Journal: j, State: st, Now: boottime, Log: log,
		Store: func(st journal.State) error {
			st.Clean = st.Clean && !dirty
			return journal.StoreState(disk.OS{}, dir, st)
		}}
	for i := range volumes {
		if err := s.inspectFiles(&c.State, i, false); err != nil { // the replay renews the stamp
			return err
		}
		t, err := tree.Open(volumes[i].Backing, tree.Options{Mount: volumes[i].Path})
		if err != nil {
			return err
		}
		defer t.Close()
		if dirty, err = s.beginReplay(t, j, &c.State); err != nil {
			return err
		}
		c.Volumes = append(c.Volumes, stream.Volume{Name: volumes[i].Name, Mode: insync.Sync, Tree: t})
	}
	w, err := stream.New(c)
	if err != nil {
		return err
	}
	run, halt := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() { ended <- w.Run(run) }()
	limit, cancel := UntilStalled(ctx, 10*time.Minute, func() uint64 { return w.Status().Applied })
	err = w.CatchUp(limit)
	cancel()
	halt()
	if err = errors.Join(err, <-ended); err != nil {
		return err
	}
	if err := w.Shutdown(); err != nil {
		return err
	}
	return refusePatch(dir)
}

var errMidRewind = errors.New("this replica is in the middle of a rewind, so its files are a mixture of two states. Release the volume on a node that has finished the rewind, or restore it from the archive")

// refusePatch fails for a replica in the middle of a rewind (R5). dir is the backing directory of its first volume.
func refusePatch(dir string) error {
	if patch.HeldIn(filepath.Join(dir, "tree")) {
		return errMidRewind
	}
	return nil
}
