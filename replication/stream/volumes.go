package stream

import "github.com/hanode/hanode/replication/journal"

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

// filledVolumes names the volumes that contain files.
func (c *Config) filledVolumes() (names []string) {
	for _, v := range c.Volumes {
		if v.Tree.Count() > 1 {
			names = append(names, v.Name)
		}
	}
	return names
}
