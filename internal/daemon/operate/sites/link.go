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
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/internal/daemon/inventory"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/daemon/moves"
	"github.com/hanode/hanode/internal/daemon/site"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/tickets"
)

// mayLink refuses a link while a member would not understand it.
func (b *Handlers) mayLink(ctx context.Context, what string, o api.Order) error {
	if err := b.Commits.CheckBase(ctx, o); err != nil {
		return err
	}
	if level := b.Cluster.Snapshot().State().FeatureLevel; level < state.KnowsGuests {
		return api.Refusal(what+" refused", fmt.Sprintf("linking sites requires feature level %d, but the cluster is at level %d", state.KnowsGuests, level), "upgrade all members to this version, then run hanode upgrade finish")
	}
	return nil
}

// SiteInvite makes the token that links another site with this one.
func (b *Handlers) SiteInvite(ctx context.Context, r api.SiteRequest, _ api.Progress) (*api.Token, error) {
	if err := pki.CheckName(r.Site); err != nil {
		return nil, api.Errorf(api.CodeUsage, "%v", err)
	}
	if err := b.mayLink(ctx, "invitation", r.Order); err != nil {
		return nil, err
	}
	if r.Site == b.Sites.Own() || r.Site == "default" {
		return nil, api.Refusal("invitation refused", fmt.Sprintf("this site is named %s, and the other site needs a different name that is not \"default\"", b.Sites.Own()),
			"run hanode site status at the other site to see its name. To add a node to this cluster instead, use hanode token create")
	}
	ttl := cmp.Or(r.TTLMs.D(), 10*time.Minute)
	t, decision, err := b.Member.MakeToken(ctx, membership.Invitation{Role: cluster.RoleGuest, Site: r.Site, TTL: ttl, Who: r.Who, Reason: r.Reason})
	if err != nil {
		return nil, cmp.Or[error](b.Commits.NoQuorum(), api.Errorf(api.CodeFailed, "%v", err))
	}
	return &api.Token{Token: t.String(), Role: pki.RoleWord(t.Role), Expires: api.At(t.Expires), Decision: api.DecisionID(decision)}, nil
}

// SiteJoin links this cluster with the one that made the token.
func (b *Handlers) SiteJoin(ctx context.Context, r api.SiteRequest, _ api.Progress) (*api.Outcome, error) {
	if err := b.mayLink(ctx, "join", r.Order); err != nil {
		return nil, err
	}
	if err := b.proveQuorum(ctx); err != nil {
		return nil, err
	}
	host, err := b.Sites.Join(ctx, r.Token)
	if err != nil {
		return nil, b.refuseJoin(err)
	}
	own := b.Sites.Own()
	out := &api.Outcome{Text: fmt.Sprintf("%s and %s are linked", own, host), OutageMs: api.NotKnown, ReadyMs: api.NotKnown,
		Next: []string{fmt.Sprintf("hanode spec edit     at %s: add  remote %q {}  to a service", host, own), "hanode site status"}}
	wait, cancel := context.WithTimeout(ctx, linkTime)
	defer cancel()
	if missing := b.Sites.AwaitLinked(wait, host); len(missing) > 0 {
		return nil, &api.Error{Code: api.CodeTimeout, What: fmt.Sprintf("the link between %s and %s is incomplete", own, host), Why: "still waiting for " + strings.Join(missing, ", "),
			Do: "start these nodes, and open the cluster's TCP port between the sites in both directions. The nodes then connect automatically; see hanode site status"}
	}
	return out, nil
}

func (b *Handlers) refuseJoin(err error) error {
	var linked *site.LinkedError
	if !errors.As(err, &linked) {
		return moves.SiteRefusal("join", err)
	}
	purpose := "to link the sites again, first"
	if linked.OtherCluster {
		purpose = fmt.Sprintf("if that cluster no longer exists, run %s at the other site and create a new invitation there. Before you use it here,",
			api.OpSiteRemove.Command(api.SiteRequest{Site: b.Sites.Own()}))
	}
	return api.Refusal("join refused", linked.Error(), "see hanode site status").Offer(purpose, api.OpSiteRemove.Command(api.SiteRequest{Site: linked.Site}))
}

