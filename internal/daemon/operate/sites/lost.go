package sites

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/moves"
	"github.com/hanode/hanode/internal/daemon/peers"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/survey"
	"github.com/hanode/hanode/internal/daemon/tickets"
)

// arbiterParty is how a person names the arbiter among the parties that are off.
const arbiterParty = "arbiter"

// SiteFailover takes services from a site that a person has declared off.
func (b *Handlers) SiteFailover(ctx context.Context, r api.SiteMoveRequest, p api.Progress) (*api.Outcome, error) {
	return b.declared(ctx, "failover", r, p, (*declaration).failover)
}

// SiteClaim lets this site serve what it held before it was off, on a person's word.
func (b *Handlers) SiteClaim(ctx context.Context, r api.SiteMoveRequest, p api.Progress) (*api.Outcome, error) {
	return b.declared(ctx, "claim", r, p, (*declaration).claim)
}

// declaration is an order on one service that rests on a person's word that other parties are off.
type declaration struct {
	*Handlers
	what  string
	r     *api.SiteMoveRequest
	s     *snapshot.Shared
	unit  survey.Unit
	p     api.Progress
	all   survey.Views
	began time.Time // before the survey: an age that counts from here is never too small

	hears func() string // Handlers.heardBy for the other site
}

func (b *Handlers) declared(ctx context.Context, verb string, r api.SiteMoveRequest, p api.Progress, do func(*declaration, context.Context) (*api.Outcome, error)) (*api.Outcome, error) {
	list, err := b.sharedFor(ctx, &r)
	if err != nil {
		return nil, err
	}
	if own := b.Sites.Own(); r.To != "" && r.To != own {
		refusal := api.Refusal("site "+verb+" refused", fmt.Sprintf("this node is at %s, but the command must run at the site that takes over", own),
			"run it on a node at "+r.To)
		if r.All {
			return nil, refusal
		}
		return nil, refusal.Offer("to move it without data loss,", api.OpSiteSwitchover.Command(api.SiteMoveRequest{Service: list[0].Unit(), To: r.To}))
	}
	for _, name := range r.VerifiedOff {
		if name != arbiterParty && !slices.ContainsFunc(list, func(s snapshot.Shared) bool { return s.Peer == name }) {
			return nil, api.Errorf(api.CodeNotFound, "--i-have-verified-off specifies %s, but the other site of %s is %s", name, list[0].Name, list[0].Peer)
		}
	}
	if r.ConcededTerm != "" && (r.All || verb != "claim") {
		return nil, api.Errorf(api.CodeUsage, "--conceded-term can only be used with site claim for a single service")
	}
	shared := b.sharedNow()
	for _, s := range survey.UnitOf(shared, &list[0]) {
		by := b.Tickets.Standing(s.Name).Claimant
		if r.ConcededTerm != "" && s.State != api.SiteHere && !s.Ticket.MayUse(conceded(s, r.ConcededTerm, by.Run), by) {
			return nil, moves.SiteRefusal("site claim of "+survey.Subject(s), tickets.RefuseCode(s.Name, s.Peer, by.Run))
		}
	}
	began := time.Now()
	all := b.survey(ctx)
	if !r.All {
		all.PlaceAlone(survey.UnitOf(shared, &list[0]).In(api.SiteAway))
	}
	// Services that do not fit go last, so that they cannot take the place of a protected one.
	var fitting sync.WaitGroup
	fits := func(s *snapshot.Shared) bool { return all.WhyUnplaced(survey.UnitOf(shared, s).In(api.SiteAway)) == "" }
	// Services that are taken together share one check that their site is off, because it surveys all services.
	type batch struct {
		site string
		fits bool
	}
	hears := map[batch]func() string{}
	for i := range list {
		k := batch{list[i].Peer, fits(&list[i])}
		if k.fits {
			fitting.Add(1)
		}
		hears[k] = sync.OnceValue(func() string { return b.heardBy(ctx, k.site, began) })
	}
	return eachShared(list, p, func(s *snapshot.Shared, p api.Progress) (*api.Outcome, error) {
		k := batch{s.Peer, fits(s)}
		if k.fits {
			defer fitting.Done()
		} else {
			fitting.Wait()
		}
		return do(&declaration{Handlers: b, what: "site " + verb + " of " + survey.Subject(s), r: &r, s: s, unit: survey.UnitOf(shared, s), p: p, all: all, began: began,
			hears: hears[k]}, ctx)
	})
}

