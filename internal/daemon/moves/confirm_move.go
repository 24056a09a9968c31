package moves

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/plan"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
)

// moveBackWithin is how long a rollback waits for the previous node to be in sync and ready.
const moveBackWithin = 30 * time.Second

// undoMove is an ordinary switchover, so it loses no data that hanode replicates. An automatic failover may get there first.
func (c *Change) undoMove(ctx context.Context, service string) (_ string, err error) {
	m := c.m
	if first := c.leader(service); first != service {
		was, now := c.Before[first].Active, m.env.Snapshot().Tenant(first)
		if plan.KeepsOwnState(m.state().Compiled().Service(first)) && now.Name() != was {
			return "", api.Refusal("rollback refused", service+" requires "+first+", which replicates its own data",
				fmt.Sprintf("when %s has that data, run hanode switchover %s --to %[1]s", was, first))
		}
		service = first
	}
	r := api.MoveRequest{Order: api.Order{Who: c.Who, Reason: rollbackOf + "the " + c.String(), SkipVerify: true},
		Service: service, To: c.Before[service].Active}
	failed := m.env.Snapshot().Tenant(r.Service)
	if m.policyStop(r.Service) != "" && !c.yieldsToOperator() {
		if err := m.startElsewhere(ctx, r, failed.Name()); err != nil {
			return "", err
		}
	}
	for began := m.clock.Now(); ; _ = m.clock.Sleep(ctx, 5*confirmEvery) {
		now := m.env.Snapshot()
		switch t := now.Tenant(r.Service); {
		case t.Name() == r.To:
			return r.Service + " is back on " + r.To, nil
		case t.Holder != nil && t.Name() != failed.Name(): // a later move takes precedence
			return r.Service + " has moved to " + t.Name(), nil
		case c.yieldsToOperator():
			return "", api.Refusal("rollback refused", service+" is paused or held, or an operator has run another command since the failback", "")
		case err != nil && (m.since(began) > moveBackWithin || now.Err() != nil || ctx.Err() != nil):
			return "", err
		}
		if _, err = m.Ops.Switchover(ctx, r, nil); err == nil {
			return r.Service + " is back on " + r.To, nil
		}
	}
}

// failedStart is the failure of a service on the target of a move. why is a sentence, or empty.
type failedStart struct{ service, node, why string }

// recordFailedStarts keeps the status from relying on the targets that services had to leave again. A cold standby looks
// healthy as soon as the service has left it.
func (c *Change) recordFailedStarts(ctx context.Context, starts []failedStart) {
	if c.Kind == KindApply { // the spec is the more likely cause
		return
	}
	for _, d := range c.m.state().Decisions { // a failover can be faster than the rollback
		if d.ID > c.Decision && d.ServiceFailed() && slices.Contains(c.services, d.Service) && c.required(d.Service) == "" {
			starts = append(starts, failedStart{d.Service, d.From, fmt.Sprintf("%s was not healthy on %s: %s", d.Service, d.From, d.Reason)})
		}
	}
	for _, f := range starts {
		now := c.m.env.Snapshot()
		t := now.Tenant(f.service)
		if was, served := c.Before[f.service]; !served || f.node == was.Active || f.node == t.Name() {
			continue
		}
		sentence := fmt.Sprintf("After the %s, %s", c, cmp.Or(f.why, f.service+" was not healthy on "+f.node))
		cmd := now.State().StartTest(now.State().Compiled().Service(f.service), f.node, false, sentence)
		if cmd == nil {
			continue
		}
		brief, cancel := c.m.clock.WithTimeout(ctx, timelineWithin)
		_, err := c.m.env.Commit(brief, cmd)
		if cancel(); err != nil {
			c.m.log.Warn("cannot record a failed start", "service", f.service, "node", f.node, "err", err)
			return
		}
	}
}

// yieldsToOperator reports whether the change is an automatic failback whose service an operator has taken charge of.
func (c *Change) yieldsToOperator() bool {
	return c.Who == byPolicy && (c.m.isPinned(c.Service) || c.m.isPinned(c.leader(c.Service)) || c.isSuperseded())
}

// startElsewhere starts a service that on_failure has stopped, and briefly keeps it off the node where it failed.
func (m *Mover) startElsewhere(ctx context.Context, r api.MoveRequest, failedOn string) error {
	if failedOn != r.To {
		avoid := &state.Avoid{Service: r.Service, Node: failedOn, Until: m.clock.Now().Add(moveBackWithin).UnixMilli(), Who: r.Who}
		if _, err := m.env.Commit(ctx, commit.Signed(r.Order, &state.Command{Avoid: avoid})); err != nil {
			return err
		}
	}
	_, err := m.Ops.Desire(ctx, r.Order, r.Service, "run", 0)
	return err
}

