package sites

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/failover/plan"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/moves"
	"github.com/hanode/hanode/internal/daemon/peers"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/survey"
	"github.com/hanode/hanode/internal/daemon/tickets"
	"github.com/hanode/hanode/replication/server"
)

// ownView is what this node knows without asking anybody.
func (b *Handlers) ownView(ctx context.Context) *api.SiteStatus {
	return b.ownViewWith(ctx, api.SiteQuery{})
}

// askAtOnce bounds how many volume servers a view asks at the same time.
const askAtOnce = 16

func (b *Handlers) ownViewWith(ctx context.Context, q api.SiteQuery) *api.SiteStatus {
	out := &api.SiteStatus{At: api.At(time.Now()), Node: b.Self, Site: b.Sites.Own()}
	guests := slices.Clone(b.Cluster.Snapshot().State().Guests)
	out.Links = b.siteLinks(guests)
	shared := b.sharedNow()
	if len(shared) == 0 {
		return out
	}
	out.NoQuorumMs = api.Ms(b.Cluster.Snapshot().QuorumLost())
	if b.placementMatters() {
		out.Host = b.Cluster.Detail().Host()
	}
	var own []*cluster.ServiceSpec
	var asking sync.WaitGroup
	copies, slots := make([][]api.SiteCopy, len(shared)), make(chan struct{}, askAtOnce)
	for i := range shared {
		if s := &shared[i]; slices.Contains(s.Spec.Nodes, b.Self) {
			own = append(own, s.Spec)
			slots <- struct{}{}
			asking.Go(func() {
				copies[i] = append([]api.SiteCopy{b.ownCopy(ctx, s, out.Site)}, b.fedCopies(ctx, s, guests)...)
				<-slots
			})
		}
	}
	setups, serving := b.ownSetup(ctx, own, q.Fresh), b.Reporter.ServingHere()
	for _, s := range shared {
		v, t := s.SiteService, b.Tickets.Standing(s.Name)
		v.Setup, v.Serving, v.NotAutomatic = setups[s.Spec], serving[s.Name], cmp.Or(t.NoTakeover, t.NotAutomatic)
		if v.Serving != nil && v.Serving.Protection == api.Down {
			v.Serving.Note = cmp.Or(t.Waits, v.Serving.Note)
		}
		out.Services = append(out.Services, v)
	}
	asking.Wait()
	out.Copies = slices.Concat(copies...)
	return out
}

func (b *Handlers) placementMatters() bool {
	return plan.Related(b.Cluster.Snapshot().State().Compiled())
}

// siteLinks are this node's connections with the nodes of other sites.
func (b *Handlers) siteLinks(guests []state.Guest) (links []api.SiteLink) {
	for _, g := range guests {
		v := b.Sites.Visit(g.Site)
		l := api.SiteLink{Site: g.Site, Cluster: v.Cluster, Guest: g.Name, State: "silent", HeardMs: api.NotKnown, Version: g.Version}
		if at := b.Sites.Heard(g.ID); !at.IsZero() {
			l.HeardMs = api.Ms(time.Since(at))
		}
		calls, answers := l.HeardMs >= 0 && l.HeardMs.D() < peers.SilentAfter, slices.Contains(v.Connected, g.Name)
		switch {
		case v.Out && calls: // that site keeps its link, but does not know this node's certificate
			l.State, l.Why = "removed", fmt.Sprintf("%s does not know %s; if it does not link it again, run %s there", g.Site, b.Self,
				api.OpSiteRemove.Command(api.SiteRequest{Site: b.Sites.Own(), Name: b.Self}))
		case v.Out:
			l.State, l.Why = "removed", fmt.Sprintf("%s has removed the link; run %s", g.Site, api.OpSiteRemove.Command(api.SiteRequest{Site: g.Site}))
		case calls && answers:
			l.State = "connected"
		case calls:
			l.State, l.Why = "one-way", strings.TrimSuffix(fmt.Sprintf("%s cannot reach %s: %s", b.Self, g.Name, v.Why), ": ")
		case g.Inc == 0:
			l.State = "new"
		default:
			l.Why = b.whySilent(&v, g.Name)
		}
		l.Clock = b.links.clockOf(g.Name)
		links = append(links, l)
	}
	for _, v := range b.Sites.Visits() {
		for _, n := range v.Told.Nodes {
			if !slices.ContainsFunc(guests, func(g state.Guest) bool { return g.Name == n.Name }) {
				links = append(links, api.SiteLink{Site: v.Site, Cluster: v.Cluster, Guest: n.Name, State: "new", HeardMs: api.NotKnown, Why: n.Name + " has not connected to this site yet"})
			}
		}
	}
	return links
}

