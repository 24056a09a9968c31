package service

import (
	"context"
	"strings"
	"testing"
	"time"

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

func TestOnlyAHungOrFullServiceHasAShortStop(t *testing.T) {
	for _, c := range []struct {
		name                             string
		noResponse, givenUp, toEnd, full bool
		want                             bool
	}{
		{name: "failover without a response", noResponse: true, givenUp: true, want: true},
		{name: "failover after an error response", givenUp: true},
		{name: "switchover while it is starting", noResponse: true},
		{name: "move from a full disk", full: true, want: true},
		{name: "stop on a full disk", full: true, toEnd: true},
		{name: "stop by an operator", noResponse: true, givenUp: true, toEnd: true, want: true},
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

func TestEveryStopWaitsForTheVerdictOfACheckWithoutAResponse(t *testing.T) {
	for name, stop := range map[string]func(*rig){
		"switchover": func(r *rig) { r.postOrder(orderPrepare{epoch: 1}) },
		"stop":       func(r *rig) { r.postOrder(orderPrepare{epoch: 1, stop: true}) },
		"shutdown":   func(r *rig) { r.postOrder(orderPrepare{epoch: 1, stop: true, sync: true}) },
		"restart":    func(r *rig) { r.postOrder(orderRestart{ordered: true}) },
		"recreation": func(r *rig) { r.postOrder(orderRest{make(chan struct{})}) },
	} {
		for _, c := range []struct {
			before, after agent.State
			healthy, want string
		}{
			{agent.StateFailing, agent.StateFailed, "all", "stop-hung"},
			{agent.StateFailing, agent.StateFailed, "any", "stop"},
			{agent.StateFailing, agent.StateOK, "all", "stop"},
			{agent.StateFailing, agent.StateFailing, "all", "stop"},
			{agent.StateOK, agent.StateFailed, "all", "stop"}, // it does not respond because it is stopping
		} {
			withRig(t, "", func(r *rig) {
				r.useChecks(portCheck, cluster.CheckSpec{Name: "page", Kind: "http"}).Healthy = c.healthy
				report := func(s agent.State) {
					r.onCheck(agent.Status{Name: "page", State: s, LastOK: 1, Hung: s != agent.StateOK})
				}
				r.promote()
				r.trace()
				r.result("port", agent.StateOK)
				report(c.before)
				stop(r)
				time.Sleep(2 * time.Second)
				report(c.after)
				time.Sleep(3 * time.Second)
				if got := r.trace(); !strings.HasPrefix(got+" ", c.want+" ") || strings.Count(got, "stop") != 1 {
					r.t.Errorf("%s, %v: the calls are %q", name, c, got)
				}
			})
		}
	}
}

func TestAProgramThatABeforeStopHookSilencesIsStoppedGracefully(t *testing.T) {
	withRig(t, "before-stop may-fail", func(r *rig) {
		r.useChecks(cluster.CheckSpec{Name: "page", Kind: "http"})
		r.promote()
		r.trace()
		r.result("page", agent.StateOK)
		r.inject("before-stop", errHangs)
		r.OrderPrepare(decide.Prepare{Epoch: 1})
		r.want("before-stop")
		r.onCheck(agent.Status{Name: "page", State: agent.StateFailed, LastOK: 1, Hung: true})
		time.Sleep(2 * time.Second)
		r.want("stop DRAINED")
	})
}
