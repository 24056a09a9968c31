package sites

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/failover/forecast"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/inventory"
	"github.com/hanode/hanode/internal/daemon/operate/services"
	"github.com/hanode/hanode/internal/daemon/operate/specs"
	"github.com/hanode/hanode/internal/daemon/peers"
	"github.com/hanode/hanode/internal/daemon/site"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/tickets"
)

// The active node carries a planned move between sites out:
//
//  1. It chooses the node of the other site, and waits until the copies there are near.
//  2. It gives the ticket up. The service stops, and the copy becomes durable to the last operation.
//  3. It releases the ticket. Until here any error brings the service back.
//  4. The chosen node takes the ticket, and starts the service.
//
// No step has a fixed time limit: each waits while the replica advances. Any node of the holding site
// can move a service that does not run. The replicas are compared then, because nothing feeds them.
const (
	callExpect = "site-expect"
	callTake   = "site-take"

	nearEnough  = 500 * time.Millisecond // what a copy lacks beyond this would lengthen the outage
	takerWithin = 15 * time.Second       // a site that has just started, or given the service up, needs a moment
)

// SiteSwitchover moves services to their other site without loss.
func (b *Handlers) SiteSwitchover(ctx context.Context, r api.SiteMoveRequest, p api.Progress) (*api.Outcome, error) {
	if r.All && r.To == "" {
		return nil, api.Errorf(api.CodeUsage, "site switchover --all requires --to SITE")
	}
	return b.moveShared(ctx, "switchover", r, p)
}

// SiteFailback moves services to their first site without loss.
func (b *Handlers) SiteFailback(ctx context.Context, r api.SiteMoveRequest, p api.Progress) (*api.Outcome, error) {
	return b.moveShared(ctx, "failback", r, p)
}

func (b *Handlers) moveShared(ctx context.Context, verb string, r api.SiteMoveRequest, p api.Progress) (*api.Outcome, error) {
	all, err := b.sharedFor(ctx, &r)
	if err != nil {
		return nil, err
	}
	out, err := eachShared(all, p, func(s *snapshot.Shared, p api.Progress) (*api.Outcome, error) {
		m, u := siteMove{Handlers: b, verb: verb, r: r, s: s, p: p}, unitOf(b.sharedNow(), s)
		m.r.All, m.r.Base, m.r.To = false, 0, cmp.Or(r.To, s.Other)
		switch {
		case verb == "failback":
			m.r.To = u[0].Home
		case r.To == "" && u.divided():
			return nil, api.Refusal(m.what()+" refused", "each site owns some of its services", "specify the site that is to run the group with --to")
		}
		// The member that is least ready decides how the command continues.
		if left := slices.Concat(u.in(api.SiteMoving), u.in(api.SiteUnconfirmed), u.where(func(s *snapshot.Shared) bool { return s.Holder != m.r.To })); len(left) > 0 {
			m.s = left[0]
		}
		m.r.Service = m.s.Name
		return m.route(ctx)
	})
	if err == nil && out.Plan != nil {
		b.Commits.Based(out.Plan)
	}
	return out, err
}

// siteMove is the planned move of one service.
type siteMove struct {
	*Handlers
	verb string
	r    api.SiteMoveRequest
	s    *snapshot.Shared
	p    api.Progress
}

func (m *siteMove) what() string { return "site " + m.verb + " of " + subject(m.s) }

// alreadyAt answers an order that has nothing left to do.
func alreadyAt(s *snapshot.Shared, plan bool) *api.Outcome {
	text := fmt.Sprintf("%s is already at %s", subject(s), s.Holder)
	if plan {
		return &api.Outcome{Service: s.Name, Plan: &api.Plan{Order: text, Risk: api.NoReplicaAffected}}
	}
	return &api.Outcome{Service: s.Name, Text: text, OutageMs: api.NotKnown, ReadyMs: api.NotKnown}
}

// route brings the order to the active node.
func (m *siteMove) route(ctx context.Context) (*api.Outcome, error) {
	switch s := m.s; {
	case s.State == api.SiteMoving:
		return nil, api.Refusal(m.what()+" refused", "a move to "+s.Peer+" is already in progress", "hanode site status")
	case s.State == api.SiteUnconfirmed && !m.r.AcceptLoss: // the other site confirms the new term in any case (T3)
		return nil, api.Refusal(m.what()+" refused", s.Notes[0], "hanode site status")
	case s.Holder == m.r.To:
		return alreadyAt(s, m.r.Plan), nil
	case s.State == api.SiteAway:
		return m.askHolder(ctx)
	case s.Group != "":
		return m.runGroup(ctx)
	case s.Active == "" || s.Active == m.Self:
		return m.run(ctx)
	case m.r.Via != "":
		return nil, api.Refusal(m.what()+" refused", "the service has just moved to "+s.Active, "run the command again")
	}
	c, err := m.Peers.Peer(m.s.Active)
	if err != nil {
		return nil, siteRefusal(m.what(), err)
	}
	defer c.Close()
	if m.verb == "failback" {
		return api.OpSiteFailback.Call(ctx, c, m.r, m.p)
	}
	return api.OpSiteSwitchover.Call(ctx, c, m.r, m.p)
}

