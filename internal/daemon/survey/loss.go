package survey

import (
	"fmt"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/claim"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/tickets"
)

// SiteClock is how the wall clock of a site differs from this node's.
type SiteClock struct {
	Known bool
	Least time.Duration // that clock minus this one is at least so much
}

// PossibleLoss is the most that a copy can lack now, as a span and by the clock of the site that wrote
// it. Its age was read after asked.
func PossibleLoss(k *api.SiteCopy, asked, now time.Time, source SiteClock) api.Risk {
	return lossWithCache(k, 0, asked, now, source)
}

// lossWithCache adds the time for which an image keeps writes in its cache, where the replication does not see them.
func lossWithCache(k *api.SiteCopy, cache time.Duration, asked, now time.Time, source SiteClock) api.Risk {
	r := api.Risk{Unknown: true, Bytes: k.LagBytes, Operations: k.LagOps, AgeMs: api.NotKnown,
		Text: fmt.Sprintf("the replication lag of %s is unknown, so any write made at %s may be missing", k.Node, k.From)}
	if k.AgeMs < 0 {
		if k.Why != "" { // a held replica may have other data altogether
			r.Text += " (" + k.Why + ")"
		}
		return r
	}
	const unit = 100 * time.Millisecond
	complete := asked.Add(-k.AgeMs.D() - cache - time.Millisecond)
	r.AgeMs = api.Ms(now.Sub(complete))
	clock := "by that site's clock"
	if !source.Known {
		clock = "by this site's clock; the other site's clock is unknown and may differ"
	}
	span := fmt.Sprintf("%.1fs", (r.AgeMs.D() + unit - 1).Truncate(unit).Seconds())
	r.Text = fmt.Sprintf("%s. Writes that %s acknowledged after %s (%s) may be missing",
		tickets.LostSpan(span+" of writes", cache), k.From, complete.Add(source.Least).Format("Jan 2 15:04:05.0 MST"), clock)
	return r
}

// PossibleLossValue is how a decision records the span of a loss.
func PossibleLossValue(r api.Risk) map[string]string {
	if r.Unknown && r.AgeMs <= 0 {
		return tickets.UnknownLossValue()
	}
	return map[string]string{"possible_loss_ms": fmt.Sprint(r.AgeMs.D().Milliseconds())}
}

// WithRegions adds the state that does not move between sites to what the volumes of a service may lose: its memory
// regions, and any data that it replicates itself.
func WithRegions(r api.Risk, s *cluster.ServiceSpec) api.Risk {
	if r.None() && claim.ReplicatesItself(s) {
		return api.RiskOf(claim.OwnData())
	}
	if len(s.Memories) > 0 {
		r.Unknown, r.Text = true, tickets.LostWithRegions(r.Text)
	}
	return r
}

// WorseRisk covers two risks.
func WorseRisk(a, b api.Risk) api.Risk {
	if a.None() || !b.None() && LongerTime(a.AgeMs, b.AgeMs) == b.AgeMs {
		a, b = b, a
	}
	a.Bytes, a.Operations, a.Unknown = a.Bytes+b.Bytes, a.Operations+b.Operations, a.Unknown || b.Unknown
	return a
}

// LongerTime is the longer of two times. A time that is not known is longer than any.
func LongerTime(a, b api.Millis) api.Millis {
	if a < 0 || b < 0 {
		return api.NotKnown
	}
	return max(a, b)
}

// LossOf is what the volumes may lose if a replica that gets no further writes is promoted.
func (s Views) LossOf(sv *snapshot.Shared, k *api.SiteCopy, asked, now time.Time, source SiteClock) api.Risk {
	if c := (claim.Target{HasLastWrite: claim.Current(s.Complete(sv, k))}).Risk(); c.None() {
		return api.RiskOf(c)
	}
	if k.NoVolumes {
		return api.Risk{Unknown: true, Verdict: api.RiskUnknown, Text: tickets.LostWithoutVolumes(sv.Name, sv.Holder)}
	}
	return lossWithCache(k, sv.ImageCacheMs.D(), asked, now, source)
}

// Complete says that a replica is proven to have every acknowledged write: it equals the replicas in
// sync of a service that does not run, or nobody has served since the release that it has reached.
func (s Views) Complete(sv *snapshot.Shared, k *api.SiteCopy) bool {
	if k.NoVolumes {
		return !s.OwnerUnreachable(sv)
	}
	if sv.State != api.SiteAway && sv.State != api.SiteUnconfirmed && sv.Active == "" && s.hasAll(sv, k.Node) {
		return true
	}
	ended, ok := s.lastServedTerm(sv)
	last, known := s.ReleasedAt(sv.Name, ended)
	return ok && known && PositionOf(k) == last
}

