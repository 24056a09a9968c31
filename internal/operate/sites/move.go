package sites

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/member"
	"github.com/hanode/hanode/internal/operate/desk"
	"github.com/hanode/hanode/internal/operate/specs"
	"github.com/hanode/hanode/internal/site"
	"github.com/hanode/hanode/internal/tickets"
)

// The active node carries a planned move between sites out:
//
//  1. It chooses the node of the other site, and waits until the copies there are near.
//  2. It gives the ticket up. The service stops, and the copy becomes durable to the last operation.
//  3. It releases the ticket. Until here any error brings the service back.
//  4. The chosen node takes the ticket, and starts the service.
const (
	callMove   = "site-move"
	callExpect = "site-expect"
	callTake   = "site-take"

	nearEnough    = 500 * time.Millisecond // what a copy lacks beyond this would lengthen the outage
	catchUpWithin = 5 * time.Minute
	takerWithin   = 15 * time.Second // a site that has just started, or given the service up, needs a moment
)

// SiteSwitchover moves services to their other site without loss.
func (b *Orders) SiteSwitchover(ctx context.Context, r api.SiteMoveRequest, p api.Progress) (*api.Outcome, error) {
	if r.All && r.To == "" {
		return nil, api.Errorf(api.CodeUsage, "site switchover --all: name the site with --to")
	}
	return b.moveShared(ctx, "switchover", r, p)
}

// SiteFailback moves services to their first site without loss.
func (b *Orders) SiteFailback(ctx context.Context, r api.SiteMoveRequest, p api.Progress) (*api.Outcome, error) {
	return b.moveShared(ctx, "failback", r, p)
}

func (b *Orders) moveShared(ctx context.Context, verb string, r api.SiteMoveRequest, p api.Progress) (*api.Outcome, error) {
	all, err := b.sharedFor(ctx, &r)
	if err != nil {
		return nil, err
	}
	out, err := eachShared(all, p, func(s *desk.Shared, p api.Progress) (*api.Outcome, error) {
		m := siteMove{Orders: b, verb: verb, r: r, s: s, p: p}
		m.r.Service, m.r.All, m.r.Base, m.r.To = s.Name, false, 0, cmp.Or(r.To, s.Other)
		if verb == "failback" {
			m.r.To = s.Home
		}
		return m.route(ctx)
	})
	if err == nil && out.Plan != nil {
		b.Based(out.Plan)
	}
	return out, err
}

// siteMove is the planned move of one service.
type siteMove struct {
	*Orders
	verb string
	r    api.SiteMoveRequest
	s    *desk.Shared
	p    api.Progress
}

// farMove passes an order on to the site that holds the service.
type farMove struct {
	Verb    string
	Request api.SiteMoveRequest
}

func (m *siteMove) what() string { return "site " + m.verb + " of " + m.s.Name }

// alreadyAt answers an order that has nothing left to do.
func alreadyAt(s *desk.Shared, plan bool) *api.Outcome {
	text := fmt.Sprintf("%s is at %s already", s.Name, s.Holder)
	if plan {
		return &api.Outcome{Service: s.Name, Plan: &api.Plan{Order: text, Risk: api.Risk{Text: "nothing"}}}
	}
	return &api.Outcome{Service: s.Name, Text: text, OutageMs: desk.UnknownTime, ReadyMs: desk.UnknownTime}
}

// route brings the order to the active node.
func (m *siteMove) route(ctx context.Context) (*api.Outcome, error) {
	switch s := m.s; {
	case s.State == api.SiteMoving:
		return nil, api.Refusal(m.what()+" refused", "it is on its way to "+s.Peer+" already", "hanode site status")
	case s.State == api.SiteUnconfirmed:
		return nil, api.Refusal(m.what()+" refused", s.Notes[0], "hanode site status")
	case s.Holder == m.r.To:
		return alreadyAt(s, m.r.Plan), nil
	case s.State == api.SiteAway:
		return m.askHolder(ctx)
	case s.Active == "" || s.Active == m.Self:
		return m.run(ctx)
	case m.r.Via != "":
		return nil, api.Refusal(m.what()+" refused", "it has just moved to "+s.Active, "give the order again")
	}
	c, err := m.Desk.Peer(m.s.Active)
	if err != nil {
		return nil, siteRefusal(m.what(), err)
	}
	defer c.Close()
	if m.verb == "failback" {
		return c.SiteFailback(ctx, m.r, m.p)
	}
	return c.SiteSwitchover(ctx, m.r, m.p)
}

