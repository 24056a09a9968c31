package sites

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
	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/internal/daemon/operate/desk"
	"github.com/hanode/hanode/internal/daemon/site"
	"github.com/hanode/hanode/internal/daemon/tickets"
)

// mayLink refuses a link while a member would not understand it.
func (b *Orders) mayLink(ctx context.Context, what string, o api.Order) error {
	if err := b.CheckBase(ctx, o); err != nil {
		return err
	}
	if level := member.Ask(b.Member, func(c *decide.Core) uint64 { return c.State().FeatureLevel }); level < state.KnowsGuests {
		return api.Refusal(what+" refused", fmt.Sprintf("a link between sites needs feature level %d, and the cluster has %d", state.KnowsGuests, level), "when all members run this version: hanode upgrade finish")
	}
	return nil
}

// SiteInvite makes the token that links another site with this one.
func (b *Orders) SiteInvite(ctx context.Context, r api.SiteRequest, _ api.Progress) (*api.Token, error) {
	if err := pki.CheckName(r.Site); err != nil {
		return nil, api.Errorf(api.CodeUsage, "%v", err)
	}
	if err := b.mayLink(ctx, "invitation", r.Order); err != nil {
		return nil, err
	}
	if r.Site == b.Cfg.Sites.Own() || r.Site == "default" {
		return nil, api.Refusal("invitation refused", fmt.Sprintf("this site is called %s, and the other one needs a name of its own", b.Cfg.Sites.Own()),
			"hanode site status, at the other site, shows its name; a node for this cluster needs: hanode token create")
	}
	ttl := cmp.Or(r.TTLMs.D(), 10*time.Minute)
	t, decision, err := b.Member.MakeToken(ctx, member.Invitation{Role: cluster.RoleGuest, Site: r.Site, TTL: ttl, Who: r.Who, Reason: r.Reason})
	if err != nil {
		return nil, api.Errorf(api.CodeFailed, "%v", err)
	}
	return &api.Token{Token: t.String(), Role: pki.RoleWord(t.Role), Expires: api.At(t.Expires), Decision: desk.DecisionID(decision)}, nil
}

// siteRefusal words what went wrong with an order about another site.
func siteRefusal(what string, err error) error {
	var r *site.Refused
	if errors.As(err, &r) {
		return api.Refusal(what+" refused", r.Why, r.Do)
	}
	return api.Refusal(what+" refused", err.Error(), "mend that, and order it again")
}

// SiteJoin links this cluster with the one that made the token.
func (b *Orders) SiteJoin(ctx context.Context, r api.SiteRequest, _ api.Progress) (*api.Outcome, error) {
	if err := b.mayLink(ctx, "join", r.Order); err != nil {
		return nil, err
	}
	host, err := b.Cfg.Sites.Join(ctx, r.Token)
	if err != nil {
		return nil, siteRefusal("join", err)
	}
	own := b.Cfg.Sites.Own()
	out := &api.Outcome{Text: fmt.Sprintf("%s and %s are linked", own, host), OutageMs: desk.UnknownTime, ReadyMs: desk.UnknownTime,
		Next: []string{fmt.Sprintf("hanode spec edit     at %s: add  remote %q {}  to a service", host, own), "hanode site status"}}
	wait, cancel := context.WithTimeout(ctx, linkTime)
	defer cancel()
	if missing := b.Cfg.Sites.AwaitLinked(wait, host); len(missing) > 0 {
		return nil, &api.Error{Code: api.CodeTimeout, What: fmt.Sprintf("the link of %s and %s is not complete", own, host), Why: "it lacks " + strings.Join(missing, ", "),
			Do: "start these nodes, and open the cluster's tcp port between the sites in both directions; they then join by themselves: hanode site status"}
	}
	return out, nil
}

// linkTime is how long a join waits for the other nodes of both sites.
const linkTime = 45 * time.Second

