package plan

import (
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
)

// Survives reports whether the reachable members still have a quorum after the loss of one of them.
func Survives(g *lock.Group, reachable cluster.MemberSet, lost cluster.MemberNo) bool {
	return g.Majority(reachable.Without(lost))
}

// SurvivesAny reports whether the reachable members still have a quorum after the loss of any one of them.
func SurvivesAny(g *lock.Group, reachable cluster.MemberSet) bool {
	return g.Majority(reachable) && !slices.ContainsFunc(reachable.List(), func(n cluster.MemberNo) bool { return !Survives(g, reachable, n) })
}

// IsPair reports whether a cluster has one or two voters, none of which is a witness.
func IsPair(g *lock.Group, isWitness func(cluster.MemberNo) bool) bool {
	voters := g.Voters()
	return voters.Len() <= 2 && !slices.ContainsFunc(voters.List(), isWitness)
}

func (v *View) isPair() bool {
	return IsPair(v.Group, func(n cluster.MemberNo) bool {
		m := v.Member(n)
		return m != nil && m.Role == cluster.RoleWitness
	})
}

// PinnedStandby returns the node to which the active node of a pair could hand a pinned service, or nil.
func (v *View) PinnedStandby(s *Service) *Member {
	if !s.Lock.Sticky || !v.isPair() {
		return nil
	}
	for _, name := range s.Spec.Nodes {
		if m := v.byName(name); m != nil && v.withRequiredOn(s, m).bestStandby(s.unstuck()) == m {
			return m
		}
	}
	return nil
}

// whyNoQuorum returns the reason why the failure of the active node would leave no quorum, or "". standby may be nil.
func (v *View) whyNoQuorum(standby *Member, active cluster.MemberNo) string {
	var reachable cluster.MemberSet
	witnessLost := false
	for i := range v.Members {
		m := &v.Members[i]
		if !v.Silent(m.No) && (standby == nil || !standby.Cut.Has(m.No)) {
			reachable = reachable.With(m.No)
		} else if m.Role == cluster.RoleWitness && v.Group.IsVoter(m.No) {
			witnessLost = true
		}
	}
	switch {
	case standby == nil && Survives(v.Group, reachable, active), standby != nil && v.carries(standby, active):
		return ""
	case witnessLost:
		return "witness-lost"
	case standby != nil:
		return "no-spare-vote"
	}
	return ""
}
