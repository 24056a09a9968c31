package node

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/hanode/hanode/cluster/raft"
	"github.com/hanode/hanode/cluster/state"
)

func TestATimelineIsRetriedWithoutRepeatingItsSteps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		results := []error{errors.New("no leader"), raft.ErrUnknownOutcome{}, nil}
		var steps []int
		err := commitTimeline(t.Context(), func(_ context.Context, c *state.Command) (state.Outcome, error) {
			if c.Decision.ReadyMs != 7 {
				t.Errorf("attempt %d has no time: %+v", len(steps), c.Decision)
			}
			steps = append(steps, len(c.Decision.Steps))
			return state.Outcome{}, results[len(steps)-1]
		}, state.Decision{ID: 1, ReadyMs: 7, Steps: []state.Step{{What: "ready"}}})
		if err != nil || !slices.Equal(steps, []int{1, 1, 0}) {
			t.Errorf("steps per attempt: %v, %v", steps, err)
		}
	})
}
