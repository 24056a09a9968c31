package service

import (
	"slices"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/agent"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/base/page"
)

func TestABumpReachesThePageWithoutExtendingIt(t *testing.T) {
	s := bare(t, new(started), func(decide.Event) {})
	s.Page.Set(1, 100, page.Active)
	s.Bump(decide.Bumped{Service: 1, Epoch: 2})
	if p := s.Page.Last(); p.Epoch != 2 || p.Deadline != 100 || p.State != page.Active {
		t.Errorf("after a Bump to epoch 2 the page is %+v", p)
	}
	s.Page.Set(2, 0, page.Fenced)
	if s.Bump(decide.Bumped{Service: 1, Epoch: 3}); s.Page.Last().State != page.Fenced {
		t.Error("a Bump reopens a fenced page")
	}
}

func TestALateDeadlineIsReportedToTheCore(t *testing.T) {
	s := bare(t, new(started), func(decide.Event) {})
	var told []decide.Event
	s.w.StepNow = func(e decide.Event) { told = append(told, e) }
	s.w.Now = func() cluster.Instant { return 200 }
	s.Page.Set(1, 201, page.Active)
	if s.ExtendPage(decide.Extend{Service: 1, Epoch: 1, Deadline: 300}); told != nil {
		t.Fatalf("a deadline in time is reported as %+v", told)
	}
	s.w.Now = func() cluster.Instant { return 300 }
	if s.ExtendPage(decide.Extend{Service: 1, Epoch: 1, Deadline: 400}); !slices.Equal(told, []decide.Event{decide.Lapsed{Service: 1, Epoch: 1}}) {
		t.Errorf("a program may have seen the deadline pass, and the core is told %+v", told)
	}
}

func TestChecksDoNotJudgeATenureThatTheRunnerHasNotBegun(t *testing.T) {
	var told decide.Health
	s := bare(t, new(started), func(e decide.Event) { told = e.(decide.Health) })
	s.w.Look, s.w.Raise = func() {}, func(*alarm.Kind, string, ...any) {}
	s.terms.Store(&cluster.ServiceSpec{
		Processes: []cluster.ProcessSpec{{Name: "p", StartTimeout: time.Minute}},
		Checks:    []cluster.CheckSpec{{Name: "alive", From: []string{"active"}}},
		OnFailure: cluster.OnFailure{Then: "failover"},
	})
	failed := agent.Status{Name: "alive", State: agent.StateFailed}
	start := func(epoch cluster.Epoch) {
		s.beginTimeline(orderOpen{epoch: epoch, at: 1})
		s.noteUp()
		s.onCheck(agent.Status{Name: "alive", State: agent.StateOK, LastOK: 1})
	}
	s.Extend(decide.Extend{Service: 1, Epoch: 1, Deadline: 100, First: true})
	start(1)
	s.active.Store(false) // fenced; the runner is still killing the processes when the next lease is granted
	s.Extend(decide.Extend{Service: 1, Epoch: 2, Deadline: 200, First: true})
	if s.onCheck(failed); told.Unhealthy || told.GaveUp != "" {
		t.Fatalf("the service has not been started in this tenure, but is reported as %+v", told)
	}
	start(2)
	if s.onCheck(failed); !told.Unhealthy {
		t.Errorf("a check failed after the service had been ready, but it is reported as %+v", told)
	}
}

func TestTheOutageIncludesTheTimeBeforeTheGrantOfTheSameTenure(t *testing.T) {
	for epoch, want := range map[cluster.Epoch]int64{1: 5000, 4: 1} {
		withRig(t, "", func(r *rig) {
			r.BeginTenure(decide.Begin{Epoch: 1, Since: 3 * time.Second})
			time.Sleep(2 * time.Second)
			lease := r.lease()
			lease.Epoch, lease.Grant = epoch, epoch
			r.Extend(lease)
			r.wantHealth("ready")
			if grant, _ := r.Serving(); grant != epoch || r.decision.OutageMs != want || r.Page.Last().TTL != rigLease {
				r.t.Errorf("epoch %d: grant %d, outage %d ms, page %+v", epoch, grant, r.decision.OutageMs, r.Page.Last())
			}
		})
	}
}
