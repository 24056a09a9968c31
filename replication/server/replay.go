package server

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/journal/disk"
	"github.com/hanode/hanode/replication/tree"
)

// noteRemount makes it count as a power failure if a backing file system was mounted again after an unclean stop. One that has
// failed loses its page cache although the boot ID stays the same (D17, D18). The journal must not be open yet.
func (s *Start) noteRemount() error {
	dir := s.Volumes[0].Backing
	st, _ := journal.LoadState(disk.OS{}, dir, s.Data) // the caller reports a state that cannot be read
	remounted := func(v journal.Volume) bool {
		now := tree.MountInstance(v.Backing)
		return v.Mount != 0 && now != 0 && now != v.Mount
	}
	if st.Clean || !slices.ContainsFunc(st.Volumes, remounted) {
		return nil
	}
	err := journal.ForgetPageCache(disk.OS{}, filepath.Join(dir, "journal"), s.Boot)
	if err == nil && (st.Boot == s.Boot || st.Boot == "") { // "": it awaits a full comparison, and may still be in sync
		if st.RemountedIn = s.Boot; st.Boot != "" {
			st.Boot += " before a remount"
		}
		err = journal.StoreState(disk.OS{}, dir, st)
	}
	if err != nil {
		return fmt.Errorf("cannot prepare the recovery of %s after a file system was mounted again: %w", dir, err)
	}
	return nil
}

// beginReplay prepares a tree that was just opened for the replay of the journal (D19). Like doubts, it reports whether the
// files may contain operations that the journal has lost, and notes that in st.
func (s *Start) beginReplay(t *tree.Tree, j *journal.Journal, st *journal.State) (dirty bool, _ error) {
	if !st.Inconsistent { // a repair has replaced the journal
		t.BeginReplay(j.Last().Seq)
	}
	if t.Ahead() && !s.doubts(st) { // the disk lost writes although the host kept running
		st.Clean, st.Boot, st.RemountedIn = false, "", s.Boot
		if err := journal.StoreState(disk.OS{}, s.Volumes[0].Backing, *st); err != nil { // before the marker is reset
			return true, err
		}
	}
	if dirty = s.doubts(st); dirty {
		t.DropEmptyStrays()
	}
	return dirty, nil
}
