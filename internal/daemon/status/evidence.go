package status

import (
	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/claim"
	"github.com/hanode/hanode/failover/plan"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

// hasSpareVote reports whether this node has a quorum, and whether node keeps its quorum if any one member fails.
func hasSpareVote(c *snapshot.Detail, view *plan.View, node cluster.MemberNo) bool {
	from := view.Member(node)
	if _, _, _, quorum := c.Quorum(); !quorum || from == nil {
		return false
	}
	reachable := cluster.SetOf(node)
	for i := range view.Members {
		if n := view.Members[i].No; !view.Silent(n) && !from.Cut.Has(n) {
			reachable = reachable.With(n)
		}
	}
	return plan.SurvivesAny(&c.State().Group, reachable)
}

// readiness is what a node has reported about a service in the last heartbeat that this node received from it.
func readiness(view *plan.View, f *plan.Service, n cluster.MemberNo) claim.Fact {
	r, reported := f.Reports[n]
	if m := view.Member(n); reported && m != nil {
		return claim.Observed(r.Ready && !r.Unhealthy, max(m.Own, m.BeatAge))
	}
	return claim.Fact{}
}

// isVerified reports whether the verification of a standby has finished. The last report of a former active node omits that,
// and its successful start replaces only the built-in checks.
func isVerified(f *plan.Service, standby cluster.MemberNo) bool {
	r := f.Reports[standby]
	return !r.Unverified && !(r.Serving && len(f.Spec.Verifies) > 0)
}

// lostHeartbeats explains that the reports of one of these nodes are outdated although it is reachable, or returns "".
func lostHeartbeats(view *plan.View, nodes ...cluster.MemberNo) string {
	for _, n := range nodes {
		if m := view.Member(n); m != nil && m.Own < view.Timing.Kick && m.BeatAge >= view.Timing.Kick {
			return m.Name + " is reachable, but its heartbeats do not arrive. Check the network for packet loss or a wrong MTU"
		}
	}
	return ""
}
