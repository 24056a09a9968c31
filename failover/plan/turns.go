package plan

import "slices"

// This file orders the nodes for a service that keeps failing, so that it does not alternate between two of them.

// RepeatedFailovers is the number of recent automatic failovers after which a service prefers nodes on which it has not just failed.
const RepeatedFailovers = 2

// lastPlace is the latest place in the order of preference that does not outweigh the other criteria of rank.
const lastPlace = 99

// turn returns the place of a node in the order of preference, if past failures decide it instead of the node list and the load.
func (v *View) turn(s *Service, m *Member) (place int, takesTurns bool) {
	switch {
	case m == nil:
	case len(s.Tried) > 0 && s.pastFailure(m.No) != "":
		return 1 + slices.Index(s.Tried, m.Name), true
	case len(s.FailedOn) == 0 || !s.hasRun():
	case v.stopsAnother(s, m): // an attempt on another node must not cost a healthy service its place
		return lastPlace, true
	case slices.Contains(s.FailedOn, m.Name):
		return lastPlace - 1 - slices.Index(s.FailedOn, m.Name), true
	}
	return 0, false
}

// stopsAnother reports whether a move of s to a node would displace another service, or leave one behind that requires s.
func (v *View) stopsAnother(s *Service, m *Member) bool {
	return v.full(s, m, func(*Neighbour) bool { return true }) != "" || slices.ContainsFunc(v.Others, func(n Neighbour) bool {
		return n.on(m) && Apart(s.Spec, n.Spec) ||
			!n.Stopped && !slices.Contains(n.Spec.Nodes, m.Name) && slices.Contains(v.requiredBy(n.Spec, nil), v.neighbour(s.Name))
	})
}