// ownCopy is this node's copy of a service, and whether this node could take the service.
func (b *Handlers) ownCopy(ctx context.Context, s *snapshot.Shared, own string) api.SiteCopy {
	out := survey.CopyOn(s, own, b.Self)
	run := b.Local.Service(s.Name)
	if run != nil && s.Barred == "" {
		out.NotReady, out.VerifyFailed = run.WhyUnready(), b.verifyFailure(s.Name)
	}
	if run != nil && out.NoVolumes {
		out.State, out.AgeMs, out.Unable = "follows", 0, cmp.Or(s.Barred, run.WhyUnready())
		return out
	}
	if run == nil || run.Copies() == nil {
		out.Unable = cmp.Or(b.Local.Unmade(s.Name), "the service is not set up there yet")
		return out
	}
	st := run.Copies().Standing(ctx)
	out.Position = api.Position{Epoch: uint64(st.Pos.Epoch), Generation: uint64(st.Pos.Gen), Sequence: st.Pos.Seq}
	out.LagOps, out.LagBytes, out.Why, out.Fed = st.LacksOps, st.LacksBytes, st.Unreached, st.Fed
	out.Unable, out.Held = cmp.Or(s.Barred, run.WhyUnready(), st.WhyNot), st.Held
	out.Distrusted = st.Distrusted
	if st.AgeKnown {
		out.AgeMs = api.Ms(st.Age)
	}
	out.State = copyState(st.WhyNot != "" || st.InRepair || st.Resync != nil, st.Following, out.AgeMs)
	if p := st.Resync; p != nil && p.TotalBytes > 0 {
		out.Progress = &api.ResyncProgress{DoneBytes: p.DoneBytes, TotalBytes: p.TotalBytes, RateBytes: p.Rate, LaterVolumes: p.LaterVolumes, EtaMs: api.NotKnown}
		if p.Left > 0 {
			out.Progress.EtaMs = api.Ms(p.Left)
		}
	}
	for _, a := range st.Aside {
		out.SetAside = append(out.SetAside, api.SiteAside{Service: s.Name, Site: own, Node: b.Self, Set: a.Set, Epoch: uint64(a.To.Epoch),
			Operations: a.Operations, LostOperations: int64(a.Lost), Bytes: a.Bytes, SpanMs: api.Ms(time.Duration(a.SpanMs) * time.Millisecond)})
	}
	return out
}

// fedCopies are the other site's copies as this node sees them, if it is the active.
func (b *Handlers) fedCopies(ctx context.Context, s *snapshot.Shared, guests []state.Guest) (copies []api.SiteCopy) {
	run := b.Local.Service(s.Name)
	if run == nil || run.Copies() == nil || !run.IsActive() || !survey.HasVolumes(s) {
		return nil
	}
	run.Copies().Refresh(ctx)
	st, _, _ := run.Copies().Status()
	for _, r := range st.Remotes {
		if i := slices.IndexFunc(guests, func(g state.Guest) bool { return g.No == r.Member }); i >= 0 {
			k := survey.CopyOn(s, s.Peer, guests[i].Name)
			k.AgeMs, k.LagBytes, k.LagOps = api.Ms(time.Duration(r.AgeMs)*time.Millisecond), r.LagBytes, r.LagOps
			k.State, k.Why = copyState(r.Resync != nil || r.State == "resync", r.Connected, k.AgeMs), r.Why
			k.WriteRate, k.LineRate = r.WriteRate, r.LineRate
			if r.LagMs > moves.NearEnough.Milliseconds() {
				k.Why = strings.TrimPrefix(k.Why+server.SlowLine(&r), "; ")
			}
			copies = append(copies, k)
		}
	}
	return copies
}

// followsWithin is the largest age of a replica that follows. Some operations are always in flight.
const followsWithin = 2 * time.Second

// copyState goes by the age alone. A replica that has not been told what it lacks, or whose source
// has died, counts 0 missing operations.
func copyState(partial, connected bool, age api.Millis) string {
	switch {
	case partial:
		return "resync"
	case !connected:
		return "away"
	case age < 0 || age.D() > followsWithin:
		return "behind"
	}
	return "follows"
}

// servingOf is the best report from the site that holds a service: that of the active, or else that of a
// node with quorum. It is nil if no node there has reported.
func servingOf(s survey.Views, sv *snapshot.Shared) (best *api.Serving) {
	active := s.ActiveOf(sv)
	for _, node := range s.NodesAt(sv.Holder) {
		r := s.ServiceOf(node, sv.Name).Serving
		if r != nil && node == active && (r.Quorum || r.State == api.StateActive) { // a pinned service needs no quorum
			return r
		}
		if r != nil && (best == nil || r.Quorum && !best.Quorum) {
			best = r
		}
	}
	return best
}

