package moves

import (
	"context"
	"fmt"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
)

// Switchover is a planned move of a service within its site.
type Switchover struct {
	Kind    string // "switchover", "failover" or "failback"
	Request api.MoveRequest
	Service cluster.ServiceNo
	From    *state.Member
	Epoch   cluster.Epoch // before the move
	Fenced  bool          // the service requires fencing, so the move can power off From
	Began   time.Time
}

// Switchover moves a service from this node to another. It waits for the start only briefly: see ConfirmMoves.
func (m *Mover) Switchover(ctx context.Context, s Switchover, to string, p api.Progress) (*api.Outcome, error) {
	r := s.Request
	if p != nil {
		p(api.Step{N: 1, Of: 2, Text: "moving " + r.Service + " from " + s.From.Name + " to " + to})
	}
	if s.Fenced {
		m.recordRequest(ctx, s, to)
	}
	order := &decide.Order{Service: s.Service, To: to, What: s.Kind, By: r.Who, Reason: r.Reason}
	if api.RevertedMove(s.Kind, r.Reason) != "" {
		order.Trigger = state.TriggerRollback
	}
	done, err := m.env.Move(ctx, order)
	if err != nil {
		return nil, err
	}
	a := Arrival{Service: r.Service, To: to, Before: s.Epoch, Epoch: done.Epoch, Began: s.Began, Starting: BriefStart}
	return m.AwaitArrival(ctx, a, p)
}

// recordRequest adds an event, so that a later fence has a visible cause. The move does not depend on it.
func (m *Mover) recordRequest(ctx context.Context, s Switchover, to string) {
	ctx, cancel := m.clock.WithTimeout(ctx, time.Second)
	defer cancel()
	r := s.Request
	event := &state.Event{Kind: "move-requested", Object: r.Service, Severity: "info",
		Text: fmt.Sprintf("%s requested a %s of %s from %s to %s", r.Who, s.Kind, r.Service, s.From.Name, to)}
	if err := m.env.Record(ctx, r.Who, event); err != nil {
		m.log.Debug("cannot record the request of a move", "service", r.Service, "err", err)
	}
}

// FollowFenced calls forward, which asks the active node to run a switchover. If that node is powered off before it
// has replied, FollowFenced follows the move in the log.
func (m *Mover) FollowFenced(ctx context.Context, s Switchover, p api.Progress,
	forward func(context.Context) (*api.Outcome, error)) (*api.Outcome, error) {
	offAt := func() int64 {
		if from := m.env.Snapshot().State().Member(s.From.No); from != nil {
			return from.Fencing.OffAt
		}
		return 0
	}
	// The additional minute is for the lease to expire, and for the agent's result to be committed.
	before, limit := offAt(), m.env.Snapshot().State().Compiled().FenceTime(s.From.Name)+time.Minute
	call, cancel := m.clock.WithCancel(ctx)
	defer cancel()
	off := make(chan struct{})
	m.clock.Go(func() {
		if m.env.Await(call, func() bool { return offAt() > before }) {
			close(off)
			cancel() // a machine without power does not close its connections
		}
	})
	out, err := forward(call)
	if err == nil || ctx.Err() != nil || call.Err() == nil && api.AsError(err).Code != api.CodeUnreachable {
		return out, err
	}
	fencing, stop := m.clock.WithTimeout(ctx, limit)
	defer stop()
	if m.clock.Wait(fencing, off) != nil {
		return nil, err
	}
	r := s.Request
	commit.TellStep(p, "%s was fenced, because it had not released the shared resources of %s", s.From.Name, r.Service)
	a := Arrival{Service: r.Service, To: r.To, Before: s.Epoch, Began: s.Began, Starting: BriefStart}
	return m.AwaitArrival(ctx, a, p)
}
