package sites

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/member"
	"github.com/hanode/hanode/internal/operate/desk"
	"github.com/hanode/hanode/internal/site"
	"github.com/hanode/hanode/replication/server"
)

const (
	callStatus = desk.CallStatus
	surveyTime = 1500 * time.Millisecond // bounds the wait for a node's own view
)

// survey is what the nodes of this site and of the linked ones say of themselves, by their names.
// A node that did not answer in time is missing.
type survey map[string]*api.SiteStatus

func (b *Orders) survey(ctx context.Context) survey {
	all := survey{}
	far, cancel := context.WithTimeout(ctx, surveyTime)
	defer cancel()
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, v := range b.Cfg.Sites.Visits() {
		if time.Since(v.Heard) > desk.SilentAfter {
			continue
		}
		for _, node := range v.Connected {
			asking.Go(func() {
				view := new(api.SiteStatus)
				if b.Cfg.Sites.Call(far, v.Site, node, callStatus, nil, view) == nil {
					mu.Lock()
					defer mu.Unlock()
					all[node] = view
				}
			})
		}
	}
	near := b.surveyHere(ctx)
	asking.Wait()
	maps.Copy(all, near)
	return all
}

// surveyHere asks the nodes of this site only.
func (b *Orders) surveyHere(ctx context.Context) survey {
	own, all := b.ownView(ctx), survey{}
	if len(own.Services) > 0 {
		all = desk.AskNodes(ctx, b.Desk, surveyTime, b.OtherNames(), func(ctx context.Context, c *api.Client) (*api.SiteStatus, error) {
			return c.SiteStatus(ctx, api.SiteQuery{Local: true})
		})
	}
	all[b.Self] = own
	return all
}

// viewFor is the part of this node's view that concerns the site that asks.
func (b *Orders) viewFor(ctx context.Context, from site.Caller, q api.SiteQuery) (*api.SiteStatus, error) {
	if s := desk.SharedNamed(b.SharedNow(), q.Replica); s != nil && s.Peer == from.Site {
		return b.ReplicaView(ctx, q.Replica)
	}
	view := b.ownView(ctx)
	view.Links = nil
	view.Services = slices.DeleteFunc(view.Services, func(s api.SiteService) bool { return s.Holder != from.Site && s.Other != from.Site })
	view.Copies = slices.DeleteFunc(view.Copies, func(k api.SiteCopy) bool {
		return !slices.ContainsFunc(view.Services, func(s api.SiteService) bool { return s.Name == k.Service })
	})
	return view, nil
}

// nodesAt names the nodes of a site that have answered.
func (s survey) nodesAt(site string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s)), func(node string) bool { return s[node].Site != site })
}

// copyOf is what one node, by, says of a service's copy on a node; nil: nothing.
func (s survey) copyOf(by, service, node string) *api.SiteCopy {
	if view := s[by]; view != nil {
		for i := range view.Copies {
			if k := &view.Copies[i]; k.Service == service && k.Node == node {
				return k
			}
		}
	}
	return nil
}

// serviceOf is what a node says of a service; it is empty if the node says nothing.
func (s survey) serviceOf(node, name string) api.SiteService {
	if view := s[node]; view != nil {
		for _, sv := range view.Services {
			if sv.Name == name {
				return sv
			}
		}
	}
	return api.SiteService{}
}

// ownView is what this node knows without asking anybody.
func (b *Orders) ownView(ctx context.Context) *api.SiteStatus {
	out := &api.SiteStatus{At: api.At(time.Now()), Node: b.Self, Site: b.Cfg.Sites.Own()}
	guests := member.Ask(b.Member, func(c *decide.Core) []state.Guest { return slices.Clone(c.State().Guests) })
	out.Links = b.siteLinks(guests)
	for _, s := range b.SharedNow() {
		out.Services = append(out.Services, s.SiteService)
		if slices.Contains(s.Spec.Nodes, b.Self) {
			out.Copies = append(append(out.Copies, b.ownCopy(ctx, &s, out.Site)), b.fedCopies(ctx, &s, guests)...)
		}
	}
	return out
}

