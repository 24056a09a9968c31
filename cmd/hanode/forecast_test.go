package main

import (
	"context"
	"testing"

	"github.com/hanode/hanode/internal/api"
)

func TestATimeoutDuringTheStartIsNoFailedMove(t *testing.T) {
	for state, fails := range map[string]bool{api.StepMoved: false, "waiting": true} {
		ctx, cancel := context.WithTimeout(t.Context(), 0)
		move := untilMoved(request{call: func(ctx context.Context, _ api.Order, p api.Progress) (*api.Outcome, error) {
			p(api.Step{State: state})
			return nil, ctx.Err()
		}}, "db")
		if out, err := move.call(ctx, api.Order{}, nil); (err != nil) != fails || !fails && out.ReadyMs != api.NotKnown {
			t.Errorf("after a step that is %s: %+v, %v", state, out, err)
		}
		cancel()
	}
}
