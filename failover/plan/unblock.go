package plan

import (
	"slices"

	"github.com/hanode/hanode/cluster"
)

// IfUnblocked returns the node that would get a service after an operator has reset its failover limit, resumed it and approved the
// failover, or nil. If anywhere is set, the operator also undrains all nodes and lets the service use those that it avoids.
func (v *View) IfUnblocked(s *Service, anywhere bool) *Member {
	then, free, l := *v, *s, *s.Lock
	l.Held, free.Lock, free.Paused, free.Approved = false, &l, false, true
	if anywhere {
		then.Members, free.Avoids = slices.Clone(v.Members), 0
		for i := range then.Members {
			then.Members[i].Drained = false
		}
		then.Others = v.competitorsAfterUndrain(then, s)
	}
	if h := s.Lock.Holder.Node; s.Reports[h].Serving && !s.Released { // it has failed there, and that node hands it over
		then.Self, then.Members = h, slices.DeleteFunc(slices.Clone(then.Members), func(m Member) bool { return m.Cut.Has(h) })
		return then.other(free.unstuck())
	}
	then.Up = max(v.Up, s.Spec.ColdStartWait)
	d := then.Decide(&free)
	return v.Member(d.target())
}

// competitorsAfterUndrain returns v.Others after the leader has placed the services that are down and come before s.
func (v *View) competitorsAfterUndrain(undrained View, s *Service) []Neighbour {
	if !slices.ContainsFunc(v.Members, func(m Member) bool { return m.Drained }) {
		return v.Others
	}
	if v.afterUndrain == nil {
		undrained.Others = slices.Clone(v.Others)
		v.afterUndrain = append([]placement{}, undrained.placeAll(v.indexesOf((*Neighbour).isDown))...)
	}
	others := slices.Clone(v.Others)
	for _, p := range v.afterUndrain {
		if others[p.service].Name == s.Name {
			break
		}
		others[p.service].Coming = p.to
	}
	return others
}

// Displacer returns a service that is waiting for s to start, and would then take its place on a node. It is nil if there is none.
func (v *View) Displacer(s *Service, m *Member) *Service {
	waiting := v.indexesOf(func(n *Neighbour) bool { return n.isDown() && slices.Contains(v.prerequisites(n.Spec), s.Name) })
	if len(waiting) == 0 {
		return nil
	}
	then := *v
	then.Others = slices.Clone(v.Others)
	then.neighbour(s.Name).Active = m.No
	for _, i := range waiting {
		n := &then.Others[i]
		if to, _ := then.choose(n.Facts); to != nil {
			if n.Active = to.No; then.clash(s, m) != "" {
				return n.Facts
			}
		}
	}
	return nil
}

// indexesOf selects from v.Others.
func (v *View) indexesOf(selected func(*Neighbour) bool) (all []int) {
	for i := range v.Others {
		if selected(&v.Others[i]) {
			all = append(all, i)
		}
	}
	return all
}

func (n *Neighbour) isDown() bool {
	return n.Facts != nil && !n.Stopped && n.Active == 0 && n.Coming == 0
}

// WhyNotKeep says why a node would lose a service at once if it were forced there, or returns "".
func (v *View) WhyNotKeep(s *Service, node string) string {
	switch m := v.byName(node); {
	case m == nil:
		return ""
	case m.Deaf || m.No != s.Lock.Holder.Node && !v.carries(m, s.Lock.Holder.Node):
		return node + " would not reach a majority of the voters"
	case m.No == s.Lock.Holder.Node:
		return v.clash(s, m)
	default:
		if why := v.clash(s, m); why != "" || v.withArrivals(s.Lock.Holder.Node).clash(s, m) == "" {
			return why
		}
		return "the services of " + v.name(s.Lock.Holder.Node) + " would fail over to " + node + " and displace " + s.Name
	}
}

// withArrivals returns the view in which the services of a node are failing over, as they do when it is powered off for a forced failover.
func (v *View) withArrivals(from cluster.MemberNo) *View {
	then := *v
	then.Others = slices.Clone(v.Others)
	for i, n := range v.Others {
		if n.Facts == nil || n.Active == 0 || n.Active != from {
			continue
		}
		if o := v.Outlook(n.Facts); o.Fate == FateFailover {
			then.Others[i].Coming = o.Standby
		}
	}
	return &then
}
