package decide

import (
	"fmt"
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
// nodes, or it would pass the leadership on in turn.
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
		case m.Role == cluster.RoleWitness:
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
	if c.now.Sub(c.indirectSince) < indirectFor {
		return
	}
	for _, n := range c.st.Group.Voters().Without(c.self).List() {
		if c.Alive(n) && !c.deaf(n) && !c.leaving(n) && running&^c.hears(n) == 0 {
			c.indirectSince = 0
			c.do(Transfer{To: n, Why: fmt.Sprintf("%s can reach %s but not the current leader", c.names(indirect), c.st.MemberName(n))})
			return
		}
	}
}
