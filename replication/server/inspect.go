package server

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/journal/disk"
	"github.com/hanode/hanode/replication/loss"
	"github.com/hanode/hanode/replication/tree"
)

// Inspect describes a replica that no volume server has open. It recovers and syncs the journal as a volume server would, and changes no file of
// a volume. The error is unix.EWOULDBLOCK while a volume server is still running.
func Inspect(data, service, boot string, volumes []cluster.VolumeSpec) (loss.Replica, error) {
	s := Start{Data: data, Service: service, Boot: boot, Volumes: volumes}
	dir := volumes[0].Backing
	if _, err := os.Lstat(filepath.Join(dir, "journal")); errors.Is(err, os.ErrNotExist) {
		return loss.Replica{Reachable: true, Consistent: true}, nil
	}
	mine, err := take(dir)
	if err != nil {
		return loss.Replica{}, err
	}
	defer mine.Close()
	defer unix.Flock(int(mine.Fd()), unix.LOCK_UN) // a child that is being forked shares the descriptor
	if err := tree.Unprotect(dir); err != nil {    // the daemon may still be cleaning up
		return loss.Replica{}, err
	}
	if err := s.noteRemount(); err != nil {
		return loss.Replica{}, err
	}
	st, err := journal.LoadState(disk.OS{}, dir, data)
	if err != nil {
		return loss.Replica{}, err
	}
	j, _, err := journal.Open(filepath.Join(dir, "journal"), disk.OS{}, s.journalLimits())
	if err != nil {
		return loss.Replica{}, err
	}
	return st.Describe(j.First(), j.Last()), j.Close()
}

// WhyDistrusted returns why a volume server would distrust some volumes that are not open, or "". first is the backing directory that has
// the replica's state. It changes nothing. A search that fails, or that ctx ends, reports only what it has found so far. The next volume
// server repeats it completely.
func WhyDistrusted(ctx context.Context, data, first string, volumes []cluster.VolumeSpec) string {
	st, err := journal.LoadState(disk.OS{}, first, data)
	if err != nil || st.Distrusted != "" {
		return st.Distrusted
	}
	for _, v := range volumes {
		if _, err := os.Lstat(filepath.Join(v.Backing, "header")); err != nil || !slices.Contains(st.Stamped, v.Name) || tree.Protected(v.Backing) && tree.HasStamp(v.Backing) {
			continue
		}
		if found, _ := tree.Inspect(ctx, v.Backing); found.Changes() != "" {
			return describeChanges(v.Backing, &found)
		}
	}
	return ""
}
