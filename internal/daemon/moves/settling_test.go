package moves

import (
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
)

func TestWhoeverWaitsForAServiceHearsItsCauseAndNotWhatPassesOnTheWay(t *testing.T) {
	type look struct {
		at            time.Duration
		state, active string
	}
	const s, ms = time.Second, time.Millisecond
	for _, c := range []struct {
		name     string
		starting time.Duration
		looks    []look // none before the last ends the wait
		over     bool   // the last does
	}{
		{"it runs", 0, []look{{0, api.StateFailed, ""}, {20 * ms, api.StateStarting, "a"}, {30 * ms, api.StateActive, "a"}}, true},
		{"nobody has it for a moment, long after the order", 0, []look{{0, api.StateFailed, ""}, {20 * ms, api.StateStarting, "a"}, {4 * s, api.StateFailed, ""}}, false},
		{"it is granted late, where the log is slow", 0, []look{{0, api.StateFailed, ""}, {3 * s, api.StateFailed, ""}}, false},
		{"nobody takes it", 0, []look{{0, api.StateFailed, ""}, {6 * s, api.StateFailed, ""}}, true},
		{"its active has only just failed", 0, []look{{0, api.StateFailed, ""}, {20 * ms, api.StateStarting, "a"}, {4 * s, api.StateFailed, "a"}}, false},
		{"its active has failed and stays so", 0, []look{{0, api.StateStarting, "a"}, {4 * s, api.StateFailed, "a"}, {6 * s, api.StateFailed, "a"}}, true},
		{"it was started once more, and fails again", 0, []look{{0, api.StateFailed, "a"}, {s, api.StateStarting, "a"}, {4 * s, api.StateFailed, "a"}}, true},
		{"it has failed, and another node takes it", 0, []look{{0, api.StateFailed, "a"}, {s, api.StateFailed, ""}, {3 * s, api.StateFailed, "b"}}, false},
		{"it starts for long, and that is waited for", 0, []look{{0, api.StateStarting, "a"}, {time.Minute, api.StateStarting, "a"}}, false},
		{"it has moved, and starts for long", 300 * ms, []look{{0, api.StateMoving, "a"}, {s, api.StateStarting, "b"}, {2 * s, api.StateStarting, "b"}}, true},
		{"it is held", 0, []look{{0, api.StateHeld, ""}}, true},
	} {
		w, began := settling{vacancy: 6 * s, starting: c.starting}, time.Now()
		for i, l := range c.looks {
			if got, want := w.over(&api.Service{State: l.state, Active: l.active}, began.Add(l.at)), c.over && i == len(c.looks)-1; got != want {
				t.Errorf("%s: the wait is over at look %d: %v", c.name, i, got)
			}
		}
	}
}
