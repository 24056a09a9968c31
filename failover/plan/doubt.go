package plan

import (
	"slices"
	"strings"
)

// FenceDoubts names the nodes that report that they cannot be sure to fence a service, or returns "". Such a service is never protected: after a failover it may
// run on two nodes. A standby counts too, because it may still run what it could not fence.
func (v *View) FenceDoubts(s *Service) string {
	var names []string
	for no, r := range s.Reports {
		if r.FenceDoubt {
			names = append(names, v.name(no))
		}
	}
	slices.Sort(names)
	return strings.Join(names, ", ")
}
