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
	p := claim.Promotion{Spec: c.spec(v), InSync: true, SameNode: g.To.Node == s.Lock.Holder.Node, // the lock refuses any other replica
		NeverServed: s.Lock.Epoch == 0 || c.st.NeverServed(s), Flushed: release.drained(), FlushedAtShutdown: c.st.FlushedAtShutdown(s)}
	p.Stale = c.facts(v).Stale(g.To.Node)
	p.Recreated = s.Lock.Holder.Node != 0 && s.Lock.Holder.Inc == 0 && p.Spec != nil && len(p.Spec.Volumes) > 0 && s.Files > 1
	p.Forked = c.isForked(s)
	if len(g.Reports) > 0 {
		p.CachesLost = plan.WhyAllLostWrites(&s.Lock)
	}
	if arrival := c.st.Decision(s.SiteMove.Decision); arrival != nil && arrival.MayHaveLostWrites() {
		p.LostOnArrival = arrival.Lost
	}
	return p.Loss().String()
}

// isForked reports whether a service has not started since the cluster was recovered or restored.
func (c *Core) isForked(s *state.Service) bool {
	last := c.st.Decision(s.LastMove) // a site claim raises the epoch without a move
	recovered := s.Lock.Holder.Node == 0 && s.Lock.Forced != 0 && (last == nil || last.EpochTo < s.Lock.Forced)
	return c.st.ForkCount > 0 && (recovered || s.Since == 0 && s.AwaitsFirstStart())
}

// drained also understands older versions, which do not set Flushed. They send these kinds only after a drain.
func (r *Release) drained() bool {
	return r.Flushed || slices.Contains([]string{"switchover", "failback", "drain", "stop", plan.KindRewind, plan.KindSiteMove}, r.What)
}
