package sites

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/operate/desk"
	"github.com/hanode/hanode/internal/daemon/tickets"
)

// arbiterParty is how a person names the arbiter among the parties that are off.
const arbiterParty = "arbiter"

// SiteFailover takes services from a site that a person has declared off.
func (b *Orders) SiteFailover(ctx context.Context, r api.SiteMoveRequest, p api.Progress) (*api.Outcome, error) {
	return b.declared(ctx, "failover", r, p, (*declaration).failover)
}

// SiteClaim lets this site serve what it held before it was off, on a person's word.
func (b *Orders) SiteClaim(ctx context.Context, r api.SiteMoveRequest, p api.Progress) (*api.Outcome, error) {
	return b.declared(ctx, "claim", r, p, (*declaration).claim)
}

// declaration is an order on one service that rests on a person's word that other parties are off.
type declaration struct {
	*Orders
	what  string
	r     *api.SiteMoveRequest
	s     *desk.Shared
	p     api.Progress
	all   survey
	began time.Time // before the survey: an age that counts from here is never too small

	conceded ticket.Concession
}

func (b *Orders) declared(ctx context.Context, verb string, r api.SiteMoveRequest, p api.Progress, do func(*declaration, context.Context) (*api.Outcome, error)) (*api.Outcome, error) {
	list, err := b.sharedFor(ctx, &r)
	if err != nil {
		return nil, err
	}
	if own := b.Cfg.Sites.Own(); r.To != "" && r.To != own {
		return nil, api.Refusal("site "+verb+" refused", fmt.Sprintf("this is %s, and the site that is to serve takes this order", own),
			fmt.Sprintf("give it on a node at %s; while both sites run, hanode site switchover loses nothing", r.To))
	}
	for _, name := range r.VerifiedOff {
		if name != arbiterParty && !slices.ContainsFunc(list, func(s desk.Shared) bool { return s.Peer == name }) {
			return nil, api.Errorf(api.CodeNotFound, "--i-have-verified-off names %s, and the other site of %s is %s", name, list[0].Name, list[0].Peer)
		}
	}
	if r.ConcededTerm != "" && (r.All || verb != "claim") {
		return nil, api.Errorf(api.CodeUsage, "--conceded-term applies to site claim of one service")
	}
	conceded, ok := ticket.ParseConcession(r.Service, r.ConcededTerm)
	if r.ConcededTerm != "" && !ok {
		return nil, api.Refusal("site claim of "+r.Service+" refused", fmt.Sprintf("--conceded-term=%s is mistyped, or belongs to another service", r.ConcededTerm),
			fmt.Sprintf("run hanode site status at %s, and copy the command that it shows for %s", list[0].Peer, r.Service))
	}
	began := time.Now()
	all := b.survey(ctx)
	return eachShared(list, p, func(s *desk.Shared, p api.Progress) (*api.Outcome, error) {
		return do(&declaration{Orders: b, what: "site " + verb + " of " + s.Name, r: &r, s: s, p: p, all: all, began: began, conceded: conceded}, ctx)
	})
}

// silentParties are those whose word the person has to replace.
func (d *declaration) silentParties() (parties []string) {
	if len(d.all.nodesAt(d.s.Peer)) > 0 {
		return nil
	}
	if d.r.ConcededTerm == "" {
		parties = append(parties, d.s.Peer)
	}
	if heard := d.Cfg.Tickets.Standing(d.s.Name).ArbiterHeard; d.s.Arbitrated && (heard < 0 || heard > desk.SilentAfter) {
		parties = append(parties, arbiterParty)
	}
	return parties
}

// basis is what the person has declared. It refuses an order that does not name every silent party.
func (d *declaration) basis(ctx context.Context, plan *api.Plan) (tickets.Basis, error) {
	for _, party := range plan.VerifiedOff {
		if !slices.Contains(d.r.VerifiedOff, party) {
			return tickets.Basis{}, api.Refusal(d.what+" refused", fmt.Sprintf("nobody has said that %s is off; if only the line is down, both sites would serve", party),
				"make sure that it is off, then add --i-have-verified-off="+strings.Join(plan.VerifiedOff, ","))
		}
	}
	off := slices.Contains(plan.VerifiedOff, d.s.Peer)
	if off {
		if node := d.heardBy(ctx, d.s.Peer, d.began); node != "" {
			return tickets.Basis{}, api.Refusal(d.what+" refused", fmt.Sprintf("%s is not off: %s heard it after this command was given", d.s.Peer, node),
				fmt.Sprintf("switch its nodes off and run the command again, or run hanode site switchover %s on a node that reaches it", d.s.Name))
		}
	}
	declares := off || d.r.ConcededTerm != ""
	return tickets.Basis{SiteOff: off, ArbiterOff: declares && slices.Contains(d.r.VerifiedOff, arbiterParty), Conceded: d.conceded}, nil
}

