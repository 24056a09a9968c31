package service

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/agent"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/supervise"
)

func TestAServiceThatEndsAgainAndAgainIsDownAndNotActiveByTurns(t *testing.T) {
	var told decide.Health
	now := cluster.Instant(1e9)
	s := bare(t, new(ended), func(e decide.Event) { told = e.(decide.Health) })
	s.w.Now = func() cluster.Instant { return now }
	s.active.Store(true)
	s.openedAt = now
	words := supervise.NewWords()
	words.Note([]byte("cannot read db.conf\n"))
	words.End()
	for range 3 {
		s.noteUp()
		s.noteReady("processes run")
		now += 1e9
		s.onProcess(supervise.Event{Kind: supervise.GaveUp, Role: supervise.Active, Process: "p", Reason: "exited with status 3", Then: "failover", Words: words})
		s.stopForRestart(t.Context(), s.procs.Stop)
		s.Tend(now)
		if !told.Unhealthy || told.Ready {
			t.Fatalf("it is being started again, and its node says %+v", told)
		}
	}
	if why := s.WhyDown(); !strings.Contains(why, "exited with status 3") || !strings.Contains(why, "cannot read db.conf") {
		t.Errorf("the cause is %q", why)
	}
	s.halted.Store(false)
	s.noteUp()
	s.noteReady("processes run")
	s.Tend(now)
	if !told.Unhealthy {
		t.Error("it is called well as soon as it runs")
	}
	atOnce := s.Recovering()
	if now = now.Add(time.Second); atOnce || !s.Recovering() {
		t.Errorf("recovering at once: %v, after a second: %v", atOnce, s.Recovering())
	}
	now = now.Add(provesItself - time.Second)
	if s.Tend(now); told.Unhealthy || s.Recovering() || !told.Ready || s.WhyDown() != "" {
		t.Errorf("it has run for a while, and its node says %+v: %s", told, s.WhyDown())
	}
}

func TestTheCauseHasTheLastWordsOfAProgramAlsoWhereTheMachineIsBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := bare(t, new(ended), func(decide.Event) {})
		s.active.Store(true)
		words := supervise.NewWords()
		words.Note([]byte("reading app.conf"))
		go func() {
			time.Sleep(wordsWait / 2)
			words.Note([]byte("cannot read app.conf"))
			words.End()
		}()
		s.onProcess(supervise.Event{Kind: supervise.GaveUp, Role: supervise.Active, Process: "p", Reason: "exited with status 3", Then: "failover", Words: words})
		if why := s.WhyDown(); !strings.HasSuffix(why, "last output: cannot read app.conf") {
			t.Errorf("the cause is %q", why)
		}
	})
}

// ended is processes that can be stopped, and that run.
type ended struct{ started }

func (p *ended) Processes() []supervise.ProcessState {
	return []supervise.ProcessState{{Name: "p", State: "running"}}
}

func TestAServiceThatIsNotReadyAfterStartTimeoutIsDownAndNamesIt(t *testing.T) {
	var told decide.Health
	now := cluster.Instant(1e9)
	s := bare(t, new(ended), func(e decide.Event) { told = e.(decide.Health) })
	s.terms.Store(&cluster.ServiceSpec{Processes: []cluster.ProcessSpec{{Name: "p", StartTimeout: time.Minute}}})
	s.w.Now = func() cluster.Instant { return now }
	s.active.Store(true)
	s.openedAt = now
	s.noteUp()
	if s.Tend(now.Add(59 * time.Second)); told.Unhealthy {
		t.Errorf("too early: %+v", told)
	}
	now = now.Add(time.Minute)
	if s.Tend(now); !told.Unhealthy || !strings.Contains(s.WhyDown(), "start_timeout = 1m0s") {
		t.Errorf("%+v: %s", told, s.WhyDown())
	}
}

func TestAHotStandbyIsReadyAgainWhenItsProcessHasBeenRestarted(t *testing.T) {
	var told decide.Health
	s := bare(t, new(ended), func(e decide.Event) { told = e.(decide.Health) })
	s.noteUp()
	s.onProcess(supervise.Event{Kind: supervise.Restarting, Role: supervise.Standby, Process: "p"})
	if told.Ready {
		t.Error("it is ready while its process is gone")
	}
	if s.Tend(2); !told.Ready {
		t.Error("its process runs again, and it is not ready")
	}
}

// slowToStop calls a function while its processes stop.
type slowToStop struct {
	ended
	during func()
}

func (p *slowToStop) Stop(context.Context) error {
	p.during()
	return nil
}

func TestAServiceIsNotReadyWhileItStopsForARestart(t *testing.T) {
	var told, during decide.Health
	s := bare(t, &slowToStop{during: func() { during = told }}, func(e decide.Event) { told = e.(decide.Health) })
	s.active.Store(true)
	for range 2 {
		s.noteUp()
		if s.noteReady("processes run"); !told.Ready {
			t.Fatalf("it runs, and its node says %+v", told)
		}
		if s.stopForRestart(t.Context(), s.procs.Stop); during.Ready || during.Unhealthy {
			t.Errorf("it is stopping, and its node says %+v", during)
		}
	}
}

