package snapshot

import (
	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/plan"
	"github.com/hanode/hanode/internal/api"
)

// Host describes this node for the placement of services that may come from another site. The spec must be plan.Related.
func (d *Detail) Host() *api.SiteHost {
	st, self := d.State(), d.Self()
	h := &api.SiteHost{Capacity: plan.CapacityOf(st.Compiled(), st.MemberName(self))}
	for _, n := range d.view.Others {
		s, r := st.ServiceByName(n.Name), n.Reports[self]
		p := api.SitePlacement{Name: n.Name, Run: n.Spec.Run, Group: n.Spec.Group, Nodes: n.Spec.Nodes,
			Load: n.Spec.Load, Priority: n.Spec.Priority, Requires: n.Spec.Requires, Apart: n.Spec.Apart}
		switch {
		case s.Lock.Ticket.Elsewhere():
			h.Away = append(h.Away, p)
		case n.Active == self, n.Coming == self, r.Ready && !r.Unhealthy, n.Coming == 0 && arrivesOn(s, self):
			h.Running = append(h.Running, p)
		}
	}
	return h
}

// arrivesOn reports whether a move between sites has chosen a node, and the service is waiting for its first start there.
func arrivesOn(s *state.Service, node cluster.MemberNo) bool {
	l := &s.Lock
	return !s.Stopped && l.Ticket.Holds() && l.Holder.Node == 0 && (l.Heir == node || l.InSync == cluster.SetOf(node))
}