// conceded finds the concession for a service among codes, which has one for each member of a group.
func conceded(s *snapshot.Shared, codes string, run ticket.RunID) ticket.Concession {
	for code := range strings.SplitSeq(codes, ",") {
		if c, ok := ticket.ParseConcession(s.Name, code, run); ok {
			return c
		}
	}
	return ticket.Concession{}
}

// silentParties are those whose word the person has to replace.
func (d *declaration) silentParties() (parties []string) {
	if len(d.all.NodesAt(d.s.Peer)) > 0 {
		return nil
	}
	if d.r.ConcededTerm == "" {
		parties = append(parties, d.s.Peer)
	}
	if heard := d.Tickets.Standing(d.s.Name).ArbiterHeard; d.s.Arbitrated && (heard < 0 || heard > peers.SilentAfter) {
		parties = append(parties, arbiterParty)
	}
	return parties
}

// basis is what the person has declared. It refuses an order that does not name every silent party.
func (d *declaration) basis(plan *api.Plan) (tickets.Basis, error) {
	for _, party := range plan.VerifiedOff {
		if !slices.Contains(d.r.VerifiedOff, party) {
			return tickets.Basis{}, api.Refusal(d.what+" refused", fmt.Sprintf("you have not confirmed that %s is powered off. If only the WAN link is down, this would cause split brain", party),
				"make sure that it is powered off, then add --i-have-verified-off="+strings.Join(plan.VerifiedOff, ","))
		}
	}
	off := slices.Contains(plan.VerifiedOff, d.s.Peer)
	if off {
		if node := d.hears(); node != "" {
			return tickets.Basis{}, api.Refusal(d.what+" refused", fmt.Sprintf("%s is not powered off: %s received a message from it after this command started", d.s.Peer, node),
				"check it with hanode site status on "+node+", or power off its nodes and run the command again")
		}
	}
	declares := off || d.r.ConcededTerm != ""
	return tickets.Basis{SiteOff: off, ArbiterOff: declares && slices.Contains(d.r.VerifiedOff, arbiterParty)}, nil
}

// lastHeard says when this site last heard the other one.
func (d *declaration) lastHeard() (at time.Time, text string) {
	at = d.Sites.Visit(d.s.Peer).Heard
	text = fmt.Sprintf("%s has had no contact with %s since the daemon started", d.Self, d.s.Peer)
	if !at.IsZero() {
		text = fmt.Sprintf("%s last had contact with %s %s ago", d.Self, d.s.Peer, human.Duration(time.Since(at)))
	}
	if silent := d.Tickets.Standing(d.s.Name).HolderSilent; d.s.Arbitrated && d.s.State == api.SiteAway && silent >= 0 {
		text += fmt.Sprintf("; the arbiter last had contact with it %s ago", human.Duration(silent))
	}
	return at, text
}