// SiteStatus tells which site holds each service, and how the copies and the links are.
func (b *Handlers) SiteStatus(ctx context.Context, q api.SiteQuery) (*api.SiteStatus, error) {
	if q.Replica != "" {
		return b.Replicas.ReplicaView(ctx, q.Replica)
	}
	if q.Local {
		return b.ownViewWith(ctx, q), nil
	}
	run, err := strconv.ParseUint(cmp.Or(q.Claimant, "0"), 16, 32)
	if err != nil {
		return nil, api.Errorf(api.CodeUsage, "--claimant=%s is not valid; copy the value from hanode site claim --plan at the other site", q.Claimant)
	}
	return b.bothSitesFor(ctx, ticket.RunID(run)), nil
}

func (b *Handlers) bothSites(ctx context.Context) *api.SiteStatus { return b.bothSitesFor(ctx, 0) }

func (b *Handlers) bothSitesFor(ctx context.Context, claimant ticket.RunID) *api.SiteStatus {
	began := time.Now()
	all := b.survey(ctx)
	addAge(all, time.Since(began))
	own := all[b.Self]
	out := &api.SiteStatus{At: own.At, Node: b.Self, Site: own.Site, Links: own.Links, SetAside: setAside(all)}
	for i := range out.Links {
		out.Links[i].Clock = b.links.clockOf(out.Links[i].Guest) // the survey has just measured it
	}
	shared := b.sharedForClaimant(claimant)
	for _, s := range shared {
		out.Copies = append(out.Copies, all.Spares(&s)...)
		v := outlookOf(all, &s, time.Since(b.Sites.Visit(s.Peer).Heard))
		b.addRemedy(all, shared, &s, &v)
		out.Services = append(out.Services, v)
		if next := nextFor(all, &s); next != "" && !slices.Contains(out.Next, next) {
			out.Next = append(out.Next, next)
		}
	}
	joinGroups(all, shared, out.Services)
	if len(out.SetAside) > 0 {
		out.Next = append(out.Next, "hanode volume divergent list "+out.SetAside[0].Service)
	}
	if len(out.Links) == 0 {
		out.Next = append(out.Next, "hanode site invite SITE")
	}
	return out
}

// addAge adds the duration of the survey to every age, so that none is understated when it is shown.
func addAge(s survey.Views, took time.Duration) {
	for _, view := range s {
		for i := range view.Services {
			if v := view.Services[i].Serving; v != nil && v.DownMs > 0 {
				v.DownMs += api.Ms(took)
			}
		}
		for i := range view.Copies {
			if k := &view.Copies[i]; k.AgeMs >= 0 && !k.NoVolumes {
				k.AgeMs += api.Ms(took)
			}
		}
	}
}

func setAside(s survey.Views) (sets []api.SiteAside) {
	for _, node := range slices.Sorted(maps.Keys(s)) {
		for _, k := range s[node].Copies {
			sets = append(sets, k.SetAside...)
		}
	}
	return sets
}

const unknownIfIsolated = "unknown, because this node cannot reach all nodes at "

