package data

import (
	"fmt"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/replication/server"
)

// noteRewind tells the programs whether a rewind is under way, so that no hot process runs on its files (R5). mu is held.
func (v *Copy) noteRewind() {
	if p, ok := v.Programs.(interface{ NoteRewind(bool) }); ok {
		p.NoteRewind(v.facts.Rewind.Number != 0 || v.last.Patch)
	}
}

// raiseRewindFailed raises the alarm for a promotion that could not apply its patch. It is cleared when this replica no longer has one.
func (v *Copy) raiseRewindFailed(led *server.Led) {
	for _, r := range led.Rewinds {
		if r.Outcome == cluster.RewindFailed {
			v.Raise(alarm.RewindFailed, v.Service, r.Why)
		}
	}
}

// rewindSteps words what a promotion did about rewinds, for the timeline of the move.
func rewindSteps(led *server.Led) (out []state.Step) {
	for _, r := range led.Rewinds {
		step := state.Step{Kind: state.StepOther, What: fmt.Sprintf("rewind %d aborted, nothing was changed", r.Number), Detail: r.Why}
		if r.Outcome == cluster.Rewound {
			step.What, step.Detail = fmt.Sprintf("rewind %d completed", r.Number), fmt.Sprintf("%s, %s", api.Counted(r.Files, "file"), human.Bytes(r.Bytes))
		}
		out = append(out, step)
	}
	return out
}