// siteLinks are this node's connections with the nodes of other sites.
func (b *Orders) siteLinks(guests []state.Guest) (links []api.SiteLink) {
	for _, g := range guests {
		v := b.Cfg.Sites.Visit(g.Site)
		l := api.SiteLink{Site: g.Site, Cluster: v.Cluster, Guest: g.Name, State: "silent", HeardMs: desk.UnknownTime, Version: g.Version}
		if at := b.Cfg.Sites.Heard(g.ID); !at.IsZero() {
			l.HeardMs = api.Ms(time.Since(at))
		}
		calls, answers := l.HeardMs >= 0 && l.HeardMs.D() < desk.SilentAfter, slices.Contains(v.Connected, g.Name)
		switch {
		case v.Out:
			l.State, l.Why = "removed", fmt.Sprintf("%s has ended the link: hanode site remove %[1]s", g.Site)
		case calls && answers:
			l.State = "connected"
		case calls:
			l.State, l.Why = "one-way", strings.TrimSuffix(fmt.Sprintf("%s does not reach %s: %s", b.Self, g.Name, v.Why), ": ")
		case g.Inc == 0:
			l.State = "new"
		}
		links = append(links, l)
	}
	for _, v := range b.Cfg.Sites.Visits() {
		for _, n := range v.Told.Nodes {
			if !slices.ContainsFunc(guests, func(g state.Guest) bool { return g.Name == n.Name }) {
				links = append(links, api.SiteLink{Site: v.Site, Cluster: v.Cluster, Guest: n.Name, State: "new", HeardMs: desk.UnknownTime, Why: n.Name + " has not reached this site yet"})
			}
		}
	}
	return links
}

// ownCopy is this node's copy of a service, and whether this node could take the service.
func (b *Orders) ownCopy(ctx context.Context, s *desk.Shared, own string) api.SiteCopy {
	out := copyOn(s, own, b.Self)
	run := b.Cfg.Services.Service(s.Name)
	if run == nil || run.Copies() == nil {
		out.Unable = cmp.Or(b.Cfg.Services.Unmade(s.Name), "the service is not set up there yet")
		return out
	}
	st := run.Copies().Standing(ctx)
	out.Position = api.Position{Epoch: uint64(st.Pos.Epoch), Generation: uint64(st.Pos.Gen), Sequence: st.Pos.Seq}
	out.LagOps, out.LagBytes, out.Why, out.Fed = st.LacksOps, st.LacksBytes, st.Unreached, st.Fed
	out.Unable = cmp.Or(s.Barred, run.WhyUnready(), st.WhyNot)
	if st.AgeKnown {
		out.AgeMs = api.Ms(st.Age)
	}
	out.State = copyState(st.WhyNot != "", st.Following, st.LacksOps, out.AgeMs)
	for _, a := range st.Aside {
		out.SetAside = append(out.SetAside, api.SiteAside{Service: s.Name, Site: own, Node: b.Self, Set: a.Set, Epoch: uint64(a.To.Epoch),
			Operations: a.Operations + int64(a.Lost), Bytes: a.Bytes, SpanMs: api.Ms(time.Duration(a.SpanMs) * time.Millisecond)})
	}
	return out
}

// fedCopies are the other site's copies as this node sees them, if it is the active.
func (b *Orders) fedCopies(ctx context.Context, s *desk.Shared, guests []state.Guest) (copies []api.SiteCopy) {
	run := b.Cfg.Services.Service(s.Name)
	if run == nil || run.Copies() == nil || !run.IsActive() {
		return nil
	}
	run.Copies().Refresh(ctx)
	st, _, _ := run.Copies().Status()
	for _, r := range st.Remotes {
		if i := slices.IndexFunc(guests, func(g state.Guest) bool { return g.No == r.Member }); i >= 0 {
			k := copyOn(s, s.Peer, guests[i].Name)
			k.AgeMs, k.LagBytes, k.LagOps = api.Ms(time.Duration(r.AgeMs)*time.Millisecond), r.LagBytes, r.LagOps
			k.State, k.Why = copyState(r.Resync != nil || r.State == "resync", r.Connected, r.LagOps, k.AgeMs), r.Why
			k.WriteRate, k.LineRate = r.WriteRate, r.LineRate
			if r.LagMs > nearEnough.Milliseconds() {
				k.Why = strings.TrimPrefix(k.Why+server.SlowLine(&r), "; ")
			}
			copies = append(copies, k)
		}
	}
	return copies
}

func copyState(partial, connected bool, lacks int64, age api.Millis) string {
	switch {
	case partial:
		return "resync"
	case !connected:
		return "away"
	case lacks > 0 && (age < 0 || age.D() > 2*time.Second): // some operations are always in flight
		return "behind"
	}
	return "follows"
}

