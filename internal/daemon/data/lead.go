package data

import (
	"context"
	"fmt"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/replication/server"
)

// Lead makes the volumes writable in an epoch, and tells what that took.
func (v *Copy) Lead(ctx context.Context, e cluster.Epoch, current func() bool) ([]state.Step, error) {
	led, err := v.promote(ctx, e, current)
	if err != nil {
		v.raiseRewindFailed(&led)
		return nil, err
	}
	return stepsOf(&led, len(v.Spec().Volumes) > 0), nil
}

// stepsOf words a promotion for the time line of the move.
func stepsOf(led *server.Led, volumes bool) (out []state.Step) {
	step := func(kind state.StepKind, what, detail string) {
		out = append(out, state.Step{Kind: kind, What: what, Detail: detail})
	}
	if led.RolledBack {
		step(state.StepOther, "incomplete resync rolled back to the last consistent state", "")
	}
	out = append(out, rewindSteps(led)...)
	for _, note := range led.Images {
		step(state.StepOther, note, "")
	}
	if volumes {
		step(state.StepData, "volumes writable ("+api.Counted(int64(led.Applied), "operation")+" replayed)", fmt.Sprintf("position %d,%d,%d", led.Pos.Epoch, led.Pos.Gen, led.Pos.Seq))
	}
	for _, r := range led.Regions {
		if r.Number == 0 {
			step(state.StepData, "region "+r.Name+" is empty", "it was never checkpointed, or its images were lost when the hosts restarted")
			continue
		}
		step(state.StepData, "region "+r.Name+" restored",
			fmt.Sprintf("checkpoint %d (%s), taken %s ago, and %s", r.Number, human.Bytes(r.Size), human.Duration(time.Duration(r.AgeMs)*time.Millisecond), api.Counted(int64(r.Records), "log record")))
	}
	for _, l := range led.Left {
		step(state.StepOther, l, "")
	}
	return out
}