func TestARestartedProcessIsReadyOnlyWhenItsCheckPassesAgain(t *testing.T) {
	var told decide.Health
	s := bare(t, new(ended), func(e decide.Event) { told = e.(decide.Health) })
	s.terms.Store(&cluster.ServiceSpec{Healthy: "all", Processes: []cluster.ProcessSpec{{Name: "p"}}, Checks: []cluster.CheckSpec{{Name: "port", From: []string{"active"}}}})
	s.active.Store(true)
	passed := agent.Status{Name: "port", State: agent.StateOK, LastOK: 1}
	s.noteUp()
	if s.onCheck(passed); !told.Ready {
		t.Fatalf("after the start: %+v", told)
	}
	s.noteFall("process p: killed")
	s.Tend(2)
	if s.judgeChecks("checks ok"); told.Ready {
		t.Error("the result from before the restart counts")
	}
	if s.onCheck(passed); !told.Ready {
		t.Errorf("after the check has passed: %+v", told)
	}
}

func TestOnlyUnrequestedRestartsAddUpToAnOutage(t *testing.T) {
	for ordered, want := range map[bool]string{true: "", false: "check c failed"} {
		withRig(t, "", func(r *rig) {
			r.serve()
			for range 4 {
				r.postOrder(orderRestart{why: "check c failed", ordered: ordered})
				time.Sleep(2 * time.Second)
			}
			if r.WhyDown() != want {
				r.t.Errorf("requested %v: the cause is %q, want %q", ordered, r.WhyDown(), want)
			}
		})
	}
}

func TestAHotStandbyStaysReadyAfterOneRestart(t *testing.T) {
	withRig(t, "hot", func(r *rig) {
		r.onProcess(supervise.Event{Kind: supervise.Restarting, Role: supervise.Standby})
		for range 3 {
			r.Tend(r.w.Now())
			r.wantHealth("ready")
			time.Sleep(shakyLasts)
		}
	})
}

func TestTheLogHasExitCodesAndFailedStops(t *testing.T) {
	withRig(t, "", func(r *rig) {
		r.serve()
		var log strings.Builder
		r.w.Log = slog.New(slog.NewTextHandler(&log, nil))
		r.onProcess(supervise.Event{Kind: supervise.Exited, Pid: 42, Code: 3})
		r.inject("stop", errInjected)
		<-r.OrderRest()
		if got := log.String(); !strings.Contains(got, "pid=42 code=3") || !strings.Contains(got, "cannot stop the processes") {
			r.t.Errorf("the log is %s", got)
		}
	})
}

func TestAKillAfterTheStopTimeoutIsAnEvent(t *testing.T) {
	withRig(t, "", func(r *rig) {
		r.onProcess(supervise.Event{Kind: supervise.StopKilled, Process: "p", Reason: "killed after 2m"})
		r.wantRecorded("process p of db did not stop gracefully on a: killed after 2m")
	})
}

func TestAHotStandbyIsNotReadyBeforeItsPromoteCommandHasSucceeded(t *testing.T) {
	var reported decide.Health
	s := bare(t, new(ended), func(e decide.Event) { reported = e.(decide.Health) })
	s.terms.Store(&cluster.ServiceSpec{Healthy: "all", Processes: []cluster.ProcessSpec{{Name: "p", Standby: "hot", Promote: []string{"promote"}}},
		Checks: []cluster.CheckSpec{{Name: "port", From: []string{"active"}}}})
	s.noteUp()
	s.active.Store(true)
	s.beginTimeline(orderOpen{epoch: 1, at: 1})
	s.onCheck(agent.Status{Name: "port", State: agent.StateOK, LastOK: 1})
	s.Tend(2)
	if s.TellHealth(); reported.Ready || s.readyAt != 0 {
		t.Error("it is ready while its promote command is running")
	}
	if s.noteStarted("processes running"); !reported.Ready {
		t.Error("it is not ready after its promotion")
	}
}

func TestALongPromotionIsNeitherFailedNorReady(t *testing.T) {
	for health, probe := range map[string]error{"unready": nil, "failed failover": errInjected} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t, "hot check")
			r.config.Spec.Processes[0].Promote = []string{"promote"}
			r.start()
			r.inject("start-active", errHangs)
			r.inject("probe", probe)
			r.promote()
			for range 25 { // start_timeout is 10 s
				time.Sleep(time.Second)
				r.Tend(r.w.Now())
			}
			if why := r.WhyDown(); (why != "") != (probe != nil) {
				t.Errorf("with the check result %v, it is down because %q", probe, why)
			}
			r.TellHealth()
			r.wantHealth(health)
		})
	}
}

func TestOneMissedProbeDoesNotFailALongPromotion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "hot check")
		r.config.Spec.Processes[0].Promote, r.config.Spec.Checks[0].Failures = []string{"promote"}, 5
		r.start()
		r.inject("start-active", errHangs)
		r.promote()
		for _, probe := range []error{nil, nil, nil, nil, nil, nil, errInjected, nil} { // start_timeout is 10 s
			r.inject("probe", probe)
			time.Sleep(2 * time.Second)
			r.Tend(r.w.Now())
		}
		if why := r.WhyDown(); why != "" {
			t.Errorf("it is down because %q", why)
		}
	})
}

func TestAHotStandbyIsNotReadyDuringALongHookBeforeItsPromotion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "hot check before-start")
		r.config.Spec.Processes[0].Promote, r.config.Spec.Hooks[0].Timeout = []string{"promote"}, 50*time.Second
		r.start()
		synctest.Wait()
		r.inject("before-start", errHangs)
		r.promote()
		for range 25 { // start_timeout is 10 s
			time.Sleep(time.Second)
			r.Tend(r.w.Now())
		}
		r.TellHealth()
		r.locked(func() {
			if r.health.Up || r.health.Ready {
				t.Errorf("its health is %+v", r.health)
			}
		})
	})
}
