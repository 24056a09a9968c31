package decide

import (
	"fmt"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/plan"
)

// standAside transfers the leadership when this leader cannot reach an active node that another voter can reach, because the active
// node's commands would not arrive.
func (c *Core) standAside(view *plan.View) {
	if c.now < c.nextKick {
		return
	}
	if m := c.st.Member(c.self); m != nil && m.Removed {
		// Only another leader can take this member's vote away.
		for _, n := range c.st.Group.Voters().Without(c.self).List() {
			if p := c.st.Member(n); p != nil && !p.Removed && c.own(n) < view.Timing.Kick {
				c.nextKick = c.now.Add(500 * time.Millisecond)
				c.do(Transfer{To: n, Why: "this member was removed"})
				return
			}
		}
	}
	for i := range c.st.Services {
		h := c.st.Services[i].Lock.Holder.Node
		if h == 0 || h == c.self || c.own(h) < view.Timing.Kick || c.age(h) >= view.Timing.Kick {
			continue
		}
		if m := c.goBetween(h); m != nil {
			c.nextKick = c.now.Add(500 * time.Millisecond)
			c.do(Transfer{To: m.No, Why: fmt.Sprintf("the active node %s can reach %s but not the current leader", c.st.MemberName(h), m.Name)})
			return
		}
	}
	c.reachAllNodes(view)
}

// goBetween returns a voter that reaches both this leader and an active node, or nil. A witness is preferred. A node must reach all active
// nodes, or it would pass the leadership on in turn. A witness must reach those that this leader reaches, or two witnesses could alternate.
func (c *Core) goBetween(active cluster.MemberNo) (node *state.Member) {
	var all cluster.MemberSet
	for i := range c.st.Services {
		if h := c.st.Services[i].Lock.Holder.Node; h != 0 && c.age(h) < c.timing.Kick {
			all = all.With(h)
		}
	}
	for _, n := range c.st.Group.Voters().List() {
		switch m := c.st.Member(n); {
		case m == nil || n == c.self || n == active || !c.Alive(n) || !c.hears(n).Has(active) || c.deaf(n):
		case m.Role == cluster.RoleWitness && all&c.hears(c.self)&^c.hears(n) == 0:
			return m
		case node == nil && all&^c.hears(n) == 0:
			node = m
		}
	}
	return node
}

// indirectFor is how long a leader tolerates a node that only other members reach. The links of a node that starts come up one by one.
const indirectFor = 3 * time.Second

// reachAllNodes transfers the leadership to a voter that reaches every running node, if this leader does not. A node without a
// connection to the leader receives no log, and can be neither admitted nor promoted.
func (c *Core) reachAllNodes(view *plan.View) {
	var running, indirect cluster.MemberSet
	for _, m := range view.Members {
		if m.Role == cluster.RoleNode && !view.Silent(m.No) {
			if running = running.With(m.No); view.Indirect(m.No) {
				indirect = indirect.With(m.No)
			}
		}
	}
	if indirect == 0 {
		c.indirectSince = 0
		return
	}
	if c.indirectSince == 0 {
		c.indirectSince = c.now
	}
	// The log refuses commands during a transfer, so a Grant goes first unless it is stuck.
	granting := func(v *service) bool { return v.move != nil && c.now.Sub(v.move.zero) < c.timing.TTL+indirectFor }
	if c.now.Sub(c.indirectSince) < indirectFor || slices.ContainsFunc(c.svcs, granting) {
		return
	}
	for _, n := range c.st.Group.Voters().Without(c.self).List() {
		if t := &c.peers[n].transfers; t.due(c.now) && c.connectsAll(n, running) {
			c.indirectSince, t.last, t.count = 0, c.now, t.count+1
			c.do(Transfer{To: n, Why: fmt.Sprintf("%s can reach %s but not the current leader", c.names(indirect), c.st.MemberName(n))})
			return
		}
	}
}

// connectsAll reports whether a voter could lead all these nodes. Links count in both directions where heartbeats show both.
func (c *Core) connectsAll(voter cluster.MemberNo, nodes cluster.MemberSet) bool {
	losesLeader := func(n cluster.MemberNo) bool { return c.Alive(n) && c.hears(n).Has(c.self) && !c.hears(n).Has(voter) }
	return c.Alive(voter) && !c.deaf(voter) && !c.leaving(voter) && nodes.With(c.self)&^c.hears(voter) == 0 && !slices.ContainsFunc(nodes.List(), losesLeader)
}

// transferPause is the first backoff after a transfer. A target that leads after this time has succeeded.
const transferPause = 10 * time.Second

// transferAttempts is the backoff of reachAllNodes for one voter. Heartbeats reveal neither a failed Raft disk nor blocked TCP.
// The backoff outlasts the leadership, because a target that loses its election still deposes the leader.
type transferAttempts struct {
	last  cluster.Instant
	count int
}

func (t *transferAttempts) due(now cluster.Instant) bool {
	return t.count == 0 || now.Sub(t.last) >= transferPause<<min(t.count-1, 4)
}

// confirmTransfer resets the backoff of a voter that has kept the leadership.
func (c *Core) confirmTransfer() {
	if t := &c.peers[c.leader].transfers; c.now.Sub(t.last) >= transferPause {
		t.count = 0
	}
}
