package services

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
	"github.com/hanode/hanode/failover/claim"
	"github.com/hanode/hanode/failover/forecast"
	"github.com/hanode/hanode/failover/plan"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/inventory"
	"github.com/hanode/hanode/internal/daemon/moves"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

// moving is what a planned move begins with, as this node sees it.
type moving struct {
	snapshot.Tenant
	epoch       cluster.Epoch
	leads       string
	to          *plan.Member
	refusal     *plan.Refusal
	cold        bool // the target is a hot standby that is not ready
	fenced      bool // the service requires fencing
	isolated    bool // this node cannot reach the active node, so it could not forward the request
	partitioned bool // the active node reports that it cannot reach the target, so its own plan may differ
}

func (b *Handlers) moving(service, to string) moving {
	c := b.Cluster.Detail(service)
	m := moving{Tenant: c.Tenant(service), leads: c.State().MemberName(c.Leader())}
	s := c.State().ServiceByName(service)
	if s == nil {
		return m
	}
	m.epoch, m.fenced = s.Lock.Epoch, s.Lock.Required
	view := c.View()
	view.Self = s.Lock.Holder.Node
	m.isolated = !m.Here && slices.ContainsFunc(view.Members, func(o plan.Member) bool {
		return o.No == view.Self && o.Own > commit.PassesWithin && !view.Silent(o.No)
	})
	if l, ok := c.Look(s.No); ok {
		m.to, m.refusal = view.Switchover(l.Facts, to)
		m.partitioned = m.to != nil && slices.ContainsFunc(view.Members, func(o plan.Member) bool { return o.No == view.Self && o.Cut.Has(m.to.No) })
		m.cold = m.to != nil && l.Facts.Spec != nil && l.Facts.Spec.Hot() && !l.Facts.Reports[m.to.No].Ready
	}
	return m
}

// move is a planned move: it is carried out by the active, which alone judges it if it can be asked.
func (b *Handlers) move(ctx context.Context, kind string, r api.MoveRequest, p api.Progress) (*api.Outcome, error) {
	if err := cmp.Or(b.Commits.CheckBase(ctx, r.Order), b.Commits.HeldHere(kind, r.Service)); err != nil {
		return nil, err
	}
	if r.Plan {
		if err := b.Commits.NoQuorum(); err != nil {
			return nil, err
		}
	}
	out, err := commit.Persist(ctx, p, func() (*api.Outcome, error) { return b.moveOnce(ctx, kind, r, p) })
	if refusal := new(plan.Refusal); errors.As(err, &refusal) {
		refusal.What = strings.Replace(refusal.What, "switchover of ", kind+" of ", 1)
		err = cmp.Or(b.Commits.NoQuorum(), err)
	}
	return out, moveError(err, r.Service)
}