// copyOn is a copy of which nothing is known yet.
func copyOn(s *desk.Shared, site, node string) api.SiteCopy {
	k := api.SiteCopy{Service: s.Name, From: s.Holder, Site: site, Node: node, State: "unknown", AgeMs: desk.UnknownTime, MaxLagMs: api.Ms(s.Remote.MaxLag)}
	for _, v := range s.Spec.Volumes {
		k.Paths = append(k.Paths, v.Path)
	}
	return k
}

// spares are the copies at the site that does not hold a service. A copy knows its age best, and
// the active knows best what it lacks.
func (s survey) spares(sv *desk.Shared) (copies []api.SiteCopy) {
	active := s.activeOf(sv)
	for _, node := range sv.SpareNodes {
		k, own, fed := copyOn(sv, sv.Other, node), s.copyOf(node, sv.Name, node), s.copyOf(active, sv.Name, node)
		k = *cmp.Or(own, fed, &k)
		if fed != nil && fed.State != "away" {
			k.LagBytes, k.LagOps, k.WriteRate, k.LineRate, k.Why = fed.LagBytes, fed.LagOps, fed.WriteRate, fed.LineRate, cmp.Or(fed.Why, k.Why)
			if k.State == "follows" {
				k.State = fed.State
			}
		}
		if s[node] == nil {
			k.Unable = "it does not answer"
		} else if own == nil {
			k.Unable = "its spec does not give it the service yet"
		}
		copies = append(copies, k)
	}
	return copies
}

// activeOf is the node that serves, at whichever site; "": none is known.
func (s survey) activeOf(sv *desk.Shared) string {
	active := sv.Active
	for _, node := range s.nodesAt(sv.Holder) {
		active = cmp.Or(active, s.serviceOf(node, sv.Name).Active)
	}
	return active
}

// SiteStatus tells which site holds each service, and how the copies and the links are.
func (b *Orders) SiteStatus(ctx context.Context, q api.SiteQuery) (*api.SiteStatus, error) {
	if q.Replica != "" {
		return b.ReplicaView(ctx, q.Replica)
	}
	if q.Local {
		return b.ownView(ctx), nil
	}
	all := b.survey(ctx)
	own := all[b.Self]
	out := &api.SiteStatus{At: own.At, Node: b.Self, Site: own.Site, Links: own.Links, SetAside: all.setAside()}
	for _, s := range b.SharedNow() {
		out.Copies = append(out.Copies, all.spares(&s)...)
		out.Services = append(out.Services, all.outlook(&s))
		if next := all.nextFor(&s); next != "" {
			out.Next = append(out.Next, next)
		}
	}
	if len(out.SetAside) > 0 {
		out.Next = append(out.Next, "hanode volume divergent list "+out.SetAside[0].Service)
	}
	if len(out.Links) == 0 {
		out.Next = append(out.Next, "hanode site invite SITE")
	}
	return out, nil
}

func (s survey) setAside() (sets []api.SiteAside) {
	for _, node := range slices.Sorted(maps.Keys(s)) {
		for _, k := range s[node].Copies {
			sets = append(sets, k.SetAside...)
		}
	}
	return sets
}

// outlook says what the loss of the holding site would mean for a service.
func (s survey) outlook(sv *desk.Shared) api.SiteService {
	out := sv.SiteService
	out.Active = s.activeOf(sv)
	heir, _ := s.taker(sv, true)
	if heir != nil {
		out.LossMs = heir.AgeMs
	}
	switch order := fmt.Sprintf("down until \"hanode site failover %s\" at %s", sv.Name, sv.Other); {
	case len(s.nodesAt(sv.Other)) == 0:
		out.IfLost = "not known: " + sv.Other + " does not answer"
	case heir == nil:
		out.IfLost = "DOWN, because no node at " + sv.Other + " can take it"
	case sv.Failover != "automatic":
		out.IfLost = order
	case out.LossMs < 0 || out.LossMs.D() > sv.Spec.MaxLoss && len(s.nodesAt(sv.Holder)) > 0:
		out.IfLost = fmt.Sprintf("more than max_loss = %v could be lost, so it is %s", sv.Spec.MaxLoss, order)
	default:
		out.IfLost = fmt.Sprintf("after %v %s takes over by itself", sv.Spec.TicketTime(), sv.Other)
	}
	if len(s.nodesAt(sv.Holder)) == 0 {
		out.Notes = append(out.Notes, sv.Holder+" does not answer: the site or the line is down")
	}
	if s.unheld(sv) {
		out.Notes = append(out.Notes, "neither site holds it; during a move that lasts a moment")
	}
	if len(sv.Spec.Memories) > 0 {
		out.Notes = append(out.Notes, regionsStay)
	}
	return out
}

