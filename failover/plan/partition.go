package plan

import "github.com/hanode/hanode/cluster"

// Sides is what the leader knows about the nodes of a service with on_partition = "stop".
type Sides struct {
	Nodes     []cluster.MemberNo // in order of preference
	Excluded  cluster.MemberSet
	Reachable cluster.MemberSet
	Healthy   cluster.MemberSet
	Linked    func(a, b cluster.MemberNo) bool // whether two reachable nodes reach each other directly
}

// Choose returns the nodes that should be excluded (rules P2 and P3). It either excludes further nodes, readmits some, or changes nothing.
func (s *Sides) Choose() cluster.MemberSet {
	kept := cluster.SetOf(s.Nodes...) &^ s.Excluded
	present := kept & s.Reachable
	healthy := present & s.Healthy
	var best cluster.MemberSet
	for _, n := range s.Nodes {
		if !healthy.Has(n) {
			continue
		}
		if side := s.grow(s.grow(cluster.SetOf(n), healthy), present); (side & healthy).Len() > (best & healthy).Len() {
			best = side
		}
	}
	switch {
	case best != 0 && best != kept:
		return s.Excluded | kept&^best
	case present != 0:
		return s.Excluded &^ s.grow(present, s.Excluded&s.Reachable)
	}
	return s.Excluded
}

// grow adds candidates to a side, in order of preference, if they reach all of its nodes.
func (s *Sides) grow(side, candidates cluster.MemberSet) cluster.MemberSet {
	for _, n := range s.Nodes {
		fits := candidates.Has(n) && !side.Has(n)
		for _, m := range s.Nodes {
			fits = fits && (!side.Has(m) || s.Linked(n, m))
		}
		if fits {
			side = side.With(n)
		}
	}
	return side
}