func (b *Handlers) moveOnce(ctx context.Context, kind string, r api.MoveRequest, p api.Progress) (*api.Outcome, error) {
	began := time.Now()
	m := b.moving(r.Service, r.To)
	move := moves.Switchover{Kind: kind, Request: r, Service: m.No, From: m.Holder, Epoch: m.epoch, Fenced: m.fenced, Began: began}
	switch {
	case m.No == 0:
		return nil, api.NoService(r.Service)
	case r.To != "" && !slices.Contains(m.Nodes, r.To):
		return nil, api.Errorf(api.CodeNotFound, "%s is not a node of %s; choose one of %s", r.To, r.Service, strings.Join(m.Nodes, ", "))
	case m.Heard && !m.Here && !r.Plan && r.Via == "" && m.fenced:
		return b.Mover.FollowFenced(ctx, move, p, func(ctx context.Context) (*api.Outcome, error) {
			return b.passOn(ctx, m.Holder, kind, r, p)
		})
	case m.Heard && !m.Here && (!r.Plan || m.partitioned) && r.Via == "":
		return b.passOn(ctx, m.Holder, kind, r, p)
	case m.refusal != nil && m.refusal.NotInSync && !m.refusal.Soon && r.Plan && m.Heard && !m.Here && r.Via == "":
		return nil, commit.PreferRefusal(ctx, m.refusal, func(ctx context.Context) (*api.Outcome, error) { return b.passOn(ctx, m.Holder, kind, r, p) })
	case m.refusal != nil:
		return nil, m.refusal
	case m.Holder == nil || m.to == nil:
		return nil, api.Refusal(kind+" of "+r.Service+" refused", "the service has no active node", "hanode explain "+r.Service)
	case r.Plan && m.isolated:
		return nil, commit.Passing(api.Refusal(kind+" of "+r.Service+" refused", b.Self+" cannot reach the active node "+m.Holder.Name, "run the command on "+m.Holder.Name),
			m.Holder.Name, commit.PassesWithin)
	case r.Plan:
		warnings, err := b.chooseVerified(ctx, kind, r, &m, p)
		if err != nil {
			return nil, err
		}
		plan := movePlan(kind, r.Service, m.Holder.Name, m.to.Name, m.leads, forecast.Of(b.History(), r.Service, forecast.Switchover))
		plan.Warnings = slices.Concat(plan.Warnings, warnings, b.Mover.CheckNotes(ctx, r.Service))
		if m.fenced {
			plan.Warnings = append(plan.Warnings, m.Holder.Name+" is powered off if it cannot release the shared resources of "+r.Service+" in time")
		}
		if m.cold {
			plan.Warnings = append(plan.Warnings, "the hot standby on "+m.to.Name+" is not ready, so the outage also includes the time that it needs to start")
		}
		plan.Risk = b.Replicas.MoveRisk(ctx, inventory.Move{Service: r.Service, From: m.Holder.Name, To: m.to.Name})
		b.addFollowers(plan, r.Service, m.Holder.No, m.to.Name)
		return &api.Outcome{Service: r.Service, Plan: b.Commits.Based(plan)}, nil
	case !m.Here && r.Via != "":
		return nil, api.Errorf(api.CodeFailed, "%s is not active on %s; see hanode status", r.Service, b.Self)
	case !m.Here:
		return b.passOn(ctx, m.Holder, kind, r, p)
	}
	if _, err := b.chooseVerified(ctx, kind, r, &m, p); err != nil {
		return nil, err
	}
	// Its last heartbeat may be outdated, and the move leaves it as the only replica in sync (D8).
	if why := b.Replicas.WhyUnfit(ctx, r.Service, m.to.Name); why != "" {
		return nil, api.Refusal(kind+" of "+r.Service+" to "+m.to.Name+" refused", m.to.Name+" cannot use its replica: "+why,
			"try again when hanode status "+r.Service+" shows that "+m.to.Name+" can take over")
	}
	return b.Mover.Switchover(ctx, move, m.to.Name, p)
}

// addFollowers adds to the plan of a move the services that have to leave the node too, because of requires.
func (b *Handlers) addFollowers(p *api.Plan, service string, from cluster.MemberNo, to string) {
	st, moved := b.Cluster.Snapshot().State(), []string{service}
	for i := 0; i < len(moved); i++ {
		for _, s := range st.Services {
			stays := s.Stopped || s.Lock.Held || s.PausedUntil > time.Now().UnixMilli() || s.Lock.Holder.Node != from
			if spec := st.Compiled().Service(s.Name); !stays && spec != nil && slices.Contains(spec.Requires, moved[i]) && !slices.Contains(moved, s.Name) {
				moved, p.ExpectedMs = append(moved, s.Name), api.NotKnown
				outage, fate := forecast.Of(b.History(), s.Name, forecast.Switchover), ", so it moves too, or stops if the target cannot run it"
				if !slices.Contains(spec.Nodes, to) {
					outage = forecast.Forecast{Text: "unknown, because it cannot run on " + to}
					fate = fmt.Sprintf(", but %s is not one of its nodes, so it stops and the move fails. Choose another target, or first run hanode service stop %s", to, s.Name)
				}
				AddOutage(p, s.Name, outage)
				p.Warnings = append(p.Warnings, s.Name+" requires "+moved[i]+fate)
				if p.Risk.None() && claim.ReplicatesItself(spec) {
					p.Risk = api.RiskOf(claim.OwnData())
				}
			}
		}
	}
}

// chooseVerified is verifyTarget, but changes to another standby that passes if the request names no target.
func (b *Handlers) chooseVerified(ctx context.Context, kind string, r api.MoveRequest, m *moving, p api.Progress) ([]string, error) {
	warnings, refusal := b.verifyTarget(ctx, kind, r, *m, p)
	if refusal == nil || r.To != "" {
		return warnings, refusal
	}
	for _, node := range m.Nodes {
		other := b.moving(r.Service, node)
		if other.to == nil || node == m.to.Name || other.epoch != m.epoch {
			continue
		}
		if warnings, err := b.verifyTarget(ctx, kind, r, other, p); err == nil {
			*m = other
			return warnings, nil
		}
	}
	return nil, refusal
}

