package decide

import (
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/failover/plan"
)

// lostBy states what a Grant may lose. A write that the mode does not protect counts as kept only with evidence of a flush (S3).
func (c *Core) lostBy(v *service, g lock.Grant) string {
	const none, unsynced = "no acknowledged writes", "possibly writes that were not fsynced"
	s, f := c.rec(v), c.facts(v)
	release, arrival := v.released[s.Lock.Epoch], c.st.Decision(s.SiteMove.Decision)
	switch {
	case f.Spec == nil:
		return "unknown"
	case s.Lock.Holder.Node != 0 && s.Lock.Holder.Inc == 0 && len(f.Spec.Volumes) > 0 && s.Files > 1:
		return "unknown, because the service was removed and applied again; the decision of that apply names anything that was discarded"
	case c.st.FlushedAtShutdown(s) && len(f.Spec.Memories)+len(f.Spec.Disks) == 0:
		return none
	case len(g.Reports) > 0:
		return unsynced + ", because " + plan.WhyAllLostWrites(&s.Lock)
	case c.st.NeverServed(s):
		if arrival != nil && arrival.MayHaveLostWrites() {
			return arrival.Lost
		}
		return none
	case s.Lock.Epoch == 0, release.drained():
		return none
	case g.To.Node != s.Lock.Holder.Node && f.Unreplicated() != "":
		return "possibly " + f.Unreplicated()
	case slices.ContainsFunc(f.Spec.Volumes, cluster.VolumeSpec.Image):
		return unsynced + ", because no flush of the image was recorded"
	case len(f.Spec.Disks) > 0:
		return unsynced
	case len(f.Spec.Memories) > 0 && f.Unreplicated() != "":
		return "possibly " + f.Unreplicated()
	}
	return none // the replica was in sync, or is that of the last active node
}

// drained also understands older versions, which do not set Flushed. They send these kinds only after a drain.
func (r *Release) drained() bool {
	return r.Flushed || slices.Contains([]string{"switchover", "failback", "drain", "stop", plan.KindRewind, plan.KindSiteMove}, r.What)
}
