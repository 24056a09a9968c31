package service

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/agent"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/supervise"
)

func TestChecksRunImmediatelyAfterEachStart(t *testing.T) {
	withRig(t, "check", func(r *rig) {
		r.serve()
		r.OrderRestart(decide.Restart{Ordered: true})
		r.wantHealth("ready")
		r.CloseTenure(decide.Close{Epoch: 1})
		r.serve()

		r.onProcess(supervise.Event{Kind: supervise.Restarting, Role: supervise.Active})
		r.Tend(r.w.Now())
		r.wantHealth("unready")
		time.Sleep(time.Second)
		r.wantHealth("ready")
	})
}

func TestACheckThatNeverPassesFailsTheServiceAfterStartTimeout(t *testing.T) {
	withRig(t, "check", func(r *rig) {
		r.inject("probe", errInjected)
		r.promote()
		time.Sleep(9 * time.Second)
		r.wantHealth("unready")
		time.Sleep(2 * time.Second)
		r.wantHealth("failed failover")
		if why := r.WhyDown(); !strings.Contains(why, "start_timeout = 10s") || !strings.Contains(why, "injected") {
			r.t.Errorf("the cause is %q", why)
		}
	})
}

func TestASlowStartNamesTheCheckThatHasNotPassedYet(t *testing.T) {
	withRig(t, "check", func(r *rig) {
		r.change(func(s *cluster.ServiceSpec) { s.Checks[0].Failures = 100 })
		r.inject("probe", errInjected)
		r.promote()
		time.Sleep(11 * time.Second)
		if r.Tend(r.w.Now()); !strings.HasSuffix(r.WhyDown(), "10s: check c: injected fault") {
			r.t.Errorf("the cause is %q", r.WhyDown())
		}
	})
}

func TestAFailureIsWithdrawnWhenItsCheckPassesOrNoLongerApplies(t *testing.T) {
	for name, resolve := range map[string]func(*rig){
		"passes": func(r *rig) { r.onCheck(agent.Status{Name: "c", State: agent.StateOK, LastOK: 1}) },
		"paused": func(r *rig) {
			r.PauseChecks([]state.CheckPause{{Check: "c", Until: time.Now().Add(time.Hour).UnixMilli()}})
			time.Sleep(time.Second)
		},
		"demoted": func(r *rig) {
			r.inject("kill", errHangs)
			r.CloseTenure(decide.Close{Epoch: 1})
			time.Sleep(time.Second)
		},
	} {
		withRig(t, "check", func(r *rig) {
			r.serve()
			r.inject("probe", errInjected)
			time.Sleep(2 * time.Second)
			r.wantHealth("failed failover")
			resolve(r)
			if synctest.Wait(); r.health.GaveUp != "" {
				r.t.Errorf("%s: the health is %+v", name, r.health)
			}
		})
	}
}

func TestPausedChecksAreListedByNameFromTheStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "check")
		paused := r.config.Spec.Checks[0]
		paused.Name = "d"
		r.config.Spec.Checks = append(r.config.Spec.Checks, paused)
		r.config.PausedChecks = []state.CheckPause{{Check: "d", Until: time.Now().Add(time.Hour).UnixMilli()}}
		r.start()
		r.serve()
		if got := r.Checks(); len(got) != 2 || got[0].Name != "c" || got[0].Paused || !got[1].Paused {
			t.Errorf("the checks are %+v", got)
		}
	})
}

func TestAlarmsAndResultsOfChecksEndWithTheirSpec(t *testing.T) {
	withRig(t, "check", func(r *rig) {
		r.onCheck(agent.Status{Name: "c", Warning: true})
		r.wantAlarm(alarm.CheckWarning, true)
		r.change(func(s *cluster.ServiceSpec) { s.Checks[0].Kind = "unknown" })
		r.wantAlarm(alarm.CheckWarning, false)
		r.wantAlarm(alarm.Checks, true)

		r.inject("probe", errInjected)
		r.change(func(s *cluster.ServiceSpec) { s.Checks[0].Kind, s.Checks[0].From = "exec", []string{"standby"} })
		r.wantAlarm(alarm.Checks, false)
		r.wantHealth("failed")
		r.change(func(s *cluster.ServiceSpec) { s.Checks = nil })
		r.wantHealth("ready")
	})
}

func TestAnExitCountsAsAFailedCheckOnlyIfTheCheckWasAlreadyFailing(t *testing.T) {
	for _, then := range []supervise.EventKind{supervise.GaveUp, supervise.Restarting} {
		for _, hung := range []bool{true, false} {
			withRig(t, "check", func(r *rig) {
				r.change(func(s *cluster.ServiceSpec) { s.Checks[0].Failures = 100 })
				r.serve()
				if r.inject("probe", errInjected); hung {
					time.Sleep(2 * time.Second)
				}
				r.wantHealth("ready")
				r.onProcess(supervise.Event{Kind: supervise.Exited, Role: supervise.Active})
				r.onProcess(supervise.Event{Kind: then, Role: supervise.Active, Then: "failover"})
				time.Sleep(2 * time.Second)
				r.TellHealth()
				if synctest.Wait(); r.health.CheckFailed != hung {
					r.t.Errorf("%s, hung: %v: the health is %+v", then, hung, r.health)
				}
			})
		}
	}
}