// ReleasedAt returns the last write of a term, if any node knows that the term ended in a move without loss.
func (s Views) ReleasedAt(service string, term uint64) (last cluster.Position, ok bool) {
	for node := range s {
		if l := s.ServiceOf(node, service).Lock; l != nil && l.Release != nil && l.Release.Term == term {
			return PositionOf(&api.SiteCopy{Position: l.Release.Last}), true
		}
	}
	return last, false
}

// NodesWith lists the nodes of a site that could start a service from a replica that ends exactly with last.
func (s Views) NodesWith(site, service string, last cluster.Position) (nodes []string) {
	for _, k := range s.UsableAt(site, service) {
		if k.NoVolumes || k.State != "resync" && PositionOf(k) == last {
			nodes = append(nodes, k.Node)
		}
	}
	return nodes
}

// WillServe reports whether the holding site serves, or will without an operator. A candidate that has
// not reported its replica gets the benefit of the doubt.
func (s Views) WillServe(service string, l *api.SiteLock) bool {
	return slices.ContainsFunc(l.Candidates, func(node string) bool {
		k := s.CopyOf(node, service, node)
		return k == nil || k.Unable == ""
	})
}

// hasAll says that a node's copy equals the newest copy in sync. Each of those has to answer.
func (s Views) hasAll(sv *snapshot.Shared, node string) bool {
	var all []cluster.Position
	for _, name := range sv.InSync {
		here := s.CopyOf(name, sv.Name, name)
		if here == nil || here.Position.Sequence == 0 {
			return false
		}
		all = append(all, PositionOf(here))
	}
	there := s.CopyOf(node, sv.Name, node)
	return there != nil && len(all) > 0 && PositionOf(there) == slices.MaxFunc(all, cluster.Position.Compare)
}

// lastServedTerm returns a term after which no site has served. ok is false if that is not proven.
func (s Views) lastServedTerm(sv *snapshot.Shared) (term uint64, ok bool) {
	if holder, found := s.HolderView(sv); found {
		return holder.Term - 1, holder.Lock.NeverServed && holder.State != api.SiteUnconfirmed
	}
	term = sv.Term
	for _, node := range s.NodesAt(sv.Peer) {
		view := s.ServiceOf(node, sv.Name)
		term, ok = max(term, view.Term), ok || view.Lock != nil && view.Lock.Quorum
	}
	return term, ok && s.Unheld(sv)
}

// HolderView is the service as a node with quorum sees it at the site that holds it.
func (s Views) HolderView(sv *snapshot.Shared) (view api.SiteService, found bool) {
	if sv.State != api.SiteAway {
		return sv.SiteService, sv.Lock != nil && sv.Lock.Quorum
	}
	for _, node := range s.NodesAt(sv.Peer) {
		if view := s.ServiceOf(node, sv.Name); view.State != api.SiteAway && view.Lock != nil && view.Lock.Quorum {
			return view, true
		}
	}
	return view, false
}

// UsableSpares are the replicas that could take a service from its holder, the preferred one first.
func (s Views) UsableSpares(sv *snapshot.Shared) (usable []*api.SiteCopy) {
	for _, k := range s.Spares(sv) {
		if k.Unable == "" && k.Planned {
			usable = slices.Insert(usable, 0, &k)
		} else if k.Unable == "" {
			usable = append(usable, &k)
		}
	}
	return usable
}

// UsableAt are the replicas at a site whose nodes report that they could start a service.
func (s Views) UsableAt(site, service string) (usable []*api.SiteCopy) {
	for _, node := range s.NodesAt(site) {
		if k := s.CopyOf(node, service, node); k != nil && k.Unable == "" {
			usable = append(usable, k)
		}
	}
	return usable
}

// Best is the first replica that is proven complete, or else the newest one; nil: there is none.
func (s Views) Best(sv *snapshot.Shared, among []*api.SiteCopy) *api.SiteCopy {
	if i := slices.IndexFunc(among, func(k *api.SiteCopy) bool { return s.Complete(sv, k) }); i >= 0 {
		return among[i]
	}
	return Newest(among)
}

// Newest is the first of the replicas with the highest position; nil: there is none.
func Newest(among []*api.SiteCopy) *api.SiteCopy {
	if len(among) == 0 {
		return nil
	}
	return slices.MaxFunc(among, func(a, b *api.SiteCopy) int { return PositionOf(a).Compare(PositionOf(b)) })
}
