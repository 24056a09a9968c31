package decide

import (
	"sort"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lease"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/uptime"
)

// Observe appends a sample of each service for the availability history, and reports whether this member has a quorum.
// It runs several times a second, so unlike Look it plans nothing.
func (c *Core) Observe(now cluster.Instant, out []uptime.Sample) (_ []uptime.Sample, quorum bool) {
	if !c.joined { // the log may be out of date
		return out, false
	}
	c.now = max(c.now, now)
	_, _, _, quorum = c.Quorum()
	var reachable, indirect cluster.MemberSet // indirect: only other members can reach it
	for i := range c.st.Members {
		switch m := &c.st.Members[i]; {
		case m.Removed || m.Role != cluster.RoleNode:
		case m.No == c.self || c.Alive(m.No) && c.peers[m.No].beat != nil && c.peers[m.No].inc >= c.st.Group.Admission(m.No).Inc:
			reachable = reachable.With(m.No)
		case c.age(m.No) < c.timing.Kick:
			indirect = indirect.With(m.No)
		}
	}
	nodes := reachable.List()
	for _, v := range c.svcs {
		s, spec := c.rec(v), c.spec(v)
		if spec == nil {
			continue
		}
		everywhere, holder := spec.Run == "everywhere", s.Lock.Holder.Node
		sample := uptime.Sample{Service: s.Name, Epoch: uint64(s.Lock.Epoch), Granted: s.Since, Move: s.LastMove}
		sample.Ready, sample.Requested = describeMove(c.st, s.LastMove)
		serving := c.findServer(v, s, everywhere, nodes, &sample)
		switch {
		case s.Lock.Ticket.Elsewhere():
			sample.Elsewhere = true
		case quorum && s.Stopped && s.StoppedBy != "policy":
			sample.State = uptime.Stopped
		case serving:
			sample.State = uptime.Up
		case !quorum:
			sample.Idle = !everywhere && !s.Stopped && reachable.Has(holder)
		case s.Lock.Sticky && !everywhere && !reachable.Has(holder): // it may still be serving alone
		case !indirect.Has(holder) && (!everywhere || indirect == 0):
			sample.State = uptime.Down
		}
		out = append(out, sample)
	}
	return out, quorum
}

// findServer reports whether one of the nodes says that it is serving the service. It sets Node, Age and Failed in the sample.
func (c *Core) findServer(v *service, s *state.Service, everywhere bool, nodes []cluster.MemberNo, sample *uptime.Sample) (found bool) {
	for _, n := range nodes {
		r := c.peers[n].said[v.no]
		if n == c.self {
			own := c.ownReport(v)
			r = Report{Epoch: own.Epoch, Ready: own.Ready, Unhealthy: own.Unhealthy, NoTicket: own.NoTicket,
				Serving: v.holder.Phase == lease.Serving && v.holder.Deadline(c.now) > c.now}
		}
		if everywhere && s.Side.Excluded.Has(n) || !everywhere && (!r.Serving || r.Epoch < s.Lock.Epoch && n != s.Lock.Holder.Node) {
			continue
		}
		sample.Failed = sample.Failed || r.Unhealthy
		if age := c.own(n).Milliseconds(); r.Ready && !r.Unhealthy && !r.NoTicket && (!found || age < sample.Age) {
			if found, sample.Age = true, age; !everywhere {
				sample.Node = int(n)
			}
		}
	}
	return found
}

// describeMove returns the measured outage of a move in milliseconds, or 0, and whether an operator requested the move.
func describeMove(st *state.State, id uint64) (outage int64, requested bool) {
	i := sort.Search(len(st.Decisions), func(i int) bool { return st.Decisions[i].ID >= id })
	if i < len(st.Decisions) && st.Decisions[i].ID == id {
		return st.Decisions[i].ReadyMs, st.Decisions[i].OrderedBy != "policy"
	}
	return 0, false
}