// lastHeard says when this site last heard the other one.
func (d *declaration) lastHeard() (at time.Time, text string) {
	at = d.Cfg.Sites.Visit(d.s.Peer).Heard
	text = fmt.Sprintf("%s has not heard %s since its own start", d.Self, d.s.Peer)
	if !at.IsZero() {
		text = fmt.Sprintf("%s last heard %s %v ago", d.Self, d.s.Peer, time.Since(at).Round(100*time.Millisecond))
	}
	if silent := d.Cfg.Tickets.Standing(d.s.Name).HolderSilent; d.s.Arbitrated && d.s.State == api.SiteAway && silent >= 0 {
		text += fmt.Sprintf("; the arbiter last heard it %v ago", silent.Round(100*time.Millisecond))
	}
	return at, text
}

func (d *declaration) failover(ctx context.Context) (*api.Outcome, error) {
	s := d.s
	switch {
	case s.State == api.SiteUnconfirmed:
		return nil, api.Refusal(d.what+" refused", "this site held it last, and waits for a word from "+s.Peer, "hanode site claim "+s.Name+" --plan")
	case s.State != api.SiteAway:
		return alreadyAt(s, d.r.Plan), nil
	}
	for _, node := range d.all.nodesAt(s.Peer) {
		if d.all.serviceOf(node, s.Name).State != api.SiteAway {
			return nil, api.Refusal(d.what+" refused", fmt.Sprintf("%s is not off: %s answers", s.Peer, node),
				fmt.Sprintf("hanode site switchover %s loses nothing. If %s cannot serve, add --accept-loss to that command. If it has no quorum, stop hanode on every node there, and run this command again", s.Name, s.Peer))
		}
	}
	heir, whyNot := d.all.taker(s, true)
	if heir == nil {
		return nil, api.Refusal(d.what+" refused", "no node here can take it: "+whyNot, "mend that, and give the order again: hanode site status")
	}
	risk := d.all.lossOf(s, heir, d.began, d.clockOf(s.Peer))
	if better := newest(d.all.usableAt(s.Peer, s.Name)); !risk.None() && !d.r.AcceptLoss && better != nil && positionOf(better).Compare(positionOf(heir)) > 0 {
		return nil, api.Refusal(d.what+" refused", fmt.Sprintf("the replica on %s at %s has writes that %s lacks", better.Node, s.Peer, heir.Node),
			fmt.Sprintf("run this command on %s, or add --accept-loss", better.Node))
	}
	heard, heardText := d.lastHeard()
	there := []string{heir.Node}
	plan := &api.Plan{Order: fmt.Sprintf("%s, %s to %s", d.what, s.Peer, s.Other), OutageMs: desk.UnknownTime, Risk: withRegions(risk, s.Spec), VerifiedOff: d.silentParties(),
		Warnings: []string{heardText, "what only " + s.Peer + " has is set aside there when it returns"},
		Steps:    numbered([]api.Step{{Text: "take " + s.Name + " from " + s.Peer, Who: there}, {Text: "start " + s.Name + " from the newest copy here", Who: there}})}
	if d.r.Plan {
		return &api.Outcome{Service: s.Name, Plan: d.Based(plan)}, nil
	}
	basis, err := d.basis(ctx, plan)
	if err != nil {
		return nil, err
	}
	desk.TellStep(d.p, "possible loss of %s: %s", s.Name, plan.Risk.Text)
	o := d.ticketOrder("site-failover", s.Peer, s.Other, plan)
	o.Decision.Lost = risk.Text // the ticket keeper adds the memory regions
	o.Decision.Values = possibleLossValue(risk)
	o.Decision.Seen = []state.Seen{seenCopies(d.all.spares(s))}
	if !heard.IsZero() && basis.SiteOff {
		o.Decision.Steps = []state.Step{{Kind: state.StepLastSeen, What: "last beat of " + s.Peer + " heard", Who: d.Self}, {Us: time.Since(heard).Microseconds(), Kind: state.StepOther, What: s.Peer + " declared off", Who: d.r.Who}}
	}
	if _, err := d.Cfg.Tickets.Take(ctx, o, heir.Node, basis); err != nil {
		return nil, siteRefusal(d.what, err)
	}
	out, err := d.arrived(ctx, o.Decision, d.began, d.p)
	if err != nil {
		return nil, err
	}
	lost := withRegions(d.all.lossOf(s, heir, d.began, d.clockOf(s.Peer)), s.Spec)
	out.Lost, out.Text = &lost, out.Text+". Potential data loss: "+lost.Text
	return out, nil
}

