package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/member"
	"github.com/hanode/hanode/internal/pki"
	"github.com/hanode/hanode/internal/site"
)

// mayLink refuses a link while a member would not understand it.
func (b sites) mayLink(ctx context.Context, what string, o api.Order) error {
	if err := b.rests(ctx, o); err != nil {
		return err
	}
	if level := member.Ask(b.m, func(c *decide.Core) uint64 { return c.State().FeatureLevel }); level < state.KnowsGuests {
		return api.Refusal(what+" refused", fmt.Sprintf("a link between sites needs feature level %d, and the cluster has %d", state.KnowsGuests, level), "when all members run this version: hanode upgrade finish")
	}
	return nil
}

// SiteInvite makes the token that links another site with this one.
func (b sites) SiteInvite(ctx context.Context, r api.SiteRequest, _ api.Progress) (*api.Token, error) {
	if err := pki.CheckName(r.Site); err != nil {
		return nil, api.Errorf(api.CodeUsage, "%v", err)
	}
	if err := b.mayLink(ctx, "invitation", r.Order); err != nil {
		return nil, err
	}
	if r.Site == b.cfg.Sites.Own() || r.Site == "default" {
		return nil, api.Refusal("invitation refused", fmt.Sprintf("this site is called %s, and the other one needs a name of its own", b.cfg.Sites.Own()),
			"hanode site status, at the other site, shows its name; a node for this cluster needs: hanode token create")
	}
	ttl := cmp.Or(r.TTLMs.D(), 10*time.Minute)
	t, decision, err := b.m.MakeToken(ctx, member.Invitation{Role: cluster.RoleGuest, Site: r.Site, TTL: ttl, Who: r.Who, Reason: r.Reason})
	if err != nil {
		return nil, api.Errorf(api.CodeFailed, "%v", err)
	}
	return &api.Token{Token: t.String(), Role: pki.RoleWord(t.Role), Expires: api.At(t.Expires), Decision: DecisionID(decision)}, nil
}

// unknownTime is a time that nobody knows.
const unknownTime = api.Millis(-time.Millisecond)

// siteRefusal words what went wrong with an order about another site.
func siteRefusal(what string, err error) error {
	var r *site.Refused
	if errors.As(err, &r) {
		return api.Refusal(what+" refused", r.Why, r.Do)
	}
	return api.Refusal(what+" refused", err.Error(), "mend that, and order it again")
}

// SiteJoin links this cluster with the one that made the token.
func (b sites) SiteJoin(ctx context.Context, r api.SiteRequest, _ api.Progress) (*api.Outcome, error) {
	if err := b.mayLink(ctx, "join", r.Order); err != nil {
		return nil, err
	}
	host, err := b.cfg.Sites.Join(ctx, r.Token)
	if err != nil {
		return nil, siteRefusal("join", err)
	}
	own := b.cfg.Sites.Own()
	out := &api.Outcome{Text: fmt.Sprintf("%s and %s are linked", own, host), OutageMs: unknownTime, ReadyMs: unknownTime,
		Next: []string{fmt.Sprintf("hanode spec edit     at %s: add  remote %q {}  to a service", host, own), "hanode site status"}}
	wait, cancel := context.WithTimeout(ctx, linkTime)
	defer cancel()
	if missing := b.cfg.Sites.AwaitLinked(wait, host); len(missing) > 0 {
		return nil, &api.Error{Code: api.CodeTimeout, What: fmt.Sprintf("the link of %s and %s is not complete", own, host), Why: "it lacks " + strings.Join(missing, ", "),
			Do: "start these nodes, and open the cluster's tcp port between the sites in both directions; they then join by themselves: hanode site status"}
	}
	return out, nil
}

// linkTime is how long a join waits for the other nodes of both sites.
const linkTime = 45 * time.Second

// SiteRemove ends the link with a site, or forgets one of its nodes.
func (b sites) SiteRemove(ctx context.Context, r api.SiteRequest, _ api.Progress) (*api.Outcome, error) {
	if err := b.rests(ctx, r.Order); err != nil {
		return nil, err
	}
	if err := b.knownSite(r.Site); err != nil {
		return nil, err
	}
	step, text := "end the link with "+r.Site, r.Site+" is not linked any more; the files that its nodes have stay there"
	if r.Name != "" {
		if !slices.ContainsFunc(b.cfg.Sites.GuestsFrom(r.Site), func(g state.Guest) bool { return g.Name == r.Name }) {
			return nil, api.Errorf(api.CodeNotFound, "%s has no node %s: hanode site status", r.Site, r.Name)
		}
		step, text = "forget "+r.Name+" of "+r.Site, fmt.Sprintf("%s is forgotten; if %s has a node of that name, it is linked anew", r.Name, r.Site)
	}
	if r.Plan {
		return &api.Outcome{Plan: b.based(&api.Plan{Order: "site remove " + r.Site, Steps: []api.Step{{N: 1, Of: 1, Text: step}}, Risk: api.Risk{Text: "nothing"}})}, nil
	}
	if err := b.cfg.Sites.Remove(ctx, r.Site, r.Name, r.Who, r.Reason); err != nil {
		return nil, siteRefusal("site remove "+r.Site, err)
	}
	return &api.Outcome{Text: text, OutageMs: unknownTime, ReadyMs: unknownTime, Next: []string{"hanode site status"}}, nil
}

