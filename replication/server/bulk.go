package server

import (
	"errors"
	"fmt"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/journal/disk"
)

// bulk configures the journal's bulk path (D18).
func (s *Start) bulk() journal.Bulk {
	return journal.Bulk{Boot: s.Boot, SyncFiles: s.syncFiles, Scale: s.BulkScale}
}

// syncFiles syncs the file systems of all volumes. A volume that is being added has no directory yet.
func (s *Start) syncFiles() error {
	for _, v := range s.Volumes {
		if err := syncFileSystem(v.Backing); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	st, _ := journal.LoadState(disk.OS{}, s.Volumes[0].Backing, s.Data) // the caller reports a state that cannot be read
	for _, v := range st.Volumes {
		if !slices.Contains(cluster.VolumeNames(s.Volumes), v.Name) {
			_ = syncFileSystem(v.Backing) // a failed disk may be the reason for its removal
		}
	}
	return nil
}

func syncFileSystem(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := unix.Syncfs(int(dir.Fd())); err != nil {
		return fmt.Errorf("syncfs %s: %w", path, err)
	}
	return nil
}

// mayDetach reports whether the journal may discard the data of large writes. An archive reads them from there.
func (w *works) mayDetach() bool {
	f := w.known()
	return f.Bulk && !w.mayRewind()
}