// seenCopies is the row of a decision that shows why one copy was chosen.
func seenCopies(copies []api.SiteCopy) state.Seen {
	row := state.Seen{What: "last operation of its copy", Answers: map[string]string{}}
	for _, k := range copies {
		row.Answers[k.Node] = cmp.Or(k.Unable, fmt.Sprint(k.Position.Sequence))
	}
	return row
}

func (d *declaration) ticketOrder(kind, from, to string, plan *api.Plan) tickets.Order {
	why := d.r.Who + " ordered it while neither site held it"
	if d.r.ConcededTerm != "" {
		why = fmt.Sprintf("%s reported that %s had conceded term %s", d.r.Who, d.s.Peer, d.r.ConcededTerm)
	} else if len(plan.VerifiedOff) > 0 {
		why = fmt.Sprintf("%s declared %s off", d.r.Who, strings.Join(plan.VerifiedOff, " and the "))
	}
	return tickets.Order{Service: d.s.Name, Who: d.r.Who, Reason: d.r.Reason, Decision: &state.Decision{Kind: kind, Service: d.s.Name, From: from, To: to,
		OrderedBy: d.r.Who, Reason: d.r.Reason, Outcome: "done", Lost: plan.Risk.Text, Sentence: fmt.Sprintf("%s serves %s because %s", to, d.s.Name, why)}}
}

func (d *declaration) claim(ctx context.Context) (*api.Outcome, error) {
	s := d.s
	switch answer := d.all.nodesAt(s.Peer); {
	case s.State == api.SiteAway && d.r.ConcededTerm != "" && len(answer) == 0: // the release has not arrived
		return d.failover(ctx)
	case s.State == api.SiteAway && !d.r.All:
		return nil, api.Refusal(d.what+" refused", s.Peer+" holds it", "if "+s.Peer+" is lost: hanode site failover "+s.Name+" --plan")
	case s.State != api.SiteUnconfirmed:
		return alreadyAt(s, d.r.Plan), nil
	case len(answer) > 0:
		return nil, api.Refusal(d.what+" refused", fmt.Sprintf("%s is not off: %s answers", s.Peer, answer[0]), "the sites settle it by themselves as soon as both have a quorum: hanode site status")
	}
	_, heardText := d.lastHeard()
	plan := &api.Plan{Order: d.what + " for " + s.Holder, OutageMs: desk.UnknownTime, VerifiedOff: d.silentParties(), Warnings: []string{heardText},
		Risk:  api.Risk{Unknown: true, Text: fmt.Sprintf("nothing is lost unless %s has served %s meanwhile; then the writes of one site are set aside when the two meet", s.Peer, s.Name)},
		Steps: numbered([]api.Step{{Text: "start " + s.Name + " without the word of " + s.Peer, Who: []string{d.Self}}})}
	if d.r.ConcededTerm != "" {
		plan.Risk = noLoss
	}
	if d.r.Plan {
		return &api.Outcome{Service: s.Name, Plan: d.Based(plan)}, nil
	}
	basis, err := d.basis(ctx, plan)
	if err != nil {
		return nil, err
	}
	o := d.ticketOrder("site-claim", s.Holder, s.Holder, plan)
	if _, err := d.Cfg.Tickets.Claim(ctx, o, basis); err != nil {
		return nil, siteRefusal(d.what, err)
	}
	return d.arrived(ctx, o.Decision, d.began, d.p)
}

// Candidate is the node here that would take a service from a lost site, and the age of its copy.
func (b *Orders) Candidate(ctx context.Context, service string) (node string, age time.Duration, whyNot string) {
	s := desk.SharedNamed(b.SharedNow(), service)
	if s == nil || s.State != api.SiteAway {
		return "", 0, "no other site holds it"
	}
	asked := time.Now()
	heir, whyNot := b.surveyHere(ctx).taker(s, true)
	if heir == nil {
		return "", 0, whyNot
	}
	loss := possibleLoss(heir, asked, time.Now(), b.clockOf(s.Peer))
	if loss.AgeMs < 0 {
		return "", 0, loss.Text
	}
	return heir.Node, loss.AgeMs.D(), ""
}
