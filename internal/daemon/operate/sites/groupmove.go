package sites

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hanode/hanode/failover/forecast"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/inventory"
	"github.com/hanode/hanode/internal/daemon/operate/services"
	"github.com/hanode/hanode/internal/daemon/survey"
)

// groupMove is the planned move of the members of a group that this site owns.
type groupMove struct {
	*siteMove
	unit  survey.Unit
	heirs []*api.SiteCopy
}

func (m *siteMove) runGroup(ctx context.Context) (*api.Outcome, error) {
	move, err := m.mover.Prepare(ctx, m.verb, m.r, m.s, m.p)
	if err != nil {
		return nil, err
	}
	g := &groupMove{siteMove: m, unit: move.Unit}
	var risks []api.Risk
	for _, heir := range move.Heirs {
		g.heirs, risks = append(g.heirs, heir.SiteCopy), append(risks, heir.Risk)
	}
	warnings, trip, err := g.check(ctx)
	if err != nil {
		return nil, err
	}
	if m.r.Plan {
		return &api.Outcome{Service: m.s.Name, Plan: g.plan(risks, warnings)}, nil
	}
	return move.Run(ctx, trip)
}

// check refuses the move if a member might not start at the other site. trip is the time of one call to that site.
func (g *groupMove) check(ctx context.Context) (warnings []string, trip time.Duration, err error) {
	all := g.surveyWith(ctx, api.SiteQuery{Fresh: true})
	if why := all.WhyNotOn(g.unit, g.heirs); why != "" {
		return nil, 0, api.Refusal(g.what()+" refused", why, survey.PlacementRemedy(g.s.Peer))
	}
	var moves []inventory.Move
	for i, s := range g.unit {
		node := g.heirs[i].Node
		for k, o := range g.unit[:i] {
			if g.heirs[k].Node == node && (survey.Unit{s}).ApartFrom(o) {
				return nil, 0, api.Refusal(g.what()+" refused", fmt.Sprintf("%s and %s must not share a node, and only %s can take them at %s", o.Name, s.Name, node, s.Peer),
					"add a node there, or remove the service from apart")
			}
		}
		if trip, err = g.expectBlock(ctx, s, node); err != nil {
			return nil, 0, err
		}
		warning, err := judgeSetup(all, g.what(), s, node)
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

func (g *groupMove) plan(risks []api.Risk, warnings []string) *api.Plan {
	s := g.s
	p := &api.Plan{Order: fmt.Sprintf("%s, %s to %s", g.what(), s.Holder, s.Peer), ExpectedMs: api.NotKnown, OutageMs: api.NotKnown, Risk: g.unit.Loss(risks), Warnings: warnings}
	for i, m := range slices.Backward(g.unit) {
		if why := g.heirs[i].Why; why != "" {
			p.Warnings = append(p.Warnings, m.Name+": "+why)
		}
		step := api.Step{Text: "stop " + m.Name + " gracefully", Who: []string{m.Active}}
		if m.Active == "" {
			step = api.Step{Text: "make sure that " + m.Name + " is stopped at " + s.Holder, Who: []string{g.Self}}
		} else if survey.HasVolumes(m) {
			step.Text += ", and make its last write durable at " + s.Peer
		}
		p.Steps = append(p.Steps, step)
	}
	p.Steps = append(p.Steps, api.Step{Text: "release all tickets at once (errors until here roll back)", Who: []string{g.Self}})
	p.Steps = numbered(append(p.Steps, startSteps(g.unit, g.heirs, "from its replica at "+s.Peer)...))
	if last := g.unit[len(g.unit)-1]; last.Active != "" { // it stops first and starts last
		p.OutageMs = 0
		services.AddOutage(p, last.Name, forecast.Of(g.Services.History(), last.Name, forecast.SiteSwitchover))
	}
	return p
}
