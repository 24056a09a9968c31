package decide

import (
	"slices"
	"time"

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

// electionTime is longer than an ordinary election takes.
const electionTime = 2 * time.Second

// mayLead reports whether a member that is named as the leader does not deny it. A follower can keep naming a leader that has stalled.
func (c *Core) mayLead(n cluster.MemberNo) bool {
	if n == 0 || n > cluster.MaxMembers {
		return false
	}
	if n == c.self {
		return c.leader == c.self
	}
	beat := c.peers[n].beat
	return beat == nil || !c.Alive(n) || beat.Leader == n
}

// awaitsLeader reports whether a majority is reachable, but none of its members knows a leader.
func (c *Core) awaitsLeader() bool {
	if c.leads || c.mayLead(c.leader) {
		return false
	}
	for i := range c.peers {
		if beat := c.peers[i].beat; beat != nil && c.mayLead(beat.Leader) && c.Alive(cluster.MemberNo(i)) {
			return false
		}
	}
	_, _, _, quorum := c.Quorum()
	return quorum
}

// noteLeader records when this member was last not waiting for an election. That begins with its first leader.
func (c *Core) noteLeader() {
	if (c.leader != 0 || c.ledAt != 0) && !c.awaitsLeader() {
		c.ledAt = c.now
	}
}

func (c *Core) isLeaderless() bool {
	return c.ledAt != 0 && c.now.Sub(c.ledAt) >= electionTime && c.awaitsLeader()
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