// verifyTarget runs the checks of hanode verify that can refuse a move. A failover is not verified, because its active node is unhealthy.
func (b *Handlers) verifyTarget(ctx context.Context, kind string, r api.MoveRequest, m moving, p api.Progress) (warnings []string, _ error) {
	if kind == "failover" || m.Holder == nil || m.to == nil {
		return nil, nil
	}
	return b.Verifier.VerifyMoves(ctx, r.Order, kind+" of "+r.Service+" to "+m.to.Name, p, inventory.Move{Service: r.Service, From: m.Holder.Name, To: m.to.Name})
}

func moveError(err error, service string) error {
	switch {
	case err == nil, errors.As(err, new(*api.Error)), errors.As(err, new(*plan.Refusal)):
		return commit.RefusalOf(err)
	case errors.Is(err, context.DeadlineExceeded):
		return api.Errorf(api.CodeTimeout, "the move of %s has not finished yet; to see its state, run hanode explain %s", service, service)
	}
	return api.Errorf(api.CodeFailed, "%v; see hanode explain %s", err, service)
}

func movePlan(kind, service, from, to, leader string, f forecast.Forecast) *api.Plan {
	p := &api.Plan{Order: fmt.Sprintf("%s of %s, %s to %s", kind, service, from, to), Steps: []api.Step{
		{N: 1, Of: 4, Text: "check that " + to + " can take over", Who: []string{from}},
		{N: 2, Of: 4, Text: "stop " + service + " on " + from, Who: []string{from}, TookMs: api.Ms(f.Stop)},
		{N: 3, Of: 4, Text: "promote " + to, Who: []string{leader}},
		{N: 4, Of: 4, Text: "start " + service + " on " + to, Who: []string{to}, TookMs: api.Ms(f.Start)}}}
	p.ExpectedMs = AddOutage(p, service, f)
	return p
}

// passOn asks the active to carry an order out.
func (b *Handlers) passOn(ctx context.Context, m *state.Member, kind string, r api.MoveRequest, p api.Progress) (*api.Outcome, error) {
	c := b.Peers.Forward(m)
	defer c.Close()
	r.SkipVerify = r.SkipVerify && m.Level >= state.KnowsMachines // an older member verifies nothing, and refuses the key
	switch kind {
	case "failover":
		return api.OpFailover.Call(ctx, c, r, p)
	case "failback":
		return api.OpFailback.Call(ctx, c, r, p)
	}
	return api.OpSwitchover.Call(ctx, c, r, p)
}

func (b *Handlers) Switchover(ctx context.Context, r api.MoveRequest, p api.Progress) (*api.Outcome, error) {
	return b.Mover.ConfirmMoves(ctx, "switchover", r, p, func() ([]*api.Outcome, error) { return single(b.move(ctx, "switchover", r, p)) })
}

func single(out *api.Outcome, err error) ([]*api.Outcome, error) { return []*api.Outcome{out}, err }

// Begin is moves.Mover.Begin, for the other handlers.
func (b *Handlers) Begin(ctx context.Context, o api.Order, c moves.Change) *moves.Change {
	return b.Mover.Begin(ctx, o, c)
}

// IsUnhealthyOn reports what the last heartbeat of a node says about a service.
func (b *Handlers) IsUnhealthyOn(service, node string) bool {
	c := b.Cluster.Detail(service)
	look, ok := c.Look(c.Tenant(service).No)
	m := c.State().MemberByName(node)
	return ok && m != nil && look.Facts.Reports[m.No].Unhealthy
}

// Failover never loses: a clean move where the active can be asked; otherwise the group takes over by itself within the in-sync set.
func (b *Handlers) Failover(ctx context.Context, r api.MoveRequest, p api.Progress) (*api.Outcome, error) {
	if err := cmp.Or(b.Commits.CheckBase(ctx, r.Order), b.Commits.HeldHere("failover", r.Service)); err != nil {
		return nil, err
	}
	if r.RestartFirstMs != 0 {
		return b.failoverAfterRestart(ctx, r, p)
	}
	return b.Mover.ConfirmMoves(ctx, moves.KindFailover, r, p, func() ([]*api.Outcome, error) {
		out, lost, err := b.failoverLost(ctx, r, p)
		if err == nil && !lost {
			out, err = b.move(ctx, "failover", r, p)
		}
		return single(out, err)
	})
}
