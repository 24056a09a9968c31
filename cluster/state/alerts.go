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