func (m *siteMove) askHolder(ctx context.Context) (*api.Outcome, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*catchUpWithin+2*m.Patience(m.s.Name))
	defer cancel()
	desk.TellStep(m.p, "asking %s to hand %s over", m.s.Holder, m.s.Name)
	var far farOutcome
	err := m.CallOne(ctx, m.s.Holder, callMove, farMove{m.verb, m.r}, &far)
	switch {
	case errors.Is(err, site.ErrUnreached):
		return nil, &api.Error{Code: api.CodeUnreachable, What: m.what() + " is not done", Why: m.s.Holder + " holds it, and does not answer",
			Do: fmt.Sprintf("hanode site status; if %s is lost: hanode site failover %s --plan", m.s.Holder, m.s.Name)}
	case err != nil:
		return nil, siteRefusal(m.what(), err)
	case far.Err != nil:
		return nil, far.Err
	case far.Out.Decision != "":
		far.Out.Decision = m.LastSiteMove(m.s.Name)
	}
	return far.Out, nil
}

// moveFor answers askHolder.
func (b *Orders) moveFor(ctx context.Context, from site.Caller, q farMove) (farOutcome, error) {
	s, err := b.sharedWith(from, q.Request.Service)
	if err != nil {
		return farOutcome{}, err
	}
	if s.State == api.SiteAway {
		return farOutcome{}, &site.Refused{Why: "neither site holds it", Do: "at the site that is to serve: hanode site failover " + s.Name}
	}
	m := siteMove{Orders: b, verb: q.Verb, r: q.Request, s: s}
	m.r.Who, m.r.Via = m.r.Who+" at "+from.Site, ""
	return farOutcomeOf(m.route(ctx))
}

// chooseHeir is the copy at the other site whose node is to serve.
func (m *siteMove) chooseHeir(ctx context.Context) (*api.SiteCopy, error) {
	began, within := time.Now(), desk.PassesWithin
	return desk.Persist(ctx, m.p, func() (*api.SiteCopy, error) {
		all := m.survey(ctx)
		heir, whyNot := all.taker(m.s, false)
		switch {
		case heir != nil && heir.Node != m.s.SpareNodes[0] && all[m.s.SpareNodes[0]] != nil && time.Since(began) < desk.PassesWithin/2:
			return nil, desk.Passing(errors.New(whyNot), "the preferred node "+m.s.SpareNodes[0], catchUpWithin)
		case heir != nil:
			return heir, nil
		case len(all.nodesAt(m.s.Peer)) == 0:
			return nil, desk.Passing(api.Refusal(m.what()+" refused", m.s.Peer+" does not answer", "hanode site status"), m.s.Peer, within)
		}
		err := api.Refusal(m.what()+" refused", fmt.Sprintf("no node at %s can take it: %s", m.s.Peer, whyNot), "mend that, or wait until hanode site status shows that a copy follows")
		switch {
		case m.r.Plan:
		case all.catchingUp(m.s):
			within = min(time.Since(began)+takerWithin, catchUpWithin)
		case slices.ContainsFunc(all.spares(m.s), func(k api.SiteCopy) bool { return k.State != "follows" && k.State != "behind" }):
			within = max(within, takerWithin)
		}
		return nil, desk.Passing(err, whyNot, within)
	})
}