// expect tells the holder whether this site runs the same block of a service.
func (b *Handlers) expect(ctx context.Context, from site.Caller, k site.Block) (any, error) {
	if _, err := b.sharedWith(from, k.Service); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, commit.PassesWithin)
	defer cancel()
	if !b.News.Wait(ctx, func() bool { return specs.BlockOf(b.specText(), k.Service) == k.Text }) {
		return nil, &site.Refused{Why: b.Sites.Own() + " has not received the latest spec of the service", Do: "run hanode alarm list on " + b.Self}
	}
	return nil, nil
}

func (b *Handlers) specText() string {
	return string(b.Cluster.Snapshot().State().Spec.Source)
}

func (m *siteMove) run(ctx context.Context) (*api.Outcome, error) {
	began := time.Now()
	heir, err := m.chooseHeir(ctx)
	if err == nil && !m.r.Plan && heir.fed {
		var waited bool
		if waited, err = m.awaitNeighbours(ctx, heir.Node, began); err == nil && waited {
			heir, err = m.chooseHeir(ctx) // the preferred node may be ready now
		}
	}
	if err != nil {
		return nil, err
	}
	trip, err := m.expectBlock(ctx, heir.Node)
	if err != nil {
		return nil, err
	}
	if err := m.checkSetup(ctx, m.what(), m.s, heir.Node, m.p); err != nil {
		return nil, err
	}
	warnings, err := m.Verifier.VerifyMoves(ctx, m.r.Order, m.what(), m.p, inventory.Move{Service: m.s.Name, From: m.s.Active, To: heir.Node})
	if err != nil {
		return nil, err
	}
	if m.r.Plan {
		plan := m.plan(heir, trip)
		plan.Warnings = append(plan.Warnings, warnings...)
		return &api.Outcome{Service: m.s.Name, Plan: plan}, nil
	}
	if _, busy := m.handing.LoadOrStore(m.s.Name, true); busy {
		return nil, api.Refusal(m.what()+" refused", "another command is already moving the service", "hanode site status")
	}
	defer m.handing.Delete(m.s.Name)
	complete, err := m.bringNear(ctx, heir)
	if err != nil {
		return nil, err
	}
	// From here on the move ends one way or the other, also if the operator hangs up.
	stopping, stopped := m.watchHandOver(context.WithoutCancel(ctx), heir.Node)
	take, lost, err := m.release(stopping, heir.Node, complete)
	if stopped(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*m.Reporter.Patience(m.s.Name))
	defer cancel()
	take.Elapsed, take.Running = take.Elapsed+trip/2, heir.fed || !hasVolumes(m.s) && m.s.Active != ""
	commit.TellStep(m.p, "%s is released; %s is starting it on %s", m.s.Name, m.s.Peer, heir.Node)
	out, err := m.callHeir(ctx, heir.Node, callTake, take)
	if err != nil {
		return nil, err
	}
	if take.Running {
		m.noteOutage(ctx, m.s.Name, m.s.Peer, out.ReadyMs)
	}
	return m.completed(out, lost, began), nil
}

// expectBlock makes sure that the heir has the current block of the service, and returns how long the call took.
func (m *siteMove) expectBlock(ctx context.Context, heir string) (time.Duration, error) {
	block, asked := specs.BlockOf(m.specText(), m.s.Name), time.Now()
	if err := m.Sites.Call(ctx, m.s.Peer, heir, callExpect, site.Block{Service: m.s.Name, Text: block}, nil); err != nil {
		return 0, siteRefusal(m.what(), err)
	}
	return time.Since(asked), nil
}

