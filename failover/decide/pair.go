package decide

import (
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/plan"
)

// isPair reports whether the cluster has fewer than three voters, none of which is a witness.
func (c *Core) isPair() bool {
	return plan.IsPair(&c.st.Group, func(n cluster.MemberNo) bool {
		m := c.st.Member(n)
		return m != nil && m.Role == cluster.RoleWitness
	})
}

// dependsOnPeer reports whether the failure of the other node of a pair would end this node's lease. A cluster passes through two
// voters whenever it gets a third, which changes nothing for the service.
func (c *Core) dependsOnPeer(v *service) bool {
	if g := &c.st.Group; !c.isPair() || g.Majority(cluster.SetOf(c.self)) {
		return false
	}
	roles := c.st.VoteRoles(nil)
	return roles.Voters.Len() == 1 || roles.Others == 0 || v.holder.Sticky
}

// wantsSticky reports whether this node should be able to run a service without a quorum.
func (c *Core) wantsSticky(v *service) bool {
	lost, _ := c.witness()
	return !c.logFailed && (lost || c.dependsOnPeer(v)) && c.spec(v) != nil && c.spec(v).WitnessLost != "hold"
}

// mayUnstick reports whether the holder could end the sticky state now, and leave its standbys in sync.
func (c *Core) mayUnstick(v *service) bool {
	_, _, _, quorum := c.Quorum()
	return quorum && v.data.alone == 0
}

// WritesAlone reports whether a member has left a replica behind without recording that in the log. No decision depends on it.
func (c *Core) WritesAlone(n cluster.MemberNo) bool {
	if n == c.self {
		return slices.ContainsFunc(c.svcs, func(v *service) bool { return v.data.alone != 0 })
	}
	return c.peers[n].beat != nil && c.peers[n].beat.Alone
}

// stickyText explains the start or the end of the sticky state.
func (c *Core) stickyText(off bool) string {
	switch me := c.st.MemberName(c.self); {
	case c.isPair() && off:
		return "the service is no longer pinned to " + me
	case c.isPair():
		return "the cluster has no witness, so the service is pinned to " + me + ". It keeps running if the other node fails, and does not fail over automatically"
	case !off:
		return "the witness is unreachable, so the service stays on its active node and automatic failover is disabled"
	}
	return "enough voters are reachable, and automatic failover is enabled"
}

// LogFailed reports that the daemon is about to exit because it cannot write its Raft log. It probably cannot start again, so it ends
// its sticky states first, which lets a standby take over.
type LogFailed struct{}

func (LogFailed) event() {}

// EndsPins reports whether this node has a sticky state whose end it has not proposed yet, or is waiting for the answer.
func (c *Core) EndsPins() bool {
	return slices.ContainsFunc(c.svcs, func(v *service) bool { return v.holder.Sticky || v.sticking })
}
