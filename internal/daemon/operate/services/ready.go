package services

import (
	"context"
	"fmt"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
)

// readyWithin bounds how long a move waits for its services to become ready. It is below the default --timeout of the commands.
const readyWithin = 10 * time.Minute

// untilReady waits until the services that have moved are ready, and returns the outcome of the last one.
//
// A service that is still starting when its start_timeout or readyWithin has passed is not an error: the move is done, and
// scripts follow it with "hanode wait". Only the node that took the command waits, so that several services start in parallel.
func (b *Handlers) untilReady(ctx context.Context, o api.Order, began time.Time, p api.Progress, moves ...*api.Outcome) (*api.Outcome, error) {
	last := moves[len(moves)-1]
	if o.Plan || o.Via != "" || !api.WaitsUntilReady(ctx) {
		return last, nil
	}
	if p != nil {
		p = since(began, p)
	}
	told := false
	for _, m := range moves {
		if last = m; m.ReadyMs >= 0 || m.Epoch == 0 {
			continue
		}
		if p != nil && !told {
			text := fmt.Sprintf("%s has moved to %s; waiting until it is ready", m.Service, m.To)
			if len(moves) > 1 {
				text = fmt.Sprintf("%d services have moved; waiting until they are ready", len(moves))
			}
			p(api.Step{N: 2, Of: 2, Text: text, State: api.StepMoved})
			told = true
		}
		// UntilService fails after Patience, so the wait for a slow start has to end first.
		bound := max(min(readyWithin-time.Since(began), b.Reporter.Patience(m.Service)-30*time.Second), startsWhile)
		var err error
		if last, err = b.moved(ctx, m.Service, m.To, cluster.Epoch(m.Epoch-1), decide.OrderDone{Epoch: cluster.Epoch(m.Epoch)}, began, bound, p); err != nil {
			return nil, err
		}
	}
	return last, nil
}

// since gives each step its time since the command began.
func since(began time.Time, p api.Progress) api.Progress {
	return func(s api.Step) {
		s.AtMs = api.Ms(time.Since(began))
		p(s)
	}
}