func (d *declaration) failover(ctx context.Context) (*api.Outcome, error) {
	away := d.unit.In(api.SiteAway)
	switch s := d.s; {
	case len(away) > 0:
		d.s = away[0]
	case len(d.unit.In(api.SiteUnconfirmed)) > 0:
		return nil, api.Refusal(d.what+" refused", "this site was the last owner and is waiting for confirmation from "+s.Peer, "the sites resolve this automatically when both are reachable and have a quorum").
			Offer("if "+s.Peer+" is lost,", api.OpSiteClaim.Command(api.SiteMoveRequest{Service: s.Unit()}).DryRun())
	default:
		return alreadyAt(s, d.r.Plan), nil
	}
	s := d.s
	heirs, risks, err := d.chooseHeirs(away)
	if err != nil {
		return nil, err
	}
	heard, heardText := d.lastHeard()
	plan := &api.Plan{Order: fmt.Sprintf("%s, %s to %s", d.what, s.Peer, s.Other), OutageMs: api.NotKnown, Risk: away.Loss(risks), VerifiedOff: d.silentParties(),
		Warnings: []string{heardText},
		Steps:    numbered(append([]api.Step{{Text: "take over " + survey.Subject(s) + " from " + s.Peer, Who: []string{heirs[0].Node}}}, startSteps(away, heirs, "from the newest replica at this site that can take over")...))}
	warnings := slices.Concat(d.placementWarnings(away, heirs), d.newerReplicas(away, heirs), d.leftBehind())
	plan.Warnings = slices.Concat(warnings, plan.Warnings)
	if len(away.Where(survey.HasVolumes)) > 0 {
		plan.Warnings = append(plan.Warnings, "writes that only "+s.Peer+" has are saved there as divergent writes when it returns")
	} else if d.r.All && !plan.Risk.None() { // the joint plan states only the longest loss
		plan.Warnings = append(plan.Warnings, "potential data loss: "+plan.Risk.Text)
	}
	if d.r.Plan {
		return &api.Outcome{Service: s.Name, Plan: d.Commits.Based(plan)}, nil
	}
	basis, err := d.basis(plan)
	if err != nil {
		return nil, err
	}
	commit.TellStep(d.p, "potential data loss for %s: %s", survey.Subject(s), plan.Risk.Text)
	for _, warning := range warnings {
		commit.TellStep(d.p, "%s", warning)
	}
	var parts []tickets.Part
	for _, m := range d.unit {
		i := slices.Index(away, m)
		if i < 0 {
			if basis.SiteOff || d.r.ConcededTerm != "" { // a declaration covers the whole group (A2)
				parts = append(parts, d.part(m, "site-claim", m.Holder, m.Holder, plan, basis))
			}
			continue
		}
		p := d.part(m, "site-failover", m.Peer, m.Other, plan, basis)
		p.Node, p.Decision.Lost = heirs[i].Node, risks[i].Text // the ticket keeper adds the memory regions
		p.Decision.Values = survey.PossibleLossValue(risks[i])
		if survey.HasVolumes(m) {
			p.Decision.Seen = []state.Seen{seenCopies(d.all.Spares(m))}
		}
		if !heard.IsZero() && basis.SiteOff {
			p.Decision.Steps = []state.Step{{Kind: state.StepLastSeen, What: "last heartbeat from " + s.Peer + " received", Who: d.Self}, {Us: time.Since(heard).Microseconds(), Kind: state.StepOther, What: s.Peer + " declared powered off", Who: d.r.Who}}
		}
		parts = append(parts, p)
	}
	out, err := d.commit(ctx, d.Tickets.TakeAll, parts)
	if err != nil {
		return nil, err
	}
	for i, m := range away {
		risks[i] = d.all.LossOf(m, heirs[i], d.began, time.Now(), d.clockOf(s.Peer))
	}
	lost := away.Loss(risks)
	out.Lost, out.Text = &lost, out.Text+". Potential data loss: "+lost.Text
	return out, nil
}

// chooseHeirs returns the replica that each service starts from, and what its volumes may lose.
func (d *declaration) chooseHeirs(away survey.Unit) (heirs []*api.SiteCopy, risks []api.Risk, _ error) {
	for _, s := range away {
		for _, node := range d.all.NodesAt(s.Peer) {
			if d.all.ServiceOf(node, s.Name).State != api.SiteAway {
				return nil, nil, d.ownerAnswers(s, node)
			}
		}
	}
	heirs, whyNot := d.all.Takers(away, always)
	if heirs == nil {
		return nil, nil, api.Refusal(d.what+" refused", "no node at this site can take over: "+whyNot, "fix the cause and run the command again; see hanode site status")
	}
	for i, s := range away {
		heir := heirs[i]
		risk := d.all.LossOf(s, heir, d.began, time.Now(), d.clockOf(s.Peer))
		if better := survey.Newest(d.all.UsableAt(s.Peer, s.Name)); !risk.None() && !d.r.AcceptLoss && better != nil && survey.PositionOf(better).Compare(survey.PositionOf(heir)) > 0 {
			return nil, nil, api.Refusal(d.what+" refused", fmt.Sprintf("the replica on %s at %s has writes that are missing on %s", better.Node, s.Peer, heir.Node),
				fmt.Sprintf("run this command on %s, or add --accept-loss", better.Node))
		}
		risks = append(risks, risk)
	}
	return heirs, risks, nil
}