// callHeir asks the other site to start what was released, and waits until it runs.
func (m *siteMove) callHeir(ctx context.Context, heir, kind string, request any) (*api.Outcome, error) {
	var far farOutcome
	if err := m.Sites.Call(ctx, m.s.Peer, heir, kind, request, &far); err != nil {
		return nil, &api.Error{Code: api.CodeFailed, What: fmt.Sprintf("%s was released to %s, which has not confirmed the takeover", subject(m.s), m.s.Peer), Why: err.Error(),
			Do: fmt.Sprintf("%s starts the service when it learns of the release. If the service stays down, hanode status shows the command that starts it", m.s.Peer)}
	}
	if far.Err != nil {
		return nil, far.Err
	}
	return far.Out, nil
}

// completed adds to the other site's outcome what only this site knows.
func (m *siteMove) completed(out *api.Outcome, lost api.Risk, began time.Time) *api.Outcome {
	out.Decision, out.TookMs = m.Reporter.LastSiteMove(m.s.Name), api.Ms(time.Since(began))
	if !lost.None() {
		out.Lost, out.Text = &lost, out.Text+". Potential data loss: "+lost.Text
	}
	return out
}

// handed is what the heir has of a service that has stopped.
type handed struct {
	last cluster.Position // the service's last operation, if the heir has it
	risk api.Risk         // what the volumes may lose
}

// bringNear waits until the heir's copy lacks little. After the service has stopped, complete
// says what that copy has, or why the service must not move to it.
func (m *siteMove) bringNear(ctx context.Context, heir *heir) (complete func(context.Context) (handed, error), err error) {
	if !heir.fed {
		return func(ctx context.Context) (handed, error) { return m.compareAgain(ctx, heir.Node) }, nil
	}
	run := m.Local.Service(m.s.Name)
	if run == nil || run.Copies() == nil {
		return nil, api.Refusal(m.what()+" refused", "the service is being restarted for a new spec", "run the command again")
	}
	commit.TellStep(m.p, "waiting for the replica of %s on %s to catch up", m.s.Name, heir.Node)
	for {
		turn, cancel := context.WithTimeout(ctx, takerWithin)
		err := run.Copies().Near(turn, heir.Node, nearEnough)
		cancel()
		if err == nil {
			break
		}
		// The wait goes on only while the copy gains.
		k := survey{m.Self: m.ownView(ctx)}.copyOf(m.Self, m.s.Name, heir.Node)
		if k == nil || k.LineRate <= k.WriteRate || ctx.Err() != nil {
			do := "run the command again when hanode site status shows that the replica has caught up"
			if k != nil && k.State == "behind" && k.LineRate < k.WriteRate {
				do = "run the command again when the write load is lower, or give replication more WAN bandwidth (max_rate, compress)"
			}
			return nil, api.Refusal(m.what()+" refused", err.Error(), do)
		}
		commit.TellStep(m.p, "%v", err)
	}
	done := run.Copies().HandTo(heir.Node)
	return func(context.Context) (handed, error) {
		last, err := done()
		return handed{last: last, risk: noLoss}, err
	}, nil
}

// watchHandOver reports the progress of the last writes. The context ends when nothing has advanced
// for twice as long as the service may take to stop.
func (m *siteMove) watchHandOver(ctx context.Context, heir string) (_ context.Context, stop func()) {
	patience := 2 * m.Reporter.Patience(m.s.Name)
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		defer cancel()
		look := time.NewTicker(2 * time.Second)
		defer look.Stop()
		for advanced, told := time.Now(), int64(0); time.Since(advanced) < patience; {
			select {
			case <-ctx.Done():
				return
			case <-look.C:
			}
			if run := m.Local.Service(m.s.Name); run != nil && run.Copies() != nil {
				if left, running := run.Copies().HandOverLeft(); running && left != told {
					advanced, told = time.Now(), left
					commit.TellStep(m.p, "%s is stopped; sending its last writes to %s, %d KiB left", m.s.Name, heir, (left+1023)>>10)
				}
			}
		}
	})
	return ctx, func() { cancel(); watching.Wait() }
}

// released is what the heir needs to take a service.
type released struct {
	Word     ticket.Word
	Decision state.Decision
	Elapsed  time.Duration // on the decision's time line
	Running  bool          // the service was running, so this move measures its outage
}

// release stops the service and releases its ticket. After an error this site keeps the service.
func (m *siteMove) release(ctx context.Context, heir string, complete func(context.Context) (handed, error)) (_ *released, lost api.Risk, _ error) {
	s, began := m.s, time.Now()
	commit.TellStep(m.p, "stopping %s at %s", s.Name, s.Holder)
	o := tickets.Order{Service: s.Name, Who: m.r.Who, Reason: m.r.Reason}
	if err := m.Tickets.Give(ctx, o); err != nil {
		_, _ = complete(ctx) // ends the hand-over
		return nil, lost, siteRefusal(m.what(), err)
	}
	has, err := complete(ctx)
	var word ticket.Word
	if err == nil {
		o.Decision = m.decision(heir, has, began)
		word, err = m.Tickets.Release(ctx, o, heir)
	}
	if err != nil {
		return nil, lost, m.takeBack(ctx, o, began, err)
	}
	take := m.released(word, *o.Decision, began)
	return &take, withRegions(has.risk, s.Spec), nil
}

