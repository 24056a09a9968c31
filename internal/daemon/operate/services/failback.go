package services

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/inventory"
)

// followsAnother reports whether a service that it requires decides the node of a service.
func followsAnother(spec *cluster.Spec, s *cluster.ServiceSpec) bool {
	return slices.ContainsFunc(s.Requires, func(name string) bool {
		required := spec.Service(name)
		return required != nil && required.Run != "everywhere"
	})
}

// Failback returns a service, or all, to the first node of its list.
func (b *Handlers) Failback(ctx context.Context, r api.MoveRequest, p api.Progress) (*api.Outcome, error) {
	type home struct{ service, node string }
	var homes []home
	allHome := "every running service is already on its preferred node"
	c := b.Cluster.Snapshot()
	for i := range c.State().Services {
		s := &c.State().Services[i]
		sp := c.State().Compiled().Service(s.Name)
		if sp == nil || !r.All && s.Name != r.Service || len(sp.Nodes) == 0 || r.All && (sp.Run == "everywhere" || s.Stopped || s.Lock.Ticket.Elsewhere()) {
			continue
		}
		switch {
		case r.All && c.State().MemberName(s.Lock.Holder.Node) == sp.Nodes[0]:
		case r.All && followsAnother(c.State().Compiled(), sp):
			allHome = "every running service is already on its preferred node, or follows one that it requires"
		default:
			homes = append(homes, home{s.Name, sp.Nodes[0]})
		}
	}
	if len(homes) == 0 && !r.All {
		return nil, api.NoService(r.Service)
	}
	nothingToDo := &api.Outcome{Text: allHome, OutageMs: api.NotKnown, ReadyMs: api.NotKnown}
	if len(homes) == 0 {
		return nothingToDo, nil
	}
	var moves []*api.Outcome
	var names []string
	out, err := b.Mover.ConfirmMoves(ctx, "failback", r, p, func() ([]*api.Outcome, error) {
		for _, h := range homes {
			one := r
			one.Service, one.All, one.To = h.service, false, h.node
			if err := b.awaitInSync(ctx, one, p); err != nil {
				return nil, err
			}
			o, err := b.move(ctx, "failback", one, p)
			switch {
			case err == nil:
				moves, names = append(moves, o), append(names, h.service)
				r.Base = 0 // it was checked, and the first move changes it
			case r.All && !r.Plan && api.AsError(err).Code == api.CodeRefused && b.arrivesOn(ctx, h.service, h.node):
				// An automatic failback was faster.
			default:
				return nil, err
			}
		}
		if len(moves) == 0 {
			return single(nothingToDo, nil)
		}
		return moves, nil
	})
	if err != nil {
		return nil, err
	}
	if r.Plan {
		out := joinPlans(moves)
		if len(moves) > 1 {
			var all []inventory.Move
			for _, h := range homes {
				t := b.Cluster.Snapshot().Tenant(h.service)
				all = append(all, inventory.Move{Service: h.service, From: t.Name(), To: h.node})
			}
			out.Plan.Risk = b.Replicas.MoveRisk(ctx, all...)
			for _, o := range moves { // only these include the services that follow
				if out.Plan.Risk.None() && !o.Plan.Risk.None() {
					out.Plan.Risk = o.Plan.Risk
				}
			}
		}
		return out, nil
	}
	out.Decisions = nil
	for _, o := range moves {
		out.Decisions = append(out.Decisions, o.Decision)
	}
	if len(moves) > 1 { // the text, decision and times of out describe the last move
		out.Text, out.Next = "failed back "+commit.ServiceList(names)+". "+out.Text, []string{"hanode status"}
	}
	return out, nil
}

// arrivesOn reports whether a service is on a node, after this node's log has had a moment to learn of a move.
func (b *Handlers) arrivesOn(ctx context.Context, service, node string) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	return b.News.Wait(ctx, func() bool {
		t := b.Cluster.Snapshot().Tenant(service)
		return t.Name() == node
	})
}

// awaitInSync waits until the target of a failback is in sync, if the request asks for that. Any other obstacle ends the
// wait, and the move reports it.
func (b *Handlers) awaitInSync(ctx context.Context, r api.MoveRequest, p api.Progress) error {
	done := func() bool {
		refusal := b.moving(r.Service, r.To).refusal
		return refusal == nil || !refusal.NotInSync || b.Commits.NoQuorum() != nil
	}
	if !r.WaitSync || done() {
		return nil
	}
	commit.TellStep(p, "waiting until the replica of %s on %s is in sync", r.Service, r.To)
	if b.News.Wait(ctx, done) {
		return nil
	}
	return &api.Error{Code: api.CodeTimeout, What: r.Service + " has not failed back", Why: r.To + " is not in sync yet",
		Do: "follow its progress with hanode volume status " + r.Service + ", then run the command again"}
}

// joinPlans makes one plan of the failbacks of several services, which move one after the other.
func joinPlans(moves []*api.Outcome) *api.Outcome {
	if len(moves) == 1 {
		return moves[0]
	}
	all := &api.Plan{Order: fmt.Sprintf("failback of %d services", len(moves)), Base: moves[0].Plan.Base, ExpectedMs: api.NotKnown}
	for i, o := range moves {
		all.Steps = append(all.Steps, api.Step{N: i + 1, Of: len(moves), Text: o.Plan.Order, TookMs: o.Plan.ExpectedMs})
		for _, w := range o.Plan.Warnings {
			if !slices.Contains(all.Warnings, w) {
				all.Warnings = append(all.Warnings, w)
			}
		}
		for _, f := range o.Plan.Forecasts {
			all.AddForecast(f)
		}
	}
	return &api.Outcome{Plan: all}
}
