package decide

import (
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/ticket"
)

// LogStalled reports the beginning or the end of a lasting stall of this node's Raft log. Its commands may still commit, but it cannot apply them.
type LogStalled struct{ Lasting bool }

func (LogStalled) event() {}

// AnotherMemberLeads reports whether a reachable member names itself as the leader. Unlike Leader, it does not need this member's Raft log.
func (c *Core) AnotherMemberLeads() bool {
	for i := range c.peers {
		if n, beat := cluster.MemberNo(i), c.peers[i].beat; n != c.self && beat != nil && beat.Leader == n && c.Alive(n) {
			return true
		}
	}
	return false
}

// BlocksSiteFailover reports whether this node keeps a ticket in automatic mode for a service that is down, or whose writes are waiting.
func (c *Core) BlocksSiteFailover() bool {
	return slices.ContainsFunc(c.svcs, func(v *service) bool {
		if !c.runsTicket(v) || !c.ticketOf(v).Holds() || c.ticketOf(v).Mode != ticket.Automatic {
			return false
		}
		holder := c.rec(v).Lock.Holder.Node
		r := c.facts(v).Reports[holder]
		return c.age(holder) >= c.timing.Kick || !r.Serving || r.Unhealthy || v.data.outlastsHang || v.data.slow != 0
	})
}
