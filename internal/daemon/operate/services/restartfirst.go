package services

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/moves"
)

// maxRestartFirst bounds the restart that precedes a failover.
const maxRestartFirst = time.Hour

// failoverAfterRestart restarts the service on its active node, and fails over only if it does not become healthy there in time.
func (b *Handlers) failoverAfterRestart(ctx context.Context, r api.MoveRequest, p api.Progress) (*api.Outcome, error) {
	limit := r.RestartFirstMs.D()
	if limit < time.Second || limit > maxRestartFirst {
		return nil, api.Errorf(api.CodeUsage, "the time limit for the restart is %s, but must be between 1s and %s", limit, maxRestartFirst)
	}
	r.RestartFirstMs = 0
	m := b.moving(r.Service, r.To)
	if m.No == 0 || m.Everywhere || m.Stopped || !m.Heard || r.To != "" && (r.To == m.Name() || !slices.Contains(m.Nodes, r.To)) {
		return b.Failover(ctx, r, p) // there is nothing to restart, or the request is refused
	}
	if r.Plan {
		return b.planRestartFirst(ctx, r, m, limit, p)
	}
	from := m.Name()
	commit.TellStep(p, "restarting %s on %s", r.Service, from)
	r.Base = 0 // it was checked, and the restart changes it
	attempt, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	out, err := b.restart(attempt, api.ServiceRequest{Order: api.Order{Who: r.Who, Reason: r.Reason}, Service: r.Service, Action: api.ActionRestart}, nil)
	now := b.moving(r.Service, r.To)
	switch {
	case ctx.Err() != nil:
		return nil, api.Errorf(api.CodeTimeout, "the restart of %s has not finished, and no failover was started; see hanode explain %s", r.Service, r.Service)
	case now.Holder != nil && now.Name() != from: // on_failure was quicker
		return b.Mover.AwaitArrival(ctx, moves.Arrival{Service: r.Service, Before: m.epoch, Epoch: now.epoch, Began: time.Now()}, p)
	case err == nil:
		out.Text = fmt.Sprintf("%s is healthy on %s after a restart, so it was not moved", r.Service, from)
		return out, nil
	}
	// The confirmed plan was made before the restart, and did not state this risk.
	if l, err := b.lost(r.Service); err == nil && l.stale != "" && (l.handsOver || !l.alive) {
		return nil, api.Refusal("failover of "+r.Service+" refused", "the restart did not help, and "+l.stale+" is not ready as a standby, so its data may be outdated", "").
			Offer("to promote it anyway,", api.OpFailover.Command(api.MoveRequest{Service: r.Service, To: r.To}))
	}
	if errors.Is(attempt.Err(), context.DeadlineExceeded) {
		commit.TellStep(p, "%s did not become healthy on %s within %s; failing over", r.Service, from, limit)
	} else {
		commit.TellStep(p, "the restart on %s did not help (%s); failing over", from, api.AsError(err).What)
	}
	return b.Failover(ctx, r, p)
}

func (b *Handlers) planRestartFirst(ctx context.Context, r api.MoveRequest, m moving, limit time.Duration, p api.Progress) (*api.Outcome, error) {
	out, err := b.Failover(ctx, r, p)
	if m.refusal != nil { // the restart is still possible
		out, err = b.Desire(ctx, r.Order, r.Service, "restart", 0)
		if err == nil && out.Plan != nil {
			out.Plan.Warnings = append(out.Plan.Warnings, "if the restart fails, no failover is possible: "+m.refusal.Why)
		}
		return out, err
	}
	if err != nil || out.Plan == nil {
		return out, err
	}
	restart := api.Step{Text: fmt.Sprintf("restart %s on %s, and finish if it is healthy within %s", r.Service, m.Name(), limit), Who: []string{m.Name()}}
	out.Plan.Steps = append([]api.Step{restart}, out.Plan.Steps...)
	for i := range out.Plan.Steps {
		out.Plan.Steps[i].N, out.Plan.Steps[i].Of = i+1, len(out.Plan.Steps)
	}
	out.Plan.Warnings = append(out.Plan.Warnings, fmt.Sprintf("the restart adds up to %s to the outage", limit))
	return out, nil
}
