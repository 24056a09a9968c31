package service

import (
	"context"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/agent"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
)

// stopRecorder records whether the processes were stopped as hung ones.
type stopRecorder struct {
	ended
	hung bool
}

func (p *stopRecorder) StopHung(context.Context) error {
	p.hung = true
	return nil
}

func (p *stopRecorder) Start(context.Context, string, cluster.Epoch) error { return context.Canceled }

func TestOnlyAFailoverOfAHungOrFullServiceShortensTheStop(t *testing.T) {
	for _, c := range []struct {
		name                             string
		noResponse, givenUp, toEnd, full bool
		want                             bool
	}{
		{name: "failover without a response", noResponse: true, givenUp: true, want: true},
		{name: "failover after an error response", givenUp: true},
		{name: "switchover while restarts remain", noResponse: true},
		{name: "move from a full disk", full: true, want: true},
		{name: "stop on a full disk", full: true, toEnd: true},
		{name: "stop by an operator", noResponse: true, givenUp: true, toEnd: true},
	} {
		procs := new(stopRecorder)
		s := bare(t, procs, func(decide.Event) {})
		s.active.Store(true)
		s.epoch.Store(1)
		s.checks = map[string]agent.Status{"page": {Name: "page", State: agent.StateFailed, Hung: c.noResponse}}
		s.health.byCheck = c.givenUp
		if c.full {
			s.Needs.SetFull(s.w.Now().Add(-fullLasts), "full")
		}
		if err := s.makeReadyToMove(t.Context(), orderPrepare{epoch: 1, stop: c.toEnd}); err != nil || procs.hung != c.want {
			t.Errorf("%s: stopped as hung: %v, %v", c.name, procs.hung, err)
		}
	}
}

func TestAHungServiceThatCannotBeStoppedIsNotHandedOver(t *testing.T) {
	withRig(t, "check", func(r *rig) {
		r.serve()
		r.onCheck(agent.Status{Name: "c", State: agent.StateFailed, Hung: true})
		r.inject("stop-hung", errInjected)
		r.OrderPrepare(decide.Prepare{Epoch: 1})
		r.want("stop-hung NOT-DRAINED")
	})
}

func TestAHungServiceIsRestartedPromptlyWithAnAlarm(t *testing.T) {
	for _, hung := range []bool{true, false} {
		procs, alarmed := new(stopRecorder), false
		s := bare(t, procs, func(decide.Event) {})
		s.w.Raise = func(k *alarm.Kind, _ string, _ ...any) { alarmed = k == alarm.Down && !procs.hung }
		s.Spec().Checks = []cluster.CheckSpec{{Name: "page"}}
		s.active.Store(true)
		s.checks = map[string]agent.Status{"page": {Name: "page", State: agent.StateFailed, Hung: hung}}
		if s.restartProcesses(t.Context(), orderRestart{why: "check page"}); procs.hung != hung || alarmed != hung {
			t.Errorf("hung: %v, stopped as hung: %v, alarm before the stop: %v", hung, procs.hung, alarmed)
		}
	}
}