// ownerAnswers refuses to take a service from a site whose node is reachable.
func (d *declaration) ownerAnswers(s *snapshot.Shared, node string) error {
	what, why := d.what+" refused", fmt.Sprintf("%s is not powered off: %s is reachable", s.Peer, node)
	outlook := outlookOf(d.all, s, 0)
	if r := remedyFor(d.all, s, &outlook, d.peerFactsOf(s)); r != nil && (s.Group == "" || r.CanLoseData) {
		return r.Refusal(what, why)
	}
	if _, found := d.all.HolderView(s); d.all.LacksQuorum(s.Peer) || !found && d.all.ServiceOf(node, s.Name).Name == "" {
		return api.Refusal(what, why, "restore the quorum at "+s.Peer+", or stop hanode on every node there and run this command again")
	}
	return api.Refusal(what, why, "").Offer("to move it without data loss,", api.OpSiteSwitchover.Command(api.SiteMoveRequest{Service: s.Unit()}))
}

// placementWarnings names a service that will not start. The failover is not refused, because the rest of its group may run.
func (d *declaration) placementWarnings(away survey.Unit, heirs []*api.SiteCopy) []string {
	why := cmp.Or(d.all.WhyNotOn(away, heirs), d.all.WhyUnplaced(away))
	if why == "" {
		return nil
	}
	return []string{why + ". To fix this, " + survey.PlacementRemedy(d.s.Other)}
}

// leftBehind names the new members that do not fail over with their group (A6).
func (d *declaration) leftBehind() (warnings []string) {
	spec := d.Cluster.Snapshot().State().Compiled()
	for _, name := range spec.Joining() {
		if spec.Service(name).Joins == d.s.Group {
			warnings = append(warnings, fmt.Sprintf("%s is not taken over with group %s, because it is new and not ready at this site. The other services start without it", name, d.s.Group))
		}
	}
	return warnings
}

// newerReplicas warns about the replicas at this site that are ahead of the chosen ones.
func (d *declaration) newerReplicas(away survey.Unit, heirs []*api.SiteCopy) (warnings []string) {
	for i, s := range away {
		for _, k := range d.all.Spares(s) {
			if survey.PositionOf(&k).Compare(survey.PositionOf(heirs[i])) > 0 {
				warnings = append(warnings, fmt.Sprintf("the replica of %s on %s is newer than the one on %s, but cannot take over: %s",
					s.Name, k.Node, heirs[i].Node, cmp.Or(k.Unable, "the placement rules exclude that node")))
			}
		}
	}
	return warnings
}

// commit changes the tickets, and waits until the services run.
func (d *declaration) commit(ctx context.Context, change func(context.Context, []tickets.Part) (uint64, error), parts []tickets.Part) (*api.Outcome, error) {
	if _, err := change(ctx, parts); errors.Is(err, tickets.ErrUnconfirmed) {
		return nil, &api.Error{Code: api.CodeTimeout, What: "the result of the " + d.what + " is unknown", Why: err.Error(), Do: "run the command again"}
	} else if err != nil {
		return nil, moves.SiteRefusal(d.what, err)
	}
	return d.mover.AwaitTaken(ctx, d.s, parts, d.began, d.p)
}

// seenCopies is the row of a decision that shows why one copy was chosen.
func seenCopies(copies []api.SiteCopy) state.Seen {
	row := state.Seen{What: "last operation on its replica", Answers: map[string]string{}}
	for _, k := range copies {
		row.Answers[k.Node] = cmp.Or(k.Unable, fmt.Sprint(k.Position.Sequence))
	}
	return row
}

// part is one service's share of the declaration.
func (d *declaration) part(s *snapshot.Shared, kind, from, to string, plan *api.Plan, basis tickets.Basis) tickets.Part {
	why := d.r.Who + " requested it while neither site owned the service"
	if d.r.ConcededTerm != "" {
		why = fmt.Sprintf("%s reported that %s had conceded term %s", d.r.Who, d.s.Peer, d.r.ConcededTerm)
	} else if len(plan.VerifiedOff) > 0 {
		why = fmt.Sprintf("%s declared %s powered off", d.r.Who, strings.Join(plan.VerifiedOff, " and the "))
	}
	basis.Conceded = conceded(s, d.r.ConcededTerm, d.Tickets.Standing(s.Name).Claimant.Run)
	return tickets.Part{Basis: basis, Order: tickets.Order{Service: s.Name, Who: d.r.Who, Reason: d.r.Reason, Decision: &state.Decision{Kind: kind, Service: s.Name, From: from, To: to,
		OrderedBy: d.r.Who, Reason: d.r.Reason, Outcome: "done", Lost: plan.Risk.Text, Sentence: fmt.Sprintf("%s took over %s because %s", to, s.Name, why)}}}
}