// knownSite refuses the name of a site that is not linked with this one.
func (b sites) knownSite(name string) error {
	if len(b.cfg.Sites.GuestsFrom(name)) == 0 && b.cfg.Sites.Visit(name).Site == "" {
		return api.Errorf(api.CodeNotFound, "no site %s is linked with this one: hanode site status lists those that are", name)
	}
	return nil
}

// SiteStatus tells of guests here, of this node as a guest, and of the copies that both are for.
func (b sites) SiteStatus(ctx context.Context, q api.SiteQuery) (*api.SiteStatus, error) {
	out := &api.SiteStatus{At: api.At(time.Now()), Node: b.self}
	ask := map[string]bool{} // nodes that know more
	var guests []state.Guest
	if err := b.m.On(func(c *decide.Core) {
		st := c.State()
		guests = slices.Clone(st.Guests)
		if st.Compiled() == nil {
			return
		}
		for i := range st.Compiled().Services {
			s := &st.Compiled().Services[i]
			for _, g := range guests {
				r := s.RemoteOf(g.Name, g.Site)
				if r == nil {
					continue
				}
				active := ""
				if v := st.ServiceByName(s.Name); v != nil && v.Lock.Holder.Node != 0 {
					active = st.MemberName(v.Lock.Holder.Node)
				}
				ask[active] = true
				out.Copies = append(out.Copies, api.SiteCopy{Service: s.Name, From: member.SiteOf(st), Site: g.Site, Node: g.Name, State: "unknown", AgeMs: unknownTime, MaxLagMs: api.Ms(r.MaxLag)})
			}
		}
	}); err != nil {
		return nil, api.Errorf(api.CodeFailed, "%v", err)
	}
	for i := range out.Copies {
		b.sees(&out.Copies[i], guests)
	}
	for _, g := range guests {
		out.Links = append(out.Links, b.linkOf(&g))
	}
	if !q.Local {
		b.askSites(ctx, out, ask)
	}
	for _, v := range b.cfg.Sites.Visits() {
		out.Links = append(out.Links, visitLink(&v))
	}
	return out, nil
}

// silentAfter is how long a guest may say nothing and still count as connected.
const silentAfter = 15 * time.Second

func (b sites) linkOf(g *state.Guest) api.SiteLink {
	l := api.SiteLink{Site: g.Site, Cluster: b.dir.Identity.Cluster, Guest: g.Name, State: "silent", HeardMs: unknownTime, Version: g.Version}
	if at := b.cfg.Sites.Heard(g.ID); !at.IsZero() {
		l.HeardMs = api.Ms(time.Since(at))
	}
	switch {
	case l.HeardMs >= 0 && l.HeardMs.D() < silentAfter:
		l.State = "connected"
	case g.Inc == 0:
		l.State = "new"
	}
	return l
}

// askSites adds what other nodes know: each guest is connected to one of them, and the active of a service sees its copies.
func (b sites) askSites(ctx context.Context, out *api.SiteStatus, active map[string]bool) {
	if len(out.Links) == 0 {
		return
	}
	for _, m := range b.others() {
		c := b.forward(&m)
		asking, cancel := context.WithTimeout(ctx, askCopies)
		o, err := c.SiteStatus(asking, api.SiteQuery{Local: true})
		cancel()
		c.Close()
		if err != nil {
			continue
		}
		for i := range out.Links {
			l := &out.Links[i]
			for _, x := range o.Links {
				if !x.Here && x.Guest == l.Guest && x.HeardMs >= 0 && (l.HeardMs < 0 || x.HeardMs < l.HeardMs) {
					l.HeardMs, l.State = x.HeardMs, x.State
				}
			}
		}
		for i := range out.Copies {
			k := &out.Copies[i]
			for _, x := range o.Copies {
				if active[m.Name] && x.Service == k.Service && x.Node == k.Node && x.Site == k.Site && x.From == k.From && x.State != "unknown" {
					*k = x
				}
			}
		}
	}
}

func visitLink(v *site.Visit) api.SiteLink {
	l := api.SiteLink{Site: v.Site, Cluster: v.Cluster, Guest: v.Name, Here: true, State: "silent", HeardMs: unknownTime, Why: v.Why}
	if !v.Heard.IsZero() {
		l.HeardMs = api.Ms(time.Since(v.Heard))
	}
	switch {
	case v.Out:
		l.State = "removed"
	case len(v.Connected) > 0:
		l.State = "connected"
	}
	return l
}

// farCopy words a copy at another site, as the active sees it or as its own node does.
func farCopy(out *api.SiteCopy, r *cluster.Copy) {
	out.AgeMs, out.LagBytes, out.LagOps, out.Why = api.Ms(time.Duration(r.AgeMs)*time.Millisecond), r.LagBytes, r.LagOps, cmp.Or(out.Why, r.Why)
	switch {
	case r.Resync != nil || r.State == "resync":
		out.State = "resync"
	case !r.Connected:
		out.State = "away"
	case r.LagOps > 0:
		out.State = "behind"
	default:
		out.State = "follows"
	}
}

// sees adds what this node's volume server sees of a copy, if it is the active's.
func (b sites) sees(out *api.SiteCopy, guests []state.Guest) {
	s := b.cfg.Services.Service(out.Service)
	if s == nil || s.Copies() == nil || !s.IsActive() {
		return
	}
	st, _, why := s.Copies().Status()
	if why != "" || st.Role != "active" {
		return
	}
	out.State = "away" // unless it is seen
	for _, r := range st.Remotes {
		if slices.ContainsFunc(guests, func(g state.Guest) bool { return g.No == r.Member && g.Name == out.Node }) {
			farCopy(out, &r)
		}
	}
}
