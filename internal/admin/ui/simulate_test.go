package ui

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/api"
)

func TestASimulationSaysWhenRunsAreMissing(t *testing.T) {
	for runs, want := range map[int]bool{7: true, 100: false} {
		var out strings.Builder
		Simulation(&out, &api.Simulation{Runs: runs, RunsRequested: 100}, Options{})
		if got := strings.Contains(out.String(), "incomplete: The timeout expired after"); got != want {
			t.Errorf("%d of 100 runs:\n%s", runs, &out)
		}
	}
}