// SiteRemove ends the link with a site, or forgets one of its nodes.
func (b *Orders) SiteRemove(ctx context.Context, r api.SiteRequest, _ api.Progress) (*api.Outcome, error) {
	if err := b.CheckBase(ctx, r.Order); err != nil {
		return nil, err
	}
	if err := b.knownSite(r.Site); err != nil {
		return nil, err
	}
	what := "site remove " + r.Site
	step, text := "end the link with "+r.Site, r.Site+" is not linked any more; the files that its nodes have stay there"
	left, ending, err := b.leftShared(ctx, what, &r)
	if err != nil {
		return nil, err
	}
	if r.Name != "" {
		if err := b.mayForget(what, r.Site, r.Name); err != nil {
			return nil, err
		}
		step, text = "forget "+r.Name+" of "+r.Site, fmt.Sprintf("%s is forgotten; if %s has a node of that name, it is linked anew", r.Name, r.Site)
	}
	guard, reversible := b.assessRemoval(ctx, what, &r)
	if err := guard.Check(r.Order); err != nil {
		return nil, err
	}
	if r.Plan {
		plan := guard.Fill(&api.Plan{Order: what, Warnings: left, Steps: []api.Step{{N: 1, Of: 1, Text: step}}}, r.Order)
		plan.Risk = desk.RiskOf(append(reversible, guard.Answers...)...)
		if len(ending) > 0 {
			plan.Risk.Unknown = true
			plan.Risk.Text += fmt.Sprintf(". However, if %s runs again before it is emptied, a failover there causes split brain for %s", r.Site, strings.Join(ending, ", "))
		}
		return &api.Outcome{Plan: b.Based(plan)}, nil
	}
	r.Reason = strings.TrimPrefix(r.Reason+guard.Discarded(), "; ")
	for _, service := range ending {
		d := &state.Decision{Kind: "site", OrderedBy: r.Who, Reason: r.Reason, Outcome: "done",
			Sentence: fmt.Sprintf("%s has one site again because %s declared %s gone for good", service, r.Who, r.Site)}
		if err := b.Cfg.Tickets.Retire(ctx, tickets.Order{Service: service, Who: r.Who, Reason: r.Reason, Decision: d}); err != nil {
			return nil, siteRefusal(what, err)
		}
	}
	if err := b.Cfg.Sites.Remove(ctx, r.Site, r.Name, r.Who, r.Reason); err != nil {
		return nil, siteRefusal(what, err)
	}
	return &api.Outcome{Text: strings.Join(append([]string{text}, left...), ". "), OutageMs: desk.UnknownTime, ReadyMs: desk.UnknownTime, Next: []string{"hanode site status"}}, nil
}

// leftShared says what the end of a link means for each service that still has a ticket with that site.
// While the other site answers, it refuses: the services can be parted in good order then.
//
// A ticket outlasts the link, because a silent site may still have its service. ending are those whose
// tickets end on the person's word that the site is gone for good (T14).
func (b *Orders) leftShared(ctx context.Context, what string, r *api.SiteRequest) (warnings, ending []string, _ error) {
	switch {
	case r.Name != "" && r.GoneForGood:
		return nil, nil, api.Errorf(api.CodeUsage, "--gone-for-good is about a whole site: leave --guest out")
	case r.Name != "":
		return nil, nil, nil
	}
	began := time.Now()
	all := b.survey(ctx)
	answer := all.nodesAt(r.Site)
	if r.GoneForGood && (len(answer) > 0 || b.heardSince(r.Site, began)) {
		return nil, nil, api.Refusal(what+" refused", r.Site+" is not gone: it is heard", "leave --gone-for-good out")
	}
	if len(answer) > 0 {
		b.AwaitParted(ctx, func(s desk.Shared) bool { return s.Peer == r.Site })
	}
	for _, s := range b.SharedNow() {
		stillThere := slices.ContainsFunc(answer, func(node string) bool { return all.serviceOf(node, s.Name).Name != "" })
		switch hasBlock := s.Remote.Site != ""; {
		case s.Peer != r.Site:
		case stillThere && !hasBlock:
			return nil, nil, api.Refusal(what+" refused", r.Site+" has not dropped "+s.Name+" yet", "it does so as soon as it has a quorum: hanode status, at "+r.Site)
		case s.State == api.SiteAway && !stillThere:
			warnings = append(warnings, fmt.Sprintf("%s stays away. If %s has lost its data, take it over before you link again: hanode site failover %[1]s", s.Name, r.Site))
		case stillThere, r.GoneForGood && hasBlock:
			return nil, nil, api.Refusal(what+" refused", s.Name+" still has both sites", "take its remote block out first, at "+s.Holder+": hanode spec edit")
		case r.GoneForGood:
			ending = append(ending, s.Name)
			warnings = append(warnings, fmt.Sprintf("%s is this site's alone from then on. Empty the machines of %s before they run again", s.Name, r.Site))
		default:
			warnings = append(warnings, fmt.Sprintf("%s has no copy elsewhere, and needs hanode site claim after each start of this site, until you link again. "+
				"If %s never returns, take the remote block out, then: hanode site remove %[2]s --gone-for-good", s.Name, r.Site))
		}
	}
	return warnings, ending, nil
}

// knownSite refuses the name of a site that has neither a link nor a ticket with this one.
func (b *Orders) knownSite(name string) error {
	shares := slices.ContainsFunc(b.SharedNow(), func(s desk.Shared) bool { return s.Peer == name })
	if !shares && len(b.Cfg.Sites.GuestsFrom(name)) == 0 && b.Cfg.Sites.Visit(name).Site == "" {
		return api.Errorf(api.CodeNotFound, "no site %s is linked with this one: hanode site status lists those that are", name)
	}
	return nil
}
