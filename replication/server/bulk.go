package server

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication/journal"
)

// bulk configures the journal's bulk path (D18).
func (s *Start) bulk() journal.Bulk {
	return journal.Bulk{Boot: s.Boot, SyncFiles: s.syncFiles, Scale: s.BulkScale}
}

// syncFiles syncs the file systems of all volumes. A volume that is being added has no directory yet.
func (s *Start) syncFiles() error {
	for _, v := range s.Volumes {
		dir, err := os.Open(v.Backing)
		if errors.Is(err, os.ErrNotExist) {
			continue
		} else if err != nil {
			return err
		}
		err = unix.Syncfs(int(dir.Fd()))
		dir.Close()
		if err != nil {
			return fmt.Errorf("syncfs %s: %w", v.Backing, err)
		}
	}
	return nil
}

// mayDetach reports whether the journal may discard the data of large writes. An archive reads them from there.
func (w *works) mayDetach() bool {
	f, _ := w.known()
	return f.Bulk && !w.mayRewind()
}
