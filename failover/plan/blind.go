package plan

import (
	"slices"

	"github.com/hanode/hanode/cluster"
)

// Indirect reports whether only other members reach a member, so that its reports are missing here.
func (v *View) Indirect(n cluster.MemberNo) bool {
	return !v.Silent(n) && v.Member(n).Own >= v.Timing.Kick
}

// whyUnforeseeable says why the next leader may have other inputs than this member, or returns "".
func (v *View) whyUnforeseeable(s *Service) string {
	active := s.Lock.Holder.Node
	var survivors, nodes cluster.MemberSet
	for _, m := range v.Members {
		if m.No != active && !v.Silent(m.No) {
			if survivors = survivors.With(m.No); m.Role == cluster.RoleNode {
				nodes = nodes.With(m.No)
			}
		}
	}
	candidates := nodes & s.Lock.Eligible
	if s.Lock.Data {
		candidates &= s.Lock.InSync
	}
	if candidates == 0 || s.Lock.Sticky || s.Lock.Held || !v.Group.Majority(survivors) {
		return ""
	}
	if len(v.Others) > 0 { // the placement of the other services matters too
		candidates = nodes
	}
	canLead := func(m Member) bool { return (survivors & v.Group.Voters()).Has(m.No) && v.carries(&m, active) }
	if !slices.ContainsFunc(v.Members, canLead) {
		return ""
	}
	if len(s.Spec.After) > 0 && v.Indirect(active) {
		return v.name(v.Self) + " cannot reach " + v.name(active)
	}
	for _, n := range candidates.List() {
		if v.Indirect(n) {
			return v.name(v.Self) + " cannot reach " + v.name(n)
		}
		if !v.carries(v.Member(n), active) && candidates.Len() > 1 { // it may be promoted before the leader knows that
			return v.name(n) + " would lose its quorum"
		}
		if v.Member(n).Cut.Has(active) && nodes.Len() > 1 && slices.ContainsFunc(v.Others, func(o Neighbour) bool { return o.Spec.StopsOnPartition() }) {
			return v.name(n) + " cannot reach " + v.name(active) // its exclusion may end with that node
		}
		for _, leader := range v.Members {
			if leader.Cut.Has(n) && canLead(leader) {
				return leader.Name + " cannot reach " + v.name(n)
			}
		}
	}
	return ""
}

// doubtPrerequisites lowers the outlook of an automatic failover that depends on another one which may fail.
func (v *View) doubtPrerequisites(s *Service, o *Outlook) {
	if len(s.Spec.Requires)+len(s.Spec.After) == 0 {
		return
	}
	if name := v.doubtfulPrerequisite(s); name != "" {
		o.Fate, o.Text, o.Protected = FateUnknown, "tries "+v.name(o.Next)+", if "+name+" starts", false
		o.Reasons = append(o.Reasons, "no-standby")
	}
}

// doubtfulPrerequisite names a service that s depends on and that may be down after a failure of the active node of s, or returns "".
// Either its own failover may fail, or another failover displaces it while s waits for fencing, and it has no other node.
func (v *View) doubtfulPrerequisite(s *Service) string {
	prerequisites, then := v.prerequisites(s.Spec), v.without(s.Lock.Holder.Node)
	for _, p := range v.failoversOf(s.Lock.Holder.Node) {
		n := &then.Others[p.service]
		if (n.FenceUntested || n.Facts.Reports[p.to].Unhealthy) && slices.Contains(prerequisites, n.Name) {
			return n.Name
		}
		if n.Name != s.Name { // s displaces others only after its own Grant
			n.Active = p.to
		}
	}
	for _, name := range prerequisites {
		n := then.neighbour(name)
		if s.Lock.Unclean.Node == 0 || n == nil || n.Facts == nil || n.Active == 0 || n.Facts.Paused {
			continue
		}
		if then.displacement(n.Facts, then.Member(n.Active)) != "" && then.bestStandby(n.Facts) == nil {
			return name
		}
	}
	return ""
}

// prerequisites names the services that a service requires or starts after, directly or not.
func (v *View) prerequisites(spec *cluster.ServiceSpec) []string {
	all := slices.Concat(spec.Requires, spec.After)
	for i := 0; i < len(all); i++ {
		if n := v.neighbour(all[i]); n != nil {
			all = append(all, slices.DeleteFunc(slices.Concat(n.Spec.Requires, n.Spec.After), func(name string) bool { return slices.Contains(all, name) })...)
		}
	}
	return all
}
