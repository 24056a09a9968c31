package decide

import (
	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/plan"
)

// readiness feeds plan.Readiness. The standby reports the result in its heartbeats, so that the leader and every forecast use
// the same answer.
type readiness struct {
	plan.Readiness
	from cluster.MemberNo // the sender of the latest report
	at   cluster.Instant
}

// noteReadiness is called for each report that another member sends.
func (c *Core) noteReadiness(v *service, s *state.Service, from cluster.MemberNo, r *Report) {
	if s.Stopped || s.Lock.Holder.Node != from || !r.Serving {
		return
	}
	spec, k := c.spec(v), &v.readiness
	if spec == nil || !spec.Hot() {
		return
	}
	if k.from != from && c.missedHeartbeats(k.from) {
		*k = readiness{}
	}
	byCheck := r.CheckFailed || !r.Ready && c.untracked().Has(from) // an older version does not report the cause
	k.Note(spec, plan.Report{Epoch: r.Epoch, Ready: r.Ready, Unhealthy: r.Unhealthy, CheckFailed: byCheck}, v.report, c.now.Sub(k.at))
	k.from, k.at = from, c.now
}

// wasReady returns plan.Report.WasReady.
func (c *Core) wasReady(v *service) bool {
	s := c.rec(v)
	return s != nil && s.Lock.Holder.Node != c.self && v.readiness.WasReady(s.Lock.Epoch) && plan.KeepsOwnState(c.spec(v)) &&
		!c.missedHeartbeats(v.readiness.from) && !c.missedHeartbeats(s.Lock.Holder.Node)
}

// missedHeartbeats reports whether other members have received later heartbeats from a node than this one has.
func (c *Core) missedHeartbeats(n cluster.MemberNo) bool { return c.own(n)-c.age(n) >= c.timing.Kick }

// untracked returns the members whose version does not report WasReady.
func (c *Core) untracked() (older cluster.MemberSet) {
	for i := range c.st.Members {
		if m := &c.st.Members[i]; !m.Removed && m.Level < cluster.LevelEvidence {
			older = older.With(m.No)
		}
	}
	return older
}