// ConfirmMoves calls run, which moves one or more services, and waits until they serve clients. It moves back those that
// fail on their targets, and returns the last outcome. Only the node that received the command waits, and only after
// all moves, so that the services start in parallel.
func (m *Mover) ConfirmMoves(ctx context.Context, kind string, r api.MoveRequest, p api.Progress,
	run func() ([]*api.Outcome, error)) (*api.Outcome, error) {
	if r.All {
		r.Service = ""
	}
	c := cmp.Or(m.Begin(ctx, r.Order, Change{Kind: kind, Service: r.Service}), &Change{m: m, Kind: kind, Began: m.clock.Now()})
	defer c.End()
	moved, err := run()
	switch {
	case err != nil && !r.All && api.AsError(err).Code == api.CodeRefused:
		return nil, err
	case err != nil:
		moved = nil
	case r.Plan || r.Via != "" || !api.WaitsUntilReady(ctx):
		return moved[len(moved)-1], nil
	}
	if len(c.Before) > 0 {
		ctx = context.WithoutCancel(ctx) // see Confirm
	}
	progress := func(s api.Step) {
		if s.AtMs = api.Ms(m.since(c.Began)); p != nil {
			p(s)
		}
	}
	c.selectMoved(ctx, moved, progress)
	if err != nil && len(c.services) > 0 { // the client may time out before the final result
		progress(api.Step{Text: summary(api.AsError(err)), State: "failed"})
	}
	if err := cmp.Or(c.confirm(ctx, progress), err); err != nil {
		return nil, err
	}
	var out *api.Outcome
	for _, out = range moved {
		// It may have been starting when run returned, or have left its target since.
		if t := m.env.Snapshot().Tenant(out.Service); out.Epoch != 0 && (out.ReadyMs < 0 || t.Stopped || t.Name() != out.To) {
			epoch := cluster.Epoch(out.Epoch)
			a := Arrival{Service: out.Service, To: out.To, Before: epoch - 1, Epoch: epoch, Began: c.Began, Starting: BriefStart}
			if out, err = m.AwaitArrival(ctx, a, nil); err != nil {
				return nil, err
			}
		}
	}
	out.Text = WithNotes(out.Text, c.caveats(ctx)...)
	return out, nil
}

// selectMoved is selectServices, but includes the services that were not serving clients before they moved.
func (c *Change) selectMoved(ctx context.Context, moved []*api.Outcome, p api.Progress) {
	for _, out := range moved {
		c.m.awaitEpoch(ctx, out)
	}
	c.selectServices()
	waiting := ""
	for _, out := range moved {
		if out.Epoch != 0 && !slices.Contains(c.services, out.Service) {
			c.services = append(c.services, out.Service)
		}
		if out.Epoch != 0 && out.ReadyMs < 0 {
			waiting = fmt.Sprintf("%s has moved to %s; waiting until it is ready", out.Service, out.To)
		}
	}
	if waiting == "" {
		return
	}
	if len(moved) > 1 {
		waiting = fmt.Sprintf("%d services have moved; waiting until they are ready", len(moved))
	}
	p(api.Step{N: 2, Of: 2, Text: waiting, State: api.StepMoved})
}

// awaitEpoch gives this node's log a moment to learn of a move that another node has run.
func (m *Mover) awaitEpoch(ctx context.Context, out *api.Outcome) {
	ctx, cancel := m.clock.WithTimeout(ctx, commit.PassesWithin)
	defer cancel()
	m.env.Await(ctx, func() bool {
		s := m.env.Snapshot().State().ServiceByName(out.Service)
		return s == nil || uint64(s.Lock.Epoch) >= out.Epoch
	})
}

// undoDrain moves only the failed service back, because another move would interrupt the others again.
func (c *Change) undoDrain(ctx context.Context, service string) (string, error) {
	now := c.m.env.Snapshot()
	switch n := now.State().MemberByName(c.Node); {
	case n == nil || n.No != now.Self() && !now.Alive(n.No):
		return "", fmt.Errorf("%s is unreachable", c.Node)
	case n.Drained && c.WasDrained:
		return "", api.Refusal("rollback refused", c.Node+" was already drained", "to allow services on it again, run hanode member undrain "+c.Node)
	case n.Drained:
		r := api.MemberRequest{Order: api.Order{Who: c.Who, Reason: rollbackOf + "the drain"}, Name: c.Node}
		if _, err := c.m.Ops.Undrain(ctx, r, nil); err != nil {
			return "", err
		}
	}
	_, err := c.undoMove(ctx, service)
	return c.Node + " is no longer drained", err
}
