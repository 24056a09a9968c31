package sites

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/forecast"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/inventory"
	"github.com/hanode/hanode/internal/daemon/operate/services"
	"github.com/hanode/hanode/internal/daemon/site"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/tickets"
)

// The members of a group may be active on different nodes, so any node of the owning site runs the move:
//
//  1. It chooses a node at the other site for each member, and waits until those replicas are close.
//  2. It gives up all tickets in one log entry. The members stop in reverse order, and send their last writes.
//  3. It compares the replicas, as for a service that is not running, and releases all tickets in one entry.
//  4. A node of the other site takes all tickets in one entry. The members start in order.
const callTakeGroup = "site-take-group"

// groupMove is the planned move of the members of a group that this site owns.
type groupMove struct {
	*siteMove
	unit  unit
	heirs []*api.SiteCopy
}

// member is the part of the move that concerns one service.
func (g *groupMove) member(s *snapshot.Shared) *siteMove {
	m := *g.siteMove
	m.s = s
	return &m
}

func (m *siteMove) runGroup(ctx context.Context) (*api.Outcome, error) {
	began, g := time.Now(), &groupMove{siteMove: m}
	risks, err := g.chooseHeirs(ctx)
	if err != nil {
		return nil, err
	}
	warnings, trip, err := g.check(ctx)
	if err != nil {
		return nil, err
	}
	if m.r.Plan {
		return &api.Outcome{Service: m.s.Name, Plan: g.plan(risks, warnings)}, nil
	}
	if _, busy := m.handing.LoadOrStore(m.s.Group, true); busy {
		return nil, api.Refusal(m.what()+" refused", "another command is already moving the group", "hanode site status")
	}
	defer m.handing.Delete(m.s.Group)
	var patience time.Duration
	for _, s := range g.unit {
		patience += 2 * m.Reporter.Patience(s.Name)
	}
	ctx = context.WithoutCancel(ctx) // from here on the move ends one way or the other, also if the operator hangs up
	takes, lost, err := g.release(ctx, patience)
	if err != nil {
		return nil, err
	}
	for i := range takes {
		takes[i].Elapsed += trip / 2
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	commit.TellStep(m.p, "group %s is released; %s is starting it", m.s.Group, m.s.Peer)
	out, err := m.callHeir(ctx, g.heirs[0].Node, callTakeGroup, takes)
	if err != nil {
		return nil, err
	}
	out.Service, out.Decisions = m.s.Name, nil
	for i, s := range g.unit {
		if out.Decisions = append(out.Decisions, m.Reporter.LastSiteMove(s.Name)); takes[i].Running {
			m.noteOutage(ctx, s.Name, s.Peer, out.ReadyMs)
		}
	}
	return m.completed(out, lost, began), nil
}

func notRunning(s *snapshot.Shared) bool { return s.Active == "" }

// chooseHeirs waits until the other site can take every member. It returns what the volumes of each may lose.
func (g *groupMove) chooseHeirs(ctx context.Context) ([]api.Risk, error) {
	began, within := time.Now(), takerWithin
	return commit.Persist(ctx, g.p, func() ([]api.Risk, error) {
		asked := time.Now()
		all := g.survey(ctx)
		g.unit = unitOf(g.sharedNow(), g.s).where(func(s *snapshot.Shared) bool { return s.State != api.SiteAway })
		switch {
		case len(g.unit) == 0:
			return nil, api.Refusal(g.what()+" refused", "the group has left this site", "hanode site status")
		case len(all.nodesAt(g.s.Peer)) == 0:
			return nil, commit.Passing(api.Refusal(g.what()+" refused", g.s.Peer+" is unreachable", "hanode site status"), g.s.Peer, commit.PassesWithin)
		case g.r.Plan:
			within = commit.PassesWithin
		case slices.ContainsFunc(g.unit, func(s *snapshot.Shared) bool { return s.Active != "" && all.advancing(s) }):
			within = time.Since(began) + takerWithin
		}
		unfed := notRunning
		if g.r.AcceptLoss && (g.r.Plan || time.Since(began) > takerWithin/2) { // the replicas have had the time to reconnect
			unfed = always
		}
		var whyNot string
		if g.heirs, whyNot = all.takers(g.unit, unfed); g.heirs == nil {
			return nil, commit.Passing(api.Refusal(g.what()+" refused", fmt.Sprintf("%s cannot take over the group: %s", g.s.Peer, whyNot),
				"fix the cause, or wait until hanode site status shows that all replicas there are replicating"), whyNot, within)
		}
		risks := make([]api.Risk, len(g.unit))
		for i, s := range g.unit {
			switch k := g.heirs[i]; {
			case s.Active != "" && (k.State == "follows" || g.r.Plan && k.State == "behind"):
				risks[i] = noLoss
			case !unfed(s):
				return nil, commit.Passing(api.Refusal(g.what()+" refused", fmt.Sprintf("the replica of %s on %s has not caught up", s.Name, k.Node),
					"run the command again when the write load is lower, or give replication more WAN bandwidth (max_rate, compress)"), "the replica of "+s.Name+" to catch up", within)
			default:
				h, err := g.member(s).unfedHeir(all, asked, k.Node)
				if err != nil {
					return nil, err
				}
				risks[i] = h.risk
			}
		}
		return risks, nil
	})
}

// advancing says that a remote replica is being copied, or is behind and receives data faster than the service writes.
func (s survey) advancing(sv *snapshot.Shared) bool {
	return slices.ContainsFunc(s.spares(sv), func(k api.SiteCopy) bool {
		return k.State == "resync" && k.Fed || k.State == "behind" && k.LineRate > k.WriteRate
	})
}

// check refuses the move if a member might not start at the other site. trip is the time of one call to that site.
func (g *groupMove) check(ctx context.Context) (warnings []string, trip time.Duration, err error) {
	all := g.surveyWith(ctx, api.SiteQuery{Fresh: true})
	var moves []inventory.Move
	for i, s := range g.unit {
		node := g.heirs[i].Node
		for k, o := range g.unit[:i] {
			if g.heirs[k].Node == node && (unit{s}).apartFrom(o) {
				return nil, 0, api.Refusal(g.what()+" refused", fmt.Sprintf("%s and %s must not share a node, and only %s can take them at %s", o.Name, s.Name, node, s.Peer),
					"add a node there, or remove the service from apart")
			}
		}
		if trip, err = g.member(s).expectBlock(ctx, node); err != nil {
			return nil, 0, err
		}
		warning, err := all.judgeSetup(g.what(), s, node)
		if err != nil {
			return nil, 0, err
		}
		if warning != "" {
			commit.TellStep(g.p, "warning: %s", warning)
		}
		moves = append(moves, inventory.Move{Service: s.Name, From: s.Active, To: node})
	}
	warnings, err = g.Verifier.VerifyMoves(ctx, g.r.Order, g.what(), g.p, moves...)
	return warnings, trip, err
}

// release stops the members and releases their tickets. After an error this site keeps all of them.
func (g *groupMove) release(ctx context.Context, patience time.Duration) (takes []released, lost api.Risk, _ error) {
	began := time.Now()
	commit.TellStep(g.p, "stopping %s at %s in reverse order", subject(g.s), g.s.Holder)
	var orders []tickets.Order
	for _, s := range g.unit {
		orders = append(orders, tickets.Order{Service: s.Name, Who: g.r.Who, Reason: g.r.Reason})
	}
	stopping, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	err := g.Tickets.Give(stopping, orders...)
	if err != nil && stopping.Err() == nil {
		return nil, lost, siteRefusal(g.what(), err)
	}
	var has []handed
	if err == nil {
		has, err = g.compare(stopping)
	}
	var parts []tickets.Part
	var risks []api.Risk
	for i, h := range has {
		orders[i].Decision = g.member(g.unit[i]).decision(g.heirs[i].Node, h, began)
		parts, risks = append(parts, tickets.Part{Order: orders[i], Node: g.heirs[i].Node}), append(risks, h.risk)
	}
	var words []ticket.Word
	if err == nil {
		words, err = g.Tickets.ReleaseAll(ctx, parts)
	}
	if err != nil {
		return nil, lost, g.takeBack(ctx, orders[0], began, err)
	}
	for i, word := range words {
		take := g.released(word, *orders[i].Decision, began)
		take.Running = g.unit[i].Active != ""
		takes = append(takes, take)
	}
	return takes, g.unit.loss(risks), nil
}

// compare says what each heir has, after all members have stopped. It refuses a loss that was not accepted.
func (g *groupMove) compare(ctx context.Context) ([]handed, error) {
	return commit.Persist(ctx, g.p, func() (has []handed, _ error) {
		asked := time.Now()
		all := g.survey(ctx)
		for i, s := range g.unit {
			h, err := g.member(s).unfedHeir(all, asked, g.heirs[i].Node)
			if _, passes := commit.Passes(err); passes && all.restarting(s) {
				err = commit.Passing(err, "the volume server of "+s.Name+" to restart", decide.GroupComparesFor)
			}
			if err != nil {
				return nil, err
			}
			has = append(has, handed{last: positionOf(h.SiteCopy), risk: h.risk})
		}
		return has, nil
	})
}

// restarting says that a node of the owning site answers, and has no position of its replica yet.
func (s survey) restarting(sv *snapshot.Shared) bool {
	return hasVolumes(sv) && slices.ContainsFunc(s.nodesAt(sv.Holder), func(node string) bool {
		k := s.copyOf(node, sv.Name, node)
		return k != nil && k.Position.Sequence == 0
	})
}

// takeGroup starts the members of a group that the other site has released.
func (b *Handlers) takeGroup(ctx context.Context, from site.Caller, takes []released) (farOutcome, error) {
	if len(takes) == 0 {
		return farOutcome{}, &site.Refused{Why: "the request lists no services", Do: "run the same version at both sites"}
	}
	zero := time.Now().Add(-takes[0].Elapsed)
	var parts []tickets.Part
	var decisions []*state.Decision
	var s *snapshot.Shared
	for _, q := range takes {
		var err error
		if s, err = b.sharedWith(from, q.Decision.Service); err != nil {
			return farOutcome{}, err
		}
		o := b.takeOrder(&q.Decision, zero)
		parts, decisions = append(parts, tickets.Part{Order: o, Node: q.Word.Heir, Basis: tickets.Basis{Released: &q.Word}}), append(decisions, o.Decision)
	}
	if _, err := b.Tickets.TakeAll(ctx, parts); err != nil {
		return farOutcome{}, err
	}
	out, err := b.allArrived(ctx, s, decisions, zero, nil)
	for _, q := range takes {
		if err == nil && q.Running {
			b.noteOutage(ctx, q.Decision.Service, q.Decision.To, out.ReadyMs)
		}
	}
	return farOutcomeOf(out, err)
}

func (g *groupMove) plan(risks []api.Risk, warnings []string) *api.Plan {
	s := g.s
	p := &api.Plan{Order: fmt.Sprintf("%s, %s to %s", g.what(), s.Holder, s.Peer), ExpectedMs: api.NotKnown, OutageMs: api.NotKnown, Risk: g.unit.loss(risks), Warnings: warnings}
	for i, m := range slices.Backward(g.unit) {
		if why := g.heirs[i].Why; why != "" {
			p.Warnings = append(p.Warnings, m.Name+": "+why)
		}
		step := api.Step{Text: "stop " + m.Name + " gracefully", Who: []string{m.Active}}
		if m.Active == "" {
			step = api.Step{Text: "make sure that " + m.Name + " is stopped at " + s.Holder, Who: []string{g.Self}}
		} else if hasVolumes(m) {
			step.Text += ", and make its last write durable at " + s.Peer
		}
		p.Steps = append(p.Steps, step)
	}
	p.Steps = append(p.Steps, api.Step{Text: "release all tickets at once (errors until here roll back)", Who: []string{g.Self}})
	p.Steps = numbered(append(p.Steps, g.unit.startSteps(g.heirs, "from its replica at "+s.Peer)...))
	if last := g.unit[len(g.unit)-1]; last.Active != "" { // it stops first and starts last
		p.OutageMs = 0
		services.AddOutage(p, last.Name, forecast.Of(g.Services.History(), last.Name, forecast.SiteSwitchover))
	}
	return p
}
