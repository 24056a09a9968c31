package sites

import (
	"fmt"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/tickets"
)

var noLoss = api.Risk{Text: "nothing"}

// siteClock is how the wall clock of a site differs from this node's.
type siteClock struct {
	known bool
	least time.Duration // that clock minus this one is at least so much
}

func (b *Handlers) clockOf(site string) siteClock {
	if site == b.Sites.Own() {
		return siteClock{known: true}
	}
	offset, within, known := b.ClockOffset(site)
	if !known {
		return siteClock{}
	}
	return siteClock{known: true, least: offset - within}
}

// possibleLoss is the most that a copy can lack now, as a span and by the clock of the site that wrote
// it. Its age was read after asked.
func possibleLoss(k *api.SiteCopy, asked, now time.Time, source siteClock) api.Risk {
	r := api.Risk{Unknown: true, Bytes: k.LagBytes, Operations: k.LagOps, AgeMs: api.NotKnown,
		Text: fmt.Sprintf("the replication lag of %s is unknown, so any write made at %s may be missing", k.Node, k.From)}
	if k.AgeMs < 0 {
		return r
	}
	const unit = 100 * time.Millisecond
	complete := asked.Add(-k.AgeMs.D() - time.Millisecond)
	r.AgeMs = api.Ms(now.Sub(complete))
	clock := "by that site's clock"
	if !source.known {
		clock = "by this site's clock; the other site's clock is unknown and may differ"
	}
	r.Text = fmt.Sprintf("at most the last %.1fs of writes. Writes that %s acknowledged after %s (%s) may be missing",
		(r.AgeMs.D() + unit - 1).Truncate(unit).Seconds(), k.From, complete.Add(source.least).Format("Jan 2 15:04:05.0 MST"), clock)
	return r
}

// possibleLossValue is how a decision records the span of a loss.
func possibleLossValue(r api.Risk) map[string]string {
	return map[string]string{"possible_loss_ms": fmt.Sprint(r.AgeMs.D().Milliseconds())}
}

// withRegions adds the memory regions of a service to what its volumes may lose in a move between sites.
func withRegions(r api.Risk, s *cluster.ServiceSpec) api.Risk {
	if len(s.Memories) > 0 {
		r.Unknown, r.Text = true, tickets.LostWithRegions(r.Text)
	}
	return r
}

// lossOf is what the volumes may lose if a replica that gets no further writes is promoted.
func (s survey) lossOf(sv *snapshot.Shared, k *api.SiteCopy, asked time.Time, source siteClock) api.Risk {
	if s.complete(sv, k) {
		return noLoss
	}
	return possibleLoss(k, asked, time.Now(), source)
}

// complete says that a replica is proven to have every acknowledged write: it equals the replicas in
// sync of a service that does not run, or nobody has served since the release that it has reached.
func (s survey) complete(sv *snapshot.Shared, k *api.SiteCopy) bool {
	if k.NoVolumes {
		return true
	}
	if sv.State != api.SiteAway && sv.State != api.SiteUnconfirmed && sv.Active == "" && s.hasAll(sv, k.Node) {
		return true
	}
	ended, ok := s.lastServedTerm(sv)
	for node := range s {
		if l := s.serviceOf(node, sv.Name).Lock; ok && l != nil && l.Release != nil && l.Release.Term == ended {
			return k.Position == l.Release.Last
		}
	}
	return false
}

// lastServedTerm returns a term after which no site has served. ok is false if that is not proven.
func (s survey) lastServedTerm(sv *snapshot.Shared) (term uint64, ok bool) {
	if holder, found := s.holderView(sv); found {
		return holder.Term - 1, holder.Lock.NeverServed && holder.State != api.SiteUnconfirmed
	}
	term = sv.Term
	for _, node := range s.nodesAt(sv.Peer) {
		view := s.serviceOf(node, sv.Name)
		term, ok = max(term, view.Term), ok || view.Lock != nil && view.Lock.Quorum
	}
	return term, ok && s.unheld(sv)
}

// holderView is the service as a node with quorum sees it at the site that holds it.
func (s survey) holderView(sv *snapshot.Shared) (view api.SiteService, found bool) {
	if sv.State != api.SiteAway {
		return sv.SiteService, sv.Lock != nil && sv.Lock.Quorum
	}
	for _, node := range s.nodesAt(sv.Peer) {
		if view := s.serviceOf(node, sv.Name); view.State != api.SiteAway && view.Lock != nil && view.Lock.Quorum {
			return view, true
		}
	}
	return view, false
}

// usableSpares are the replicas that could take a service from its holder, the preferred one first.
func (s survey) usableSpares(sv *snapshot.Shared) (usable []*api.SiteCopy) {
	for _, k := range s.spares(sv) {
		if k.Unable == "" {
			usable = append(usable, &k)
		}
	}
	return usable
}

// usableAt are the replicas at a site whose nodes report that they could start a service.
func (s survey) usableAt(site, service string) (usable []*api.SiteCopy) {
	for _, node := range s.nodesAt(site) {
		if k := s.copyOf(node, service, node); k != nil && k.Unable == "" {
			usable = append(usable, k)
		}
	}
	return usable
}

// best is the first replica that is proven complete, or else the newest one; nil: there is none.
func (s survey) best(sv *snapshot.Shared, among []*api.SiteCopy) *api.SiteCopy {
	if i := slices.IndexFunc(among, func(k *api.SiteCopy) bool { return s.complete(sv, k) }); i >= 0 {
		return among[i]
	}
	return newest(among)
}

// newest is the first of the replicas with the highest position; nil: there is none.
func newest(among []*api.SiteCopy) *api.SiteCopy {
	if len(among) == 0 {
		return nil
	}
	return slices.MaxFunc(among, func(a, b *api.SiteCopy) int { return positionOf(a).Compare(positionOf(b)) })
}