// refuseRetire offers a claim only if this site's ownership of the service is unconfirmed.
func (b *Handlers) refuseRetire(what, service string, err error) error {
	refusal := api.AsError(moves.SiteRefusal(what, err))
	for _, s := range b.sharedNow() {
		if s.Name == service && s.State == api.SiteUnconfirmed {
			refusal.Offer("to see what a claim needs,", api.OpSiteClaim.Command(api.SiteMoveRequest{Service: s.Unit()}).DryRun())
		}
	}
	return refusal
}

// linkTime is how long a join waits for the other nodes of both sites.
const linkTime = 45 * time.Second

// SiteRemove ends the link with a site, or forgets one of its nodes.
func (b *Handlers) SiteRemove(ctx context.Context, r api.SiteRequest, _ api.Progress) (*api.Outcome, error) {
	if err := b.Commits.CheckBase(ctx, r.Order); err != nil {
		return nil, err
	}
	if err := b.knownSite(r.Site); err != nil {
		return nil, err
	}
	what := "site remove " + r.Site
	step, text := "remove the link with "+r.Site, r.Site+" is no longer linked; the files on its nodes are left in place"
	left, ending, err := b.leftShared(ctx, what, &r)
	if err != nil {
		return nil, err
	}
	if r.Name != "" {
		if err := b.mayForget(what, r.Site, r.Name); err != nil {
			return nil, err
		}
		step, text = "unlink "+r.Name+" at "+r.Site, fmt.Sprintf("%s was unlinked; if %s has a node with that name, it is linked again automatically", r.Name, r.Site)
	}
	guard, reversible := b.assessRemoval(ctx, what, &r)
	if err := guard.Check(r.Order); err != nil {
		return nil, err
	}
	if r.Plan {
		plan := guard.Fill(&api.Plan{Order: what, Warnings: left, Steps: []api.Step{{N: 1, Of: 1, Text: step}}}, r.Order)
		plan.Risk = inventory.RiskOf(append(reversible, guard.Answers...)...)
		if len(ending) > 0 {
			danger := fmt.Sprintf("if %s comes back before it is wiped, a failover there causes split brain for %s", r.Site, strings.Join(ending, ", "))
			if plan.Risk.None() {
				plan.Risk = api.Risk{Verdict: api.RiskUnknown, Text: danger}
			} else {
				plan.Risk.Text += ". Also, " + danger
			}
			plan.Risk.Unknown = true
		}
		return &api.Outcome{Plan: b.Commits.Based(plan)}, nil
	}
	if err := b.proveQuorum(ctx); err != nil {
		return nil, err
	}
	r.Reason = strings.TrimPrefix(r.Reason+guard.Discarded(), "; ")
	for _, service := range ending {
		d := &state.Decision{Kind: "site", OrderedBy: r.Who, Reason: r.Reason, Outcome: "done",
			Sentence: fmt.Sprintf("%s has only one site again because %s declared %s permanently lost", service, r.Who, r.Site)}
		if err := b.Tickets.Retire(ctx, tickets.Order{Service: service, Who: r.Who, Reason: r.Reason, Decision: d}); err != nil {
			return nil, b.refuseRetire(what, service, err)
		}
	}
	if err := b.Sites.Remove(ctx, r.Site, r.Name, r.Who, r.Reason); err != nil {
		return nil, moves.SiteRefusal(what, err)
	}
	return &api.Outcome{Text: strings.Join(append([]string{text}, left...), ". "), OutageMs: api.NotKnown, ReadyMs: api.NotKnown, Next: []string{"hanode site status"}}, nil
}

