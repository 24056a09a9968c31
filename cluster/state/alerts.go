package state

import (
	"slices"

	"github.com/hanode/hanode/cluster"
)

// CombiningAlerts names the top-level alerts that get one notification for an incident without asking for it. The release
// with feature level 5 treats every alert that way, and earlier releases none. An upgrade must not change what a receiver
// gets, so the names are kept when the cluster leaves that level.
func (s *State) CombiningAlerts() (names []string) {
	if s.FeatureLevel != cluster.LevelMachines || s.compiled == nil {
		return slices.Clone(s.Combining)
	}
	for _, a := range s.compiled.Alerts {
		names = append(names, a.Name)
	}
	return names
}

// pruneCombining forgets the alerts that the spec no longer has. The list is empty below feature level 6.
func (s *State) pruneCombining() {
	var kept []string
	for _, a := range s.compiled.Alerts {
		if slices.Contains(s.Combining, a.Name) {
			kept = append(kept, a.Name)
		}
	}
	s.Combining = kept
}
