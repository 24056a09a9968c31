package service

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/hanode/hanode/failover/supervise"
	"github.com/hanode/hanode/failover/supervise/launch"
)

func TestASpecChangeFailsTheServiceIfItsProcessesCannotBeReplaced(t *testing.T) {
	withRig(t, "after-stop", func(r *rig) {
		r.serve()
		r.w.Supervise = func(supervise.Config) Supervisor { return rigProcesses{r} }
		r.w.run = func(context.Context, launch.Program) error { // the hook runs between the stop and the replacement
			r.inject("stop", errInjected)
			return nil
		}
		next := *r.Spec()
		next.Processes = slices.Clone(next.Processes)
		next.Processes[0].Start, next.OnFailure.Then = []string{"/bin/true"}, "stop"
		if err := r.ChangeSpec(next); err != nil {
			r.t.Fatal(err)
		}
		r.wantHealth("failed stop")
		if why := r.Runner.health.gaveUp; why != "cannot run the new processes: injected fault" {
			r.t.Errorf("the reason is %q", why)
		}
		if calls := r.trace(); strings.Contains(calls, "start") || len(r.Spec().Processes[0].Start) != 0 {
			r.t.Errorf("the new spec is in use after %q: %+v", calls, r.Spec().Processes)
		}
	})
}