// stopped is the part of a decision that is the same however the move ends.
func (m *siteMove) stopped(began time.Time) *state.Decision {
	return &state.Decision{Kind: "site-" + m.verb, Service: m.s.Name, From: m.s.Holder, To: m.s.Peer, OrderedBy: m.r.Who, Reason: m.r.Reason,
		Steps: []state.Step{{Kind: state.StepOther, What: "stop started", Who: m.Self}, {Us: time.Since(began).Microseconds(), Kind: state.StepReleased, What: "service stopped", Who: m.Self}}}
}

// decision records the release of a service that has stopped.
func (m *siteMove) decision(heir string, has handed, began time.Time) *state.Decision {
	s, d := m.s, m.stopped(began)
	d.Outcome, d.Lost, d.Sentence = "done", has.risk.Text, fmt.Sprintf("%s moved %s from %s to %s", m.r.Who, s.Name, s.Holder, s.Peer)
	if !has.risk.None() {
		d.Sentence += fmt.Sprintf(", and accepted that %s may be missing acknowledged writes", heir)
		d.Values = possibleLossValue(has.risk)
		return d
	}
	if d.NoteRelease(s.Term, has.last); hasVolumes(s) {
		d.Sentence += fmt.Sprintf(" after %s had received every write", heir)
	}
	return d
}

func (m *siteMove) released(word ticket.Word, d state.Decision, began time.Time) released {
	d.Steps = append(d.Steps, state.Step{Us: time.Since(began).Microseconds(), Kind: state.StepOther, What: "released to " + m.s.Peer, Who: m.Self})
	return released{Word: word, Decision: d, Elapsed: time.Since(began)}
}

// takeBack cancels a move that has failed before its release, and returns the error for the operator.
func (m *siteMove) takeBack(ctx context.Context, o tickets.Order, began time.Time, cause error) error {
	s, d := m.s, m.stopped(began)
	d.Service, d.Outcome, d.Lost = o.Service, "restored", "nothing"
	d.Sentence = fmt.Sprintf("%s stays at %s, because the move that %s requested to %s failed: %v", subject(s), s.Holder, m.r.Who, s.Peer, cause)
	o.Decision = d
	if back := m.Tickets.TakeBack(ctx, o); back != nil {
		return &api.Error{Code: api.CodeFailed, What: m.what() + " failed partway through", Why: fmt.Sprintf("%v; the rollback also failed: %v", cause, back),
			Do: "one of the sites should start the service automatically. If it stays down, hanode status shows the command that starts it"}
	}
	return &api.Error{Code: api.CodeFailed, What: fmt.Sprintf("%s failed, and %s keeps the service", m.what(), s.Holder), Why: cause.Error(), Do: "check hanode site status, then run the command again"}
}

// takeOrder continues the other site's decision at this site.
func (b *Handlers) takeOrder(d *state.Decision, zero time.Time) tickets.Order {
	d.Steps = append(d.Steps, state.Step{Us: time.Since(zero).Microseconds(), Kind: state.StepOther, What: "taken over by " + d.To, Who: b.Self})
	return tickets.Order{Service: d.Service, Who: d.OrderedBy, Reason: d.Reason, Decision: d}
}

// takeReleased starts a service that the other site has released to this node.
func (b *Handlers) takeReleased(ctx context.Context, from site.Caller, q released) (farOutcome, error) {
	zero, d := time.Now().Add(-q.Elapsed), q.Decision
	s, err := b.sharedWith(from, d.Service)
	if err != nil {
		return farOutcome{}, err
	}
	if _, err := b.Tickets.Take(ctx, b.takeOrder(&d, zero), b.Self, tickets.Basis{Released: &q.Word}); err != nil {
		return farOutcome{}, err
	}
	out, err := b.arrived(ctx, &d, zero, nil)
	if err == nil && q.Running {
		b.noteOutage(ctx, s.Name, d.To, out.ReadyMs)
	}
	return farOutcomeOf(out, err)
}

