package decide

import (
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/failover/plan"
)

// grouping is a service's place in its group, looked up once for each version of the spec.
type grouping struct {
	of         *cluster.Spec
	siblings   []*service // the other members, in start order
	dependents []*service // those that stop before it

	agreement ticket.Agreement
	seenReady bool // while it was in a group, by this run of the daemon

	ranAt cluster.Instant // when a member last ran during the present move to the other site; 0: there is no such move
}

// GroupComparesFor is how long the move of a group may compare replicas after its last member has stopped, before
// ticket.LeavingLasts begins. The volume servers restart when a tenure ends, and report no position until then.
const GroupComparesFor = 30 * time.Second

func (c *Core) group(v *service) *grouping {
	g, all := &v.group, c.st.Compiled()
	if g.of == all {
		return g
	}
	*g = grouping{of: all, agreement: g.agreement, seenReady: g.seenReady}
	spec := c.spec(v)
	if spec == nil {
		return g
	}
	members := all.Members(spec.Group)
	g.agreement.Follow(c.now, cluster.NamesOf(members))
	dependents := cluster.Dependents(members, spec)
	for _, m := range members {
		if s := c.st.ServiceByName(m.Name); s != nil && m != spec && c.find(s.No) != nil {
			g.siblings = append(g.siblings, c.find(s.No))
			if slices.Contains(dependents, m) {
				g.dependents = append(g.dependents, c.find(s.No))
			}
		}
	}
	return g
}

// activeReport is what the active node says of a service. running is false if there is no such node,
// if it is unreachable, or if it has stopped the service.
func (c *Core) activeReport(v *service) (ready, running bool) {
	l := &c.rec(v).Lock
	_, released := v.released[l.Epoch]
	switch p := &c.peers[l.Holder.Node]; {
	case l.Holder.Node == 0 || released:
	case l.Holder == c.me():
		r := c.ownReport(v)
		return r.Ready && r.Serving && r.Epoch == l.Epoch, r.Serving
	case p.inc == l.Holder.Inc && c.age(l.Holder.Node) < c.timing.Kick:
		r := p.said[v.no]
		return r.Ready && r.Serving && r.Epoch == l.Epoch, r.Serving || r.Epoch < l.Epoch
	}
	return false, false
}

func (c *Core) running(v *service) bool {
	_, running := c.activeReport(v)
	return running
}

// noteReadyMembers runs once per heartbeat.
func (c *Core) noteReadyMembers() {
	for _, v := range c.svcs {
		if g := c.group(v); !g.seenReady && len(g.siblings) > 0 {
			g.seenReady, _ = c.activeReport(v)
		}
	}
}

// siblings tells the plan of the other members of a service's group.
func (c *Core) siblings(v *service) (out []plan.Sibling) {
	for _, o := range c.group(v).siblings {
		s := c.rec(o)
		ready, _ := c.activeReport(o)
		neverReady := v.group.seenReady && !o.group.seenReady && !c.st.WasReady(s) // the log makes a restarted member agree with the others
		out = append(out, plan.Sibling{Name: s.Name, Ticket: s.Lock.Ticket, First: c.spec(v).StartsAfter(c.spec(o)), Ready: ready && !s.Stopped, Stopped: s.Stopped,
			Waived: s.Stopped && c.vacatedWhileRunning(c.rec(v)), NeverReady: neverReady})
	}
	return out
}

// vacatedWhileRunning reports whether the last tenure of a service at this site ended with a site move, and no stop has been
// requested since that tenure began.
func (c *Core) vacatedWhileRunning(s *state.Service) bool {
	return s.Lock.Ticket.Holds() && s.Lock.Holder.Node == 0 && s.LastMove != 0 &&
		!slices.ContainsFunc(c.st.Decisions, func(d state.Decision) bool { return d.ID > s.LastMove && d.Service == s.Name && d.Kind == "stop" })
}

// stopsLater says whether a member that starts after this service is about to stop too, and still runs.
func (c *Core) stopsLater(v *service) bool {
	return slices.ContainsFunc(c.group(v).dependents, func(o *service) bool {
		s := c.rec(o)
		return (s.Stopped || s.Lock.Ticket.Phase == ticket.Leaving) && c.running(o)
	})
}

// groupStopping says whether a planned move of a group to the other site is still stopping members or comparing replicas.
func (c *Core) groupStopping(v *service) bool {
	g := c.group(v)
	if c.ticketOf(v).Phase != ticket.Leaving || c.spec(v).Group == "" {
		g.ranAt = 0
		return false
	}
	if g.ranAt == 0 || c.running(v) || slices.ContainsFunc(g.siblings, c.running) {
		g.ranAt = c.now
	}
	return c.now.Sub(g.ranAt) < GroupComparesFor
}

// ticketDeadline is when the service's ticket expires (T8), or that of another member which it depends on (A5).
func (c *Core) ticketDeadline(v *service) cluster.Instant {
	r := c.ticketOf(v)
	deadline := v.sites.Deadline(r)
	if r.Phase == ticket.None {
		return deadline
	}
	g := c.group(v)
	for _, o := range g.siblings {
		if g.agreement.SharesDeadline(c.name(o)) {
			deadline = min(deadline, o.sites.Deadline(c.ticketOf(o)))
		}
	}
	return deadline
}

// servesGroup says whether this node serves a service, or another member of its group.
func (c *Core) servesGroup(v *service) bool {
	return v.deadline != 0 || slices.ContainsFunc(c.group(v).siblings, func(o *service) bool { return o.deadline != 0 })
}

// lostSibling names a member of the group whose ticket has gone to the other site (A3), or returns "".
func (c *Core) lostSibling(v *service) string {
	for _, o := range c.group(v).siblings {
		if r := c.ticketOf(o); r.Elsewhere() || r.Holds() && o.sites.Rival > r.Term {
			return c.name(o)
		}
	}
	return ""
}

// resting says whether an operator or the failover limit keeps a service from failing over.
func (c *Core) resting(s *state.Service) bool {
	return s.Stopped || s.Lock.Held || s.PausedUntil > c.wall
}

// groupResting says whether any member of a service's group is resting. None of them can change sites automatically then.
func (c *Core) groupResting(v *service) bool {
	return c.resting(c.rec(v)) || slices.ContainsFunc(c.group(v).siblings, func(o *service) bool { return c.resting(c.rec(o)) })
}

// followGroup reacts to a change of tickets, which may have involved every member.
func (c *Core) followGroup(v *service) {
	for _, o := range c.group(v).siblings {
		c.follow(o)
	}
}