// expect tells the holder whether this site runs the same block of a service.
func (b *Orders) expect(ctx context.Context, from site.Caller, k site.Block) (any, error) {
	if _, err := b.sharedWith(from, k.Service); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, desk.PassesWithin)
	defer cancel()
	if !b.Cfg.News.Wait(ctx, func() bool { return specs.BlockOf(b.specText(), k.Service) == k.Text }) {
		return nil, &site.Refused{Why: b.Cfg.Sites.Own() + " has not copied the newest spec of the service", Do: "hanode alarm list, on " + b.Self}
	}
	return nil, nil
}

func (b *Orders) specText() string {
	return string(member.Ask(b.Member, func(c *decide.Core) []byte { return c.State().Spec.Source }))
}

func (m *siteMove) run(ctx context.Context) (*api.Outcome, error) {
	began := time.Now()
	heir, err := m.chooseHeir(ctx)
	if err == nil && !m.r.Plan {
		var waited bool
		if waited, err = m.awaitNeighbours(ctx, heir.Node, began); err == nil && waited {
			heir, err = m.chooseHeir(ctx) // the preferred node may be ready now
		}
	}
	if err != nil {
		return nil, err
	}
	block, asked := specs.BlockOf(m.specText(), m.s.Name), time.Now()
	if err := m.Cfg.Sites.Call(ctx, m.s.Peer, heir.Node, callExpect, site.Block{Service: m.s.Name, Text: block}, nil); err != nil {
		return nil, siteRefusal(m.what(), err)
	}
	trip := time.Since(asked)
	if err := m.checkSetup(ctx, m.what(), m.s, heir.Node, m.p); err != nil {
		return nil, err
	}
	if m.r.Plan {
		return &api.Outcome{Service: m.s.Name, Plan: m.plan(heir, trip)}, nil
	}
	if _, busy := m.handing.LoadOrStore(m.s.Name, true); busy {
		return nil, api.Refusal(m.what()+" refused", "another order is moving it", "hanode site status")
	}
	defer m.handing.Delete(m.s.Name)
	complete, err := m.bringNear(ctx, heir.Node)
	if err != nil {
		return nil, err
	}
	// From here on the move ends one way or the other, also if the operator hangs up.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*m.Patience(m.s.Name))
	defer cancel()
	take, err := m.release(ctx, heir.Node, complete)
	if err != nil {
		return nil, err
	}
	take.Elapsed += trip / 2
	desk.TellStep(m.p, "%s is released; %s starts it on %s", m.s.Name, m.s.Peer, heir.Node)
	var far farOutcome
	if err := m.Cfg.Sites.Call(ctx, m.s.Peer, heir.Node, callTake, take, &far); err != nil {
		return nil, &api.Error{Code: api.CodeFailed, What: fmt.Sprintf("%s is released to %s, which has not confirmed it", m.s.Name, m.s.Peer), Why: err.Error(),
			Do: fmt.Sprintf("%s starts it when it hears of that: hanode site status; if %[1]s is lost: hanode site failover %s --plan", m.s.Peer, m.s.Name)}
	}
	if far.Err != nil {
		return nil, far.Err
	}
	far.Out.Decision, far.Out.TookMs = m.LastSiteMove(m.s.Name), api.Ms(time.Since(began))
	return far.Out, nil
}

// bringNear waits until the heir's copy lacks little. After the service has stopped, complete
// says whether that copy has everything.
func (m *siteMove) bringNear(ctx context.Context, heir string) (complete func(context.Context) error, err error) {
	run := m.Cfg.Services.Service(m.s.Name)
	if run == nil || run.Copies() == nil || !run.IsActive() {
		return func(ctx context.Context) error { return m.sameAsInSync(ctx, heir) }, nil
	}
	desk.TellStep(m.p, "waiting until the copy of %s on %s is near", m.s.Name, heir)
	for began := time.Now(); ; {
		turn, cancel := context.WithTimeout(ctx, takerWithin)
		err := run.Copies().Near(turn, heir, nearEnough)
		cancel()
		if err == nil {
			break
		}
		// The wait goes on only while the copy gains.
		k := survey{m.Self: m.ownView(ctx)}.copyOf(m.Self, m.s.Name, heir)
		if k == nil || k.LineRate <= k.WriteRate || ctx.Err() != nil || time.Since(began) > catchUpWithin {
			do := "give the order again when hanode site status shows that the copy follows"
			if k != nil && k.State == "behind" && k.LineRate < k.WriteRate {
				do = "give the order again when less is written, or give the copy more of the line (max_rate, compress)"
			}
			return nil, api.Refusal(m.what()+" refused", err.Error(), do)
		}
		desk.TellStep(m.p, "%v", err)
	}
	done := run.Copies().HandTo(heir)
	return func(context.Context) error {
		_, err := done()
		return err
	}, nil
}

