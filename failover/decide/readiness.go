package decide

import (
	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/plan"
)

// A standby's replication check fails when the standby falls behind, but also when the active node fails. To distinguish these
// cases, the standby remembers whether it was ready at the last heartbeat in which the active node was ready. It reports that in
// its own heartbeats, so that the leader and every forecast use the same answer.

// noteReadiness is called for each report that another member sends.
func (c *Core) noteReadiness(v *service, s *state.Service, from cluster.MemberNo, r *Report) {
	if s.Stopped || s.Lock.Holder.Node != from || !r.Serving || !r.Ready || r.Unhealthy {
		return
	}
	if v.readyIn = 0; v.report.Ready && !v.report.Unhealthy {
		v.readyIn = r.Epoch
	}
}

// wasReady returns plan.Report.WasReady. It is false if other members have received later heartbeats from the active node.
func (c *Core) wasReady(v *service) bool {
	s := c.rec(v)
	if s == nil || v.readyIn == 0 || v.readyIn != s.Lock.Epoch || !plan.KeepsOwnState(c.spec(v)) {
		return false
	}
	active := s.Lock.Holder.Node
	return c.own(active)-c.age(active) < c.timing.Kick
}