// catchingUp says that a copy which the active feeds is on its way to be whole.
func (s survey) catchingUp(sv *desk.Shared) bool {
	return slices.ContainsFunc(s.spares(sv), func(k api.SiteCopy) bool {
		fed := s.copyOf(sv.Active, sv.Name, k.Node)
		return fed != nil && fed.State != "away" && (fed.State == "resync" || k.State == "resync")
	})
}

// unheld says that each site takes the other one for the holder.
func (s survey) unheld(sv *desk.Shared) bool {
	there := s.nodesAt(sv.Peer)
	return sv.State == api.SiteAway && len(there) > 0 && !slices.ContainsFunc(there, func(node string) bool { return s.serviceOf(node, sv.Name).State != api.SiteAway })
}

// hasAll says that a node's copy equals the newest copy in sync. Each of those has to answer.
func (s survey) hasAll(sv *desk.Shared, node string) bool {
	var all []cluster.Position
	for _, name := range sv.InSync {
		here := s.copyOf(name, sv.Name, name)
		if here == nil || here.Position.Sequence == 0 {
			return false
		}
		all = append(all, positionOf(here))
	}
	there := s.copyOf(node, sv.Name, node)
	return there != nil && len(all) > 0 && positionOf(there) == slices.MaxFunc(all, cluster.Position.Compare)
}

func (s survey) nextFor(sv *desk.Shared) string {
	heir, _ := s.taker(sv, false)
	switch silent := len(s.nodesAt(sv.Peer)) == 0; {
	case silent && sv.State == api.SiteAway, s.unheld(sv):
		return "hanode site failover " + sv.Name + " --plan"
	case silent && sv.State == api.SiteUnconfirmed:
		return "hanode site claim " + sv.Name + " --plan"
	case silent && sv.Remote.Site == "":
		return "hanode site remove " + sv.Peer + " --plan"
	case !silent && heir != nil && sv.Holder != sv.Home:
		return "hanode site failback " + sv.Name + " --plan"
	}
	return ""
}

// taker chooses the copy whose node takes a service from its holder, or says why none can.
// With newest it is the copy that lacks least. Otherwise it is the first one that follows.
func (s survey) taker(sv *desk.Shared, newest bool) (heir *api.SiteCopy, whyNot string) {
	var whys []string
	for _, k := range s.spares(sv) {
		switch fed := s.copyOf(sv.Active, sv.Name, k.Node); {
		case k.Unable != "":
			whys = append(whys, k.Node+": "+k.Unable)
		case !newest && sv.Active != "" && k.State == "away":
			whys = append(whys, k.Node+": "+cmp.Or(k.Why, "its copy does not follow"))
		case !newest && fed != nil && (fed.State == "away" || fed.State == "resync"):
			whys = append(whys, k.Node+": "+cmp.Or(fed.Why, "its copy is still catching up"))
		case heir == nil || newest && positionOf(&k).Compare(positionOf(heir)) > 0:
			heir = &k
		}
	}
	return heir, cmp.Or(strings.Join(whys, "; "), "none of its nodes is linked")
}

func positionOf(k *api.SiteCopy) cluster.Position {
	return cluster.Position{Epoch: cluster.Epoch(k.Position.Epoch), Gen: cluster.Generation(k.Position.Generation), Seq: k.Position.Sequence}
}

// TellSiteAside adds to a site failover what the lost site has set aside since it returned.
func (b *Orders) TellSiteAside(ctx context.Context, d *api.Decision) {
	if d == nil || d.Kind != "site-failover" {
		return
	}
	for _, a := range b.survey(ctx).setAside() {
		if a.Service == d.Service && a.Site == d.From {
			d.SetAside = strings.TrimPrefix(fmt.Sprintf("%s; on %s at %s: %s", d.SetAside, a.Node, a.Site, api.Counted(a.Operations, "operation")), "; ")
		}
	}
}