// sameAsInSync checks the heir's copy of a service that nobody served, and so nobody drained.
func (m *siteMove) sameAsInSync(ctx context.Context, heir string) error {
	_, err := desk.Persist(ctx, m.p, func() (any, error) {
		if now := desk.SharedNamed(m.SharedNow(), m.s.Name); now != nil && m.survey(ctx).hasAll(now, heir) {
			return nil, nil
		}
		err := fmt.Errorf("the copy on %s may lack the last writes, and gets them only while the service runs (hanode service start %s)", heir, m.s.Name)
		return nil, desk.Passing(err, "the volume server, which starts again after a stop", desk.PassesWithin)
	})
	return err
}

// released is what the heir needs to take a service.
type released struct {
	Word     ticket.Word
	Decision state.Decision
	Elapsed  time.Duration // on the decision's time line
}

// release stops the service and releases its ticket. After an error this site keeps the service.
func (m *siteMove) release(ctx context.Context, heir string, complete func(context.Context) error) (*released, error) {
	s, began := m.s, time.Now()
	desk.TellStep(m.p, "stopping %s at %s", s.Name, s.Holder)
	o := tickets.Order{Service: s.Name, Who: m.r.Who, Reason: m.r.Reason}
	if err := m.Cfg.Tickets.Give(ctx, o); err != nil {
		_ = complete(ctx) // ends the hand-over
		return nil, siteRefusal(m.what(), err)
	}
	err := complete(ctx)
	d := state.Decision{Kind: "site-" + m.verb, Service: s.Name, From: s.Holder, To: s.Peer, OrderedBy: m.r.Who, Reason: m.r.Reason, Outcome: "done", Lost: "nothing",
		Sentence: fmt.Sprintf("%s moved %s from %s to %s, where %s had its last write", m.r.Who, s.Name, s.Holder, s.Peer, heir),
		Steps:    []state.Step{{What: "stop begun", Who: m.Self}, {Us: time.Since(began).Microseconds(), What: "everything shut", Who: m.Self}}}
	o.Decision = &d
	var word ticket.Word
	if err == nil {
		word, err = m.Cfg.Tickets.Release(ctx, o, heir)
	}
	if err == nil {
		d.Steps = append(d.Steps, state.Step{Us: time.Since(began).Microseconds(), What: "released to " + s.Peer, Who: m.Self})
		return &released{Word: word, Decision: d, Elapsed: time.Since(began)}, nil
	}
	d.Outcome, d.Sentence = "restored", fmt.Sprintf("%s stays at %s, although %s ordered it to %s: %v", s.Name, s.Holder, m.r.Who, s.Peer, err)
	if back := m.Cfg.Tickets.TakeBack(ctx, o); back != nil {
		return nil, &api.Error{Code: api.CodeFailed, What: m.what() + " failed half-way", Why: fmt.Sprintf("%v; then: %v", err, back), Do: "one of the sites starts it by itself within a minute: hanode site status"}
	}
	return nil, &api.Error{Code: api.CodeFailed, What: fmt.Sprintf("%s failed, and %s keeps the service", m.what(), s.Holder), Why: err.Error(), Do: "hanode site status; then give the order again"}
}

