package decide

import (
	"slices"

	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/claim"
	"github.com/hanode/hanode/failover/plan"
)

// lostBy states what a Grant may lose. It returns "" for the first start of a service without data.
func (c *Core) lostBy(v *service, g lock.Grant) string {
	s := c.rec(v)
	if s.Lock.Epoch == 0 && !s.Lock.Data {
		return ""
	}
	release := v.released[s.Lock.Epoch]
	p := PromotionEvidence(c.st, s)
	p.SameNode, p.Flushed, p.Stale = g.To.Node == s.Lock.Holder.Node, release.drained(), c.facts(v).Stale(g.To.Node)
	if len(g.Reports) > 0 {
		p.CachesLost = plan.WhyAllLostWrites(&s.Lock)
	}
	return p.Loss().String()
}

// PromotionEvidence is what the log proves about the next Grant of a service. The decision and its forecast both start from it.
func PromotionEvidence(st *state.State, s *state.Service) claim.Promotion {
	p := claim.Promotion{Spec: st.Compiled().Service(s.Name), InSync: true, // the lock refuses any other replica
		NeverServed: s.Lock.Epoch == 0 || st.NeverServed(s), FlushedAtShutdown: st.FlushedAtShutdown(s), Forked: isForked(st, s)}
	p.Recreated = s.Lock.Holder.Node != 0 && s.Lock.Holder.Inc == 0 && p.Spec.HasFiles() && s.Files > 1
	if arrival := st.Decision(s.SiteMove.Decision); arrival != nil && arrival.MayHaveLostWrites() {
		p.LostOnArrival = arrival.Lost
	}
	return p
}

// isForked reports whether a service has not started since the cluster was recovered or restored.
func isForked(st *state.State, s *state.Service) bool {
	last := st.Decision(s.LastMove) // a site claim raises the epoch without a move
	recovered := s.Lock.Holder.Node == 0 && s.Lock.Forced != 0 && (last == nil || last.EpochTo < s.Lock.Forced)
	return st.ForkCount > 0 && (recovered || s.Since == 0 && s.AwaitsFirstStart())
}

// drained also understands older versions, which do not set Flushed. They send these kinds only after a drain.
func (r *Release) drained() bool {
	return !r.Behind && (r.Flushed || slices.Contains([]string{"switchover", "failback", "drain", "stop", plan.KindRewind, plan.KindSiteMove}, r.What))
}
