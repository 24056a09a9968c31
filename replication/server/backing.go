package server

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/journal/disk"
	"github.com/hanode/hanode/replication/tree"
)

// header is the identity of the i-th volume's backing directory.
func (s *Start) header(i int) journal.Header {
	return journal.Header{Cluster: s.Data, Service: s.Service, Volume: s.Volumes[i].Name, Number: uint8(i + 1)}
}

// prepare makes sure that every backing directory is this volume's, and makes those that may be made. It says whether it made any.
// A volume that is added to the set is always made, and does not count.
func (s *Start) prepare(set volumeSet) (made bool, err error) {
	for i := range s.Volumes {
		dir := s.Volumes[i].Backing
		added := slices.Contains(set.added, s.Volumes[i].Name)
		if set.known {
			if err := journal.Renumber(disk.OS{}, dir, s.header(i)); err != nil {
				return made, err
			}
		}
		err := journal.CheckHeader(disk.OS{}, dir, s.header(i))
		if err == nil {
			continue
		}
		if !errors.Is(err, journal.ErrNoState) && !errors.Is(err, os.ErrNotExist) {
			return made, err
		}
		empty, e := untouched(dir)
		switch {
		case e != nil:
			return made, e
		case !empty:
			return made, fmt.Errorf("%w (the directory contains other files)", err)
		case !s.Make && !added:
			return made, fmt.Errorf("the backing directory %s of volume %s/%s is missing or empty, although this node had a replica: mount the disk that belongs there, or %s",
				dir, s.Service, s.Volumes[i].Name, replication.RebuildAdvice)
		}
		if !added {
			if err := s.lost(i); err != nil {
				return made, err
			}
		}
		if err := tree.Make(dir); err != nil {
			return made, fmt.Errorf("cannot create the backing directory of volume %s/%s: %w", s.Service, s.Volumes[i].Name, err)
		}
		if err := tree.Cover(dir, s.Volumes[i].Path); err != nil { // a copy that follows gets the active's by its first comparison
			return made, err
		}
		if i == 0 { // where there is a header there is a state: one that is missing later is a loss
			if err := journal.StoreState(disk.OS{}, dir, journal.State{Cluster: s.Data, Boot: s.Boot, Clean: true}); err != nil {
				return made, err
			}
		}
		if err := journal.WriteHeader(disk.OS{}, dir, s.header(i)); err != nil {
			return made, err
		}
		made = made || !added
	}
	return made, nil
}

// lost notes, before a volume is made anew, that this copy lacks its files: the journal and the state are beside the first volume, and say nothing of that.
func (s *Start) lost(i int) error {
	first := s.Volumes[0].Backing
	st, err := journal.LoadState(disk.OS{}, first, s.Data)
	if errors.Is(err, journal.ErrNoState) || err == nil && (len(st.History) == 0 || st.Inconsistent) {
		return nil // it was never served, or all of it is compared anyway
	}
	if err != nil {
		return err
	}
	st.MarkDamaged(fmt.Sprintf("volume %s was recreated", s.Volumes[i].Name), cluster.Position{})
	return journal.StoreState(disk.OS{}, first, st)
}

// take makes a copy, by the directory of its first volume, this process's until the file is closed or the process has ended: two that write one journal damage it.
func take(dir string) (*os.File, error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		f.Close()
		return nil, fmt.Errorf("%s is in use by a volume server that has not exited yet: try again in a moment (%w)", dir, err)
	}
	return f, nil
}

// untouched says whether a directory is not there, or holds nothing but what an interrupted making of it has left.
func untouched(dir string) (bool, error) {
	es, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrNotExist) {
		return true, nil
	}
	if err != nil {
		return false, fmt.Errorf("backing directory %s: %w", dir, err)
	}
	for _, e := range es {
		switch e.Name() {
		case "lost+found", "state", "state.tmp", "header.tmp", completeFile, completeFile + ".new": // a copy that was served has a journal, too
			continue
		case "divergent": // what was set aside stays when a copy is replaced
			continue
		case "tree", "limbo":
		default:
			return false, nil
		}
		in, err := os.ReadDir(filepath.Join(dir, e.Name()))
		if err != nil || len(in) > 0 {
			return false, err
		}
	}
	return true, nil
}

// loadState reads what the copy knows of itself. A copy whose state is missing although its journal is not empty is not trusted.
func (s *Start) loadState(j *journal.Journal, made bool) (journal.State, error) {
	dir := s.Volumes[0].Backing
	st, err := journal.LoadState(disk.OS{}, dir, s.Data)
	if errors.Is(err, journal.ErrNoState) {
		st = journal.State{Cluster: s.Data, Boot: s.Boot, Clean: true}
		if !made || j.Last().Seq > 0 {
			st.MarkDamaged("its `state` file is missing", cluster.Position{})
		}
		return st, journal.StoreState(disk.OS{}, dir, st)
	}
	return st, err
}

// doubts says whether a copy has to be compared from end to end before it counts as a follower's: its host was rebooted since an unclean end, or it was made before this
// node was a member, and nobody knows what was done to it meanwhile. That is noted in its state, until it has been compared or leads.
func (s *Start) doubts(st *journal.State) bool {
	if s.Found && len(st.History) > 0 {
		st.Clean, st.Boot = false, ""
	}
	return !st.Clean && st.Boot != s.Boot
}

// setsAside counts what was set aside from a copy.
func setsAside(dir string) int {
	es, err := os.ReadDir(filepath.Join(dir, "divergent"))
	if err != nil {
		return 0
	}
	return len(slices.DeleteFunc(es, func(e os.DirEntry) bool { return strings.HasPrefix(e.Name(), ".") }))
}

// distrust marks this copy as one whose every byte has to be compared, like one whose host has lost
// power: it stays promotable. The process has to end after it.
func (w *works) distrust(why string) error {
	if w.tenure.Load() != nil {
		return errors.New("this is the active replica, which is the reference for all comparisons")
	}
	w.Fence(why)
	w.Abort()
	for i := range w.start.Volumes { // what is known of the directories may be what is wrong
		if err := tree.DropKept(w.start.Volumes[i].Backing); err != nil {
			return err
		}
	}
	dir := w.start.Volumes[0].Backing
	st, err := journal.LoadState(disk.OS{}, dir, w.start.Data)
	if err != nil {
		return err
	}
	st.Clean, st.Boot = false, ""
	return journal.StoreState(disk.OS{}, dir, st)
}