// noteOutage adds to the decision of a planned move how long the service was down. Both sites record it, for the forecast of the next move.
func (b *Handlers) noteOutage(ctx context.Context, service, to string, outage api.Millis) {
	var id uint64
	for _, d := range slices.Backward(b.Cluster.Snapshot().State().Decisions) {
		if d.Service == service && (d.Kind == "site-switchover" || d.Kind == "site-failback") && d.To == to && d.Outcome == "done" {
			id = d.ID
			break
		}
	}
	if id == 0 || outage <= 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if _, err := b.Commits.Commit(ctx, &state.Command{Who: "policy", Decision: &state.Decision{ID: id, OutageMs: max(1, outage.D().Milliseconds())}}); err != nil {
		b.Log.Warn("cannot record the outage of a site switchover", "service", service, "err", err)
	}
}

// arrived waits until a service that this site has taken runs.
func (b *Handlers) arrived(ctx context.Context, d *state.Decision, zero time.Time, p api.Progress) (*api.Outcome, error) {
	commit.TellStep(p, "starting %s at %s", d.Service, d.To)
	now, err := b.Services.Settled(ctx, d.Service, 0, nil)
	if err != nil {
		return nil, err
	}
	if now.State != api.StateActive {
		return nil, &api.Error{Code: api.CodeFailed, What: fmt.Sprintf("%s has moved to %s but is not running there", d.Service, d.To), Why: now.Note,
			Do: fmt.Sprintf("on %s, run hanode explain %s. To move the service back, run hanode site switchover %[2]s", b.Self, d.Service)}
	}
	took := api.Ms(time.Since(zero))
	return &api.Outcome{Service: d.Service, From: d.From, To: d.To, Epoch: now.Epoch, OutageMs: api.NotKnown, ReadyMs: took, TookMs: took, Decision: b.Reporter.LastSiteMove(d.Service),
		Text: fmt.Sprintf("%s is active on %s at %s, ready after %v", d.Service, now.Active, d.To, took.D().Round(time.Millisecond)),
		Next: []string{"hanode site status", "hanode explain " + d.Service}}, nil
}

func (m *siteMove) plan(heir *heir, trip time.Duration) *api.Plan {
	s, here, there := m.s, []string{m.Self}, []string{heir.Node}
	release := api.Step{Text: "release the ticket (errors until here roll back)", Who: here, TookMs: api.Ms(trip)}
	start := api.Step{Text: "start " + s.Name + " with the addresses of " + s.Peer, Who: there}
	p := &api.Plan{Order: fmt.Sprintf("%s, %s to %s", m.what(), s.Holder, s.Peer), ExpectedMs: api.NotKnown, OutageMs: api.NotKnown,
		Risk: withRegions(heir.risk, s.Spec), Warnings: heir.warnings}
	if heir.Why != "" {
		p.Warnings = append(p.Warnings, heir.Why)
	}
	if !hasVolumes(s) && s.Active != "" {
		p.OutageMs = 0
		services.AddOutage(p, s.Name, forecast.Of(m.Services.History(), s.Name, forecast.SiteSwitchover))
		p.Steps = numbered([]api.Step{{Text: "stop " + s.Name + " gracefully", Who: here}, release, start})
		return p
	}
	if !heir.fed {
		p.Steps = numbered([]api.Step{{Text: "make sure that " + s.Name + " is stopped at " + s.Holder, Who: here}, release, start})
		return p
	}
	send := api.Step{Text: fmt.Sprintf("send the %d KiB that the replica is missing", (heir.LagBytes+1023)>>10), Who: here}
	last := api.Step{Text: "make the last write durable at " + s.Peer, Who: there}
	behind, gain := heir.AgeMs < 0 || heir.AgeMs.D() > peers.SilentAfter, heir.LineRate-heir.WriteRate
	if behind && gain > 0 {
		send.TookMs = api.Ms(time.Duration(heir.LagBytes/gain) * time.Second)
	}
	f := forecast.Of(m.Services.History(), s.Name, forecast.SiteSwitchover)
	p.OutageMs = 0
	if outage := services.AddOutage(p, s.Name, f); outage > 0 && (!behind || gain > 0) {
		p.ExpectedMs = send.TookMs + outage
	}
	if !s.Spec.Hot() {
		p.Warnings = append(p.Warnings, "the outage also depends on how much "+s.Name+" writes when it stops. If it is a database, run a checkpoint first")
	}
	p.Steps = numbered([]api.Step{send, {Text: "stop " + s.Name + " gracefully", Who: here, TookMs: api.Ms(f.Stop)}, last, release, start})
	return p
}

const regionsStay = "memory regions are not replicated to the other site, so the service starts there from its files"
