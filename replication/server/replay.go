package server

import (
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/tree"
)

// beginReplay prepares a tree that was just opened for the replay of the journal (D19). Like doubts, it reports whether the
// files may contain operations that the journal has lost, and notes that in st.
func (s *Start) beginReplay(t *tree.Tree, j *journal.Journal, st *journal.State) (dirty bool) {
	if !st.Inconsistent { // a repair has replaced the journal
		t.BeginReplay(j.Last().Seq)
	}
	if t.Ahead() && !s.doubts(st) { // the disk lost writes although the host kept running
		st.Clean, st.Boot = false, ""
	}
	if dirty = s.doubts(st); dirty {
		t.DropEmptyStrays()
	}
	return dirty
}