// leftShared says what the end of a link means for each service that still has a ticket with that site.
// While the other site answers, it refuses: the services can be parted in good order then.
//
// A ticket outlasts the link, because a silent site may still have its service. ending are those whose
// tickets end on the person's word that the site is gone for good (T14).
func (b *Handlers) leftShared(ctx context.Context, what string, r *api.SiteRequest) (warnings, ending []string, _ error) {
	switch {
	case r.Name != "" && r.GoneForGood:
		return nil, nil, api.Errorf(api.CodeUsage, "--permanently applies to a whole site and cannot be combined with --remote")
	case r.Name != "":
		return nil, nil, nil
	}
	visit := b.Sites.Visit(r.Site)
	for _, service := range slices.Concat(visit.RolledBack, visit.Distrusts) {
		if !slices.Contains(r.Discard, service) {
			return nil, nil, api.Refusal(what+" refused", "the site that owns "+service+" was restored from a snapshot, and a new link would let it serve its outdated data",
				"first choose which data to keep, as hanode alarm list describes. To remove the link anyway, add --discard "+service)
		}
	}
	began := time.Now()
	all := b.survey(ctx)
	answer := all.NodesAt(r.Site)
	if r.GoneForGood && (len(answer) > 0 || b.heardSince(r.Site, began)) {
		return nil, nil, api.Refusal(what+" refused", r.Site+" is still reachable", "run the command without --permanently")
	}
	if len(answer) > 0 {
		b.Commits.AwaitParted(ctx, func(s snapshot.Shared) bool { return s.Peer == r.Site })
	}
	for _, s := range b.sharedNow() {
		stillThere := slices.ContainsFunc(answer, func(node string) bool { return all.ServiceOf(node, s.Name).Name != "" })
		switch hasBlock := s.Remote.Site != ""; {
		case s.Peer != r.Site:
		case stillThere && !hasBlock:
			return nil, nil, api.Refusal(what+" refused", r.Site+" has not removed "+s.Name+" yet", "it does so as soon as it has a quorum; check hanode status at "+r.Site)
		case s.State == api.SiteAway && !stillThere:
			warnings = append(warnings, fmt.Sprintf("%s remains owned by the other site. If %s has lost its data, run %s before you link the sites again", s.Name, r.Site,
				api.OpSiteFailover.Command(api.SiteMoveRequest{Service: s.Name})))
		case stillThere, r.GoneForGood && hasBlock:
			return nil, nil, api.Refusal(what+" refused", s.Name+" is still configured for both sites", "first remove its remote block at "+s.Holder+" with hanode spec edit")
		case r.GoneForGood:
			ending = append(ending, s.Name)
			warnings = append(warnings, fmt.Sprintf("%s will belong to this site only. Wipe the machines of %s before they are started again", s.Name, r.Site))
		default:
			warnings = append(warnings, fmt.Sprintf("%s has no remote replica, and needs %s after each start of this site until you link the sites again. "+
				"If %s never returns, remove the remote block and run %s", s.Name, api.OpSiteClaim.Command(api.SiteMoveRequest{Service: s.Unit()}),
				r.Site, api.OpSiteRemove.Command(api.SiteRequest{Site: r.Site, GoneForGood: true})))
		}
	}
	return warnings, ending, nil
}

// knownSite refuses the name of a site that has neither a link nor a ticket with this one.
func (b *Handlers) knownSite(name string) error {
	shares := slices.ContainsFunc(b.sharedNow(), func(s snapshot.Shared) bool { return s.Peer == name })
	if !shares && len(b.Sites.GuestsFrom(name)) == 0 && b.Sites.Visit(name).Site == "" {
		return api.Errorf(api.CodeNotFound, "site %s is not linked to this site; hanode site status lists the linked sites", name)
	}
	return nil
}

// proveQuorum commits an empty command. An operation calls it before it changes another site or uses up a token,
// because it could not complete its own half without a quorum.
func (b *Handlers) proveQuorum(ctx context.Context) error {
	_, err := b.Commits.Commit(ctx, &state.Command{Nop: &state.Nop{}})
	return err
}