// outlookOf says what the loss of the holding site would mean for a service. peerSilent is the time since the other site was last heard.
func outlookOf(s survey.Views, sv *snapshot.Shared, peerSilent time.Duration) api.SiteService {
	out := sv.SiteService
	out.Active, out.Serving, out.Unheld = s.ActiveOf(sv), servingOf(s, sv), s.Unheld(sv)
	differences, notCompared := compareSetup(s, sv)
	for _, d := range differences {
		out.Differences = append(out.Differences, d.What)
	}
	out.Differences, out.NotCompared = append(out.Differences, verifyFailures(s, sv)...), notCompared
	heir, _ := s.Taker(sv, true)
	if heir != nil {
		if out.LossMs = heir.AgeMs; heir.AgeMs >= 0 {
			out.LossMs += sv.ImageCacheMs
		}
		out.NotAutomatic = cmp.Or(s.ServiceOf(heir.Node, sv.Name).NotAutomatic, s.ServiceOf(out.Active, sv.Name).NotAutomatic)
	}
	lag := (out.LossMs - sv.ImageCacheMs).D()
	if len(s.NodesAt(sv.Holder)) == 0 { // max_loss does not count the time since the holder fell silent
		lag -= peerSilent
	}
	tooOld := sv.Failover == "automatic" && out.NotAutomatic == "" && (out.LossMs < 0 || lag > sv.Spec.MaxLoss)
	switch order := fmt.Sprintf("down until \"%s\" at %s", api.OpSiteFailover.Command(api.SiteMoveRequest{Service: sv.Unit()}), sv.Other); {
	case len(s.NodesAt(sv.Other)) == 0:
		out.Outlook, out.IfLost = api.OutlookUnknown, "unknown, because "+sv.Other+" is unreachable"
	case sv.State == api.SiteAway && sv.Isolated && (heir == nil || heir.Unplaced != "" || tooOld):
		out.Outlook, out.IfLost = api.OutlookUnknown, unknownIfIsolated+sv.Other
	case heir == nil:
		out.Outlook, out.IfLost = api.OutlookDown, "DOWN, because no node at "+sv.Other+" can take over"
	case heir.Unplaced != "":
		out.Outlook, out.IfLost = api.OutlookDown, "DOWN, because it does not fit at "+sv.Other
		out.Notes = append(out.Notes, s.WhyUnplaced(survey.Unit{sv})+". To fix this, "+survey.PlacementRemedy(sv.Other))
	case sv.State != api.SiteAway && sv.Isolated && s.ServiceOf(heir.Node, sv.Name).Failover != sv.Failover: // this node's log is outdated
		out.Outlook, out.IfLost = api.OutlookUnknown, unknownIfIsolated+sv.Holder
	case sv.Failover != "automatic" || out.NotAutomatic != "":
		out.Outlook, out.IfLost = api.OutlookManual, order
	case tooOld:
		out.Outlook, out.IfLost = api.OutlookManual, fmt.Sprintf("more than max_loss = %v could be lost, so it is %s", sv.Spec.MaxLoss, order)
	default:
		out.Outlook, out.IfLost = api.OutlookFailover, fmt.Sprintf("automatic failover to %s after %v", sv.Other, sv.Spec.TicketTime())
	}
	if out.NotAutomatic != "" && !slices.Contains(out.Notes, out.NotAutomatic) {
		out.Notes = append(out.Notes, out.NotAutomatic)
	}
	if len(s.NodesAt(sv.Holder)) == 0 {
		out.Notes = append(out.Notes, sv.Holder+" is unreachable; either the site or the WAN link is down")
	}
	if sv.NoVolumes && s.OwnerUnreachable(sv) {
		out.LossMs, out.Notes = api.NotKnown, append(out.Notes, "the potential data loss is "+tickets.LostWithoutVolumes(sv.Name, sv.Holder))
	}
	if out.Unheld {
		out.Notes = append(out.Notes, "neither site owns the service; this is normal for a moment during a move")
	}
	if cache := sv.Spec.ImageCache(); cache > 0 {
		out.Notes = append(out.Notes, "a site failover can lose the replication lag, plus "+tickets.CachedWrites(cache))
	}
	if len(sv.Spec.Memories) > 0 {
		out.Notes = append(out.Notes, regionsStay)
	}
	return out
}

func nextFor(s survey.Views, sv *snapshot.Shared) string {
	heir, _ := s.Taker(sv, false)
	switch silent := len(s.NodesAt(sv.Peer)) == 0; {
	case silent && sv.State == api.SiteAway, s.Unheld(sv):
		return api.OpSiteFailover.Command(api.SiteMoveRequest{Service: sv.Unit()}).DryRun().String()
	case silent && sv.State == api.SiteUnconfirmed:
		return api.OpSiteClaim.Command(api.SiteMoveRequest{Service: sv.Unit()}).DryRun().String()
	case silent && sv.Remote.Site == "":
		return api.OpSiteRemove.Command(api.SiteRequest{Site: sv.Peer}).DryRun().String()
	case !silent && heir != nil && sv.Holder != sv.Home && s.ActiveOf(sv) != "":
		return "hanode site failback " + sv.Unit() + " --plan"
	}
	return ""
}

// TellSiteAside adds to a site failover what the lost site has set aside since it returned.
func (b *Handlers) TellSiteAside(ctx context.Context, d *api.Decision) {
	if d == nil || d.Kind != "site-failover" {
		return
	}
	for _, a := range setAside(b.survey(ctx)) {
		if a.Service == d.Service && a.Site == d.From {
			d.SetAside = strings.TrimPrefix(fmt.Sprintf("%s; on %s at %s: %s", d.SetAside, a.Node, a.Site, api.Counted(a.Operations, "operation")), "; ")
			if a.LostOperations > 0 {
				d.SetAside += fmt.Sprintf(" kept, %d lost", a.LostOperations)
			}
		}
	}
}