func (d *declaration) claim(ctx context.Context) (*api.Outcome, error) {
	d.s = cmp.Or(append(slices.Concat(d.unit.In(api.SiteAway), d.unit.In(api.SiteUnconfirmed)), d.s)...)
	s := d.s
	getCode := fmt.Sprintf("only the WAN link is down, run hanode site status --claimant=%s at %s. If it shows a site claim command, run that on %s",
		d.Tickets.Standing(s.Name).Claimant.Run, s.Peer, d.Self)
	switch answer := d.all.NodesAt(s.Peer); {
	case s.State == api.SiteAway && d.r.ConcededTerm != "" && len(answer) == 0: // the release has not arrived
		return d.failover(ctx)
	case s.State == api.SiteAway && !d.r.All:
		return nil, api.Refusal(d.what+" refused", s.Peer+" owns the service", "if "+getCode).
			Offer("if "+s.Peer+" is lost,", api.OpSiteFailover.Command(api.SiteMoveRequest{Service: s.Name}).DryRun())
	case s.State != api.SiteUnconfirmed:
		return alreadyAt(s, d.r.Plan), nil
	case len(answer) > 0:
		return nil, api.Refusal(d.what+" refused", fmt.Sprintf("%s is not powered off: %s is reachable", s.Peer, answer[0]), "the sites resolve this automatically as soon as both have a quorum; see hanode site status")
	}
	_, heardText := d.lastHeard()
	plan := &api.Plan{Order: d.what + " for " + s.Holder, OutageMs: api.NotKnown, VerifiedOff: d.silentParties(), Warnings: []string{heardText},
		Risk:  api.Risk{Unknown: true, Text: fmt.Sprintf("no data is lost unless %s has run %s in the meantime. In that case, one site's writes are saved as divergent writes when the sites reconnect", s.Peer, survey.Subject(s))},
		Steps: numbered([]api.Step{{Text: "start " + survey.Subject(s) + " without confirmation from " + s.Peer, Who: []string{d.Self}}})}
	if d.r.ConcededTerm != "" {
		plan.Risk.Text = fmt.Sprintf("any writes that only %s has. The code shows that it had not taken over %s, but the replicas cannot be compared until the sites reconnect", s.Peer, survey.Subject(s))
	} else {
		plan.Warnings = append(plan.Warnings, "if "+getCode)
	}
	for _, m := range d.unit {
		if why := whyClaimIsNotEnough(m.SiteService); why != "" {
			plan.Warnings = append(plan.Warnings, why)
		}
	}
	if d.r.Plan {
		return &api.Outcome{Service: s.Name, Plan: d.Commits.Based(plan)}, nil
	}
	basis, err := d.basis(plan)
	if err != nil {
		return nil, err
	}
	var parts []tickets.Part
	for _, m := range d.unit {
		parts = append(parts, d.part(m, "site-claim", s.Holder, s.Holder, plan, basis))
	}
	return d.commit(ctx, d.Tickets.ClaimAll, parts)
}

// Candidates are the nodes here that would take services from a lost site, with the replication lag of each.
func (b *Handlers) Candidates(ctx context.Context, services []string) (all []tickets.Candidate, whyNot string) {
	var u survey.Unit
	shared := b.sharedNow()
	for _, name := range services {
		s := snapshot.SharedNamed(shared, name)
		if s == nil || s.State != api.SiteAway {
			return nil, "no other site owns the service"
		}
		u = append(u, s)
	}
	asked := time.Now()
	here := b.surveyHere(ctx)
	if why := here.WhyUnplaced(u); why != "" {
		return nil, why
	}
	heirs, whyNot := here.Takers(u, always)
	for _, heir := range heirs {
		var loss api.Risk // only its age is used
		if !heir.NoVolumes {
			loss = survey.PossibleLoss(heir, asked, time.Now(), b.clockOf(u[0].Peer))
		}
		if loss.AgeMs < 0 {
			return nil, loss.Text
		}
		all = append(all, tickets.Candidate{Node: heir.Node, Age: loss.AgeMs.D()})
	}
	return all, whyNot
}

// CanTakeOver reports whether a node of this site could start a service if its site were lost now.
func (b *Handlers) CanTakeOver(ctx context.Context, service string) bool {
	_, whyNot := b.Candidates(ctx, []string{service})
	return whyNot == ""
}
