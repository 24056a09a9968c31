package decide

import (
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/ticket"
)

// LogStalled reports the beginning or the end of a stall of this node's Raft log. Its commands may still commit, but it cannot apply them.
type LogStalled struct{ Stalled bool }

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

// yieldsTicket reports whether this node should let the ticket of a service's group expire. Without a leader, a member of the group
// that is down cannot fail over within the site, so only the other site can help. The ticket is renewed again if it recovers in time.
func (c *Core) yieldsTicket(v *service) bool {
	if other := v.sites.Site; !c.isLeaderless() || !other.Lately(c.now) || other.Unable != "" || other.CannotUseVote {
		return false
	}
	members := append([]*service{v}, c.group(v).siblings...)
	isManual := func(o *service) bool { return c.ticketOf(o).Mode != ticket.Automatic }
	mayFailOver := func(o *service) bool { return c.needsFailover(o) && !c.view().NeedsApproval(c.facts(o)) }
	return !slices.ContainsFunc(members, isManual) && slices.ContainsFunc(members, mayFailOver)
}

// cannotUseVote reports whether this node could not get the arbiter's vote for a service now, or could not commit the takeover.
func (c *Core) cannotUseVote(v *service) bool {
	return c.ticketOf(v).Elsewhere() && c.ticketOf(v).Arbiter != "" && (!v.sites.Arbiter.Lately(c.now) || c.logStalled || c.isLeaderless())
}

// needsFailover reports whether a service is down, or its writes are blocked. Only its active node knows whether the policy ignores a failure.
func (c *Core) needsFailover(v *service) bool {
	l := &c.rec(v).Lock
	if holder := l.Holder.Node; holder != c.self {
		r := c.facts(v).Reports[holder]
		return c.age(holder) >= c.timing.Kick || !r.Serving || r.NoTicket || r.Unhealthy && !c.servesGroup(v)
	}
	isLost := func(n cluster.MemberNo) bool { return c.lost(v, n) != "" }
	blocked := v.data.outlastsHang || l.Data && v.data.alone == 0 && slices.ContainsFunc(l.InSync.Without(c.self).List(), isLost)
	failed := v.gaveUp != "" || v.retrying != "" || v.noClients
	return !v.holder.Renews() || failed || blocked
}