// takeReleased starts a service that the other site has released to this node.
func (b *Orders) takeReleased(ctx context.Context, from site.Caller, q released) (farOutcome, error) {
	zero, d := time.Now().Add(-q.Elapsed), q.Decision
	s, err := b.sharedWith(from, d.Service)
	if err != nil {
		return farOutcome{}, err
	}
	d.Steps = append(d.Steps, state.Step{Us: time.Since(zero).Microseconds(), What: "taken by " + d.To, Who: b.Self})
	o := tickets.Order{Service: s.Name, Who: d.OrderedBy, Reason: d.Reason, Decision: &d}
	if _, err := b.Cfg.Tickets.Take(ctx, o, b.Self, tickets.Basis{Released: &q.Word}); err != nil {
		return farOutcome{}, err
	}
	return farOutcomeOf(b.arrived(ctx, &d, zero, nil))
}

// arrived waits until a service that this site has taken runs.
func (b *Orders) arrived(ctx context.Context, d *state.Decision, zero time.Time, p api.Progress) (*api.Outcome, error) {
	desk.TellStep(p, "starting %s at %s", d.Service, d.To)
	now, err := b.services.Settled(ctx, d.Service, 0, nil)
	if err != nil {
		return nil, err
	}
	if now.State != api.StateActive {
		return nil, &api.Error{Code: api.CodeFailed, What: fmt.Sprintf("%s is at %s now, and does not run there", d.Service, d.To), Why: now.Note,
			Do: fmt.Sprintf("on %s: hanode explain %s; to move it away: hanode site switchover %[2]s", b.Self, d.Service)}
	}
	took := api.Ms(time.Since(zero))
	return &api.Outcome{Service: d.Service, From: d.From, To: d.To, Epoch: now.Epoch, OutageMs: desk.UnknownTime, ReadyMs: took, TookMs: took, Decision: b.LastSiteMove(d.Service),
		Text: fmt.Sprintf("%s is active on %s at %s, ready after %v", d.Service, now.Active, d.To, took.D().Round(time.Millisecond)),
		Next: []string{"hanode site status", "hanode explain " + d.Service}}, nil
}

// siteMoveWork is what the two sites need for a hot service, beside the round trips.
const siteMoveWork = 200 * time.Millisecond

func (m *siteMove) plan(heir *api.SiteCopy, trip time.Duration) *api.Plan {
	s, here, there := m.s, []string{m.Self}, []string{heir.Node}
	p := &api.Plan{Order: fmt.Sprintf("%s, %s to %s", m.what(), s.Holder, s.Peer), OutageMs: api.Ms(siteMoveWork + 2*trip), Risk: api.Risk{Text: "nothing"},
		Steps: numbered([]api.Step{
			{Text: fmt.Sprintf("send the %d KiB that the copy lacks", (heir.LagBytes+1023)>>10), Who: here},
			{Text: "stop " + s.Name + " in good order", Who: here},
			{Text: "make the last write durable at " + s.Peer, Who: there, TookMs: api.Ms(trip)},
			{Text: "release it; before this, an error brings it back", Who: here, TookMs: api.Ms(trip)},
			{Text: "start " + s.Name + " with the addresses of " + s.Peer, Who: there, TookMs: api.Ms(siteMoveWork)}})}
	if gain := heir.LineRate - heir.WriteRate; gain > 0 && heir.AgeMs.D() > desk.SilentAfter {
		p.Steps[0].TookMs = api.Ms(time.Duration(heir.LagBytes/gain) * time.Second)
	}
	p.ExpectedMs = p.Steps[0].TookMs + p.OutageMs
	if slices.ContainsFunc(s.Spec.Processes, func(p cluster.ProcessSpec) bool { return p.Standby != "hot" }) {
		p.OutageMs = desk.UnknownTime
		p.Warnings = append(p.Warnings, "the times leave out how long the programs of "+s.Name+" take to stop and to start")
	}
	if heir.Why != "" {
		p.Warnings = append(p.Warnings, heir.Why)
	}
	if len(s.Spec.Memories) > 0 {
		p.Risk = api.Risk{Unknown: true, Text: regionsStay}
	}
	return p
}

const regionsStay = "memory regions do not go to the other site: there the service starts from its files"
