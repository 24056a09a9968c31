package service

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/supervise/launch"
)

func TestASpecChangeFailsTheServiceIfItsProcessesCannotBeReplaced(t *testing.T) {
	withRig(t, "after-stop", func(r *rig) {
		r.serve()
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

func otherProgram(s *cluster.ServiceSpec) { s.Processes[0].Start = []string{"other"} }

func TestNewProcessesStartInTheRoleOfTheOldOnes(t *testing.T) {
	for _, c := range []struct {
		features string
		active   bool
		want     string
	}{
		{"data vip", true, "stop stop exit respec-data start-active"},
		{"hot", false, "stop stop exit guard start-standby"},
		{"", false, "stop exit guard"},
	} {
		withRig(t, c.features, func(r *rig) {
			if r.trace(); c.active {
				r.serve()
			}
			r.change(otherProgram)
			r.want(c.want)
			if r.wantHealth("ready"); r.Spec().Processes[0].Start == nil || r.LatestSpec() != r.Spec() {
				r.t.Errorf("%+v: the change is still pending", c)
			}
		})
	}
}

func TestAChangeThatIsRevertedWhileItIsQueuedRestartsNothing(t *testing.T) {
	withRig(t, "after-start", func(r *rig) {
		r.inject("after-start", errHangs)
		r.promote()
		r.trace()
		r.change(otherProgram)
		r.change(func(s *cluster.ServiceSpec) { s.Processes[0].Start, s.Priority = nil, 7 })
		time.Sleep(time.Second)
		if r.want(""); r.Spec().Priority != 7 {
			r.t.Error("the rest of the change was lost")
		}
	})
}

func TestNewProcessesDoNotStartIfAnOldOneIsLeft(t *testing.T) {
	withRig(t, "", func(r *rig) {
		r.serve()
		r.inject("exit", errInjected)
		r.change(otherProgram)
		r.want("stop stop exit")
		r.wantHealth("failed failover")
		if e, ended := r.MadeAnew(); !ended || !errors.Is(e.Err, errInjected) {
			r.t.Errorf("the runner has not ended with the error: %+v", e)
		}
		wantError(r.t, r.procs.(*crew).exchange(r.t.Context(), nil), "shutting down")
	})
}

func TestReplacingASupervisorCanBeCanceled(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	wantError(t, newCrew(nil).exchange(ctx, nil), "canceled")
}

func TestASpecChangeFailsTheServiceIfNoSupervisorCanBeCreated(t *testing.T) {
	withRig(t, "", func(r *rig) {
		r.serve()
		r.w.Supervise = nil // the real one needs a cgroup
		r.change(func(s *cluster.ServiceSpec) { s.Processes = nil })
		r.want("stop stop")
		r.wantHealth("failed failover")
	})
}
