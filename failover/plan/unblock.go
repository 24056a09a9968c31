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
	}
	if h := s.Lock.Holder.Node; s.Reports[h].Serving && !s.Released { // it has failed there, and that node hands it over
		then.Self, then.Members = h, slices.DeleteFunc(slices.Clone(then.Members), func(m Member) bool { return m.Cut.Has(h) })
		return then.other(free.unstuck())
	}
	then.Up = max(v.Up, s.Spec.ColdStartWait)
	d := then.Decide(&free)
	return v.Member(d.target())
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
