package stream

import (
	"fmt"
	"slices"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/journal"
)

// This file has the rules for a replica whose set of volumes has changed (D16).

// VolumeChanges returns the changes that concern this replica's journal.
func (s *Stream) VolumeChanges() journal.VolumeChanges {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.disk.state.Changes
}

// forksBeforeChangeLocked reports whether two replicas share no record that was written with the current volumes. The journal cannot
// bridge that: its records have other volume numbers, and an added volume may have files that no record has created.
func (run *copyRun) forksBeforeChangeLocked(peer *hello, fork uint64) bool {
	changed := max(run.disk.state.Changes.Epoch(), peer.Changed)
	return changed != 0 && run.disk.state.History.Last(fork).Epoch <= changed
}

// whyAdoptedHeldLocked returns why following a source would delete files that were adopted here and have never reached it, or "".
func (s *standbyCopy) whyAdoptedHeldLocked(mine, source *hello) string {
	if s.disk.state.Inconsistent || s.discardsLocked() {
		return ""
	}
	fork, _ := replication.Fork(mine.History, mine.Last, source.History, source.Last)
	for _, c := range s.disk.state.Changes {
		for _, name := range c.Adopted {
			if slices.Contains(mine.Volumes, name) && mine.History.Last(fork).Epoch <= c.Epoch {
				return held(fmt.Sprintf("the active node never received the files that were adopted here as volume %s", name))
			}
		}
	}
	return ""
}
