package node

import (
	"context"
	"errors"
	"time"

	"github.com/hanode/hanode/cluster/raft"
	"github.com/hanode/hanode/cluster/state"
)

const timelineRetry = 250 * time.Millisecond

// commitTimeline adds the steps and times of a start to its decision, and retries until ctx ends. A node that has just
// rejoined can be granted a service before it knows the leader, and status and forecasts depend on the time to readiness.
func commitTimeline(ctx context.Context, commit func(context.Context, *state.Command) (state.Outcome, error), d state.Decision) error {
	for {
		attempt := d
		_, err := commit(ctx, &state.Command{Who: "policy", Decision: &attempt})
		if err == nil {
			return nil
		}
		if errors.As(err, new(raft.ErrUnknownOutcome)) {
			d.Steps = nil // they would be appended twice; the times are only overwritten
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(timelineRetry):
		}
	}
}
