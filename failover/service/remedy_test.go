package service

import (
	"net/netip"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/agent"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/supervise"
)

func TestACheckThatCannotRunOnlyRaisesAnAlarm(t *testing.T) {
	withRig(t, "check before-start may-fail", func(r *rig) {
		r.change(func(s *cluster.ServiceSpec) { s.Checks[0].Strict = false })
		r.inject("probe", errInjected)
		r.inject("before-start", errHangs)
		time.Sleep(500 * time.Millisecond)
		r.promote()
		time.Sleep(900 * time.Millisecond)
		r.wantAlarm(alarm.CheckNotRun, false) // the hook may be about to provide the program
		time.Sleep(time.Second)
		r.wantHealth("ready")
		r.trace()
		time.Sleep(20 * time.Second)
		r.wantAlarm(alarm.CheckNotRun, true)
		r.wantHealth("ready")
		r.want("")
	})
}

// useChecks gives the service two restarts, and checks whose results the test supplies.
func (r *rig) useChecks(checks ...cluster.CheckSpec) *cluster.ServiceSpec {
	spec := *r.Spec()
	spec.OnFailure.Restarts, spec.OnFailure.Within = 2, time.Hour
	for _, k := range checks {
		k.From, k.Every, k.Timeout = []string{"active"}, time.Second, time.Second
		spec.Checks = append(spec.Checks, k)
	}
	r.terms.Store(&spec)
	r.resetStandbyChecks()
	return &spec
}

func (r *rig) result(check string, state agent.State) {
	r.onCheck(agent.Status{Name: check, State: state, Since: r.w.Now(), LastOK: 1})
}

func TestAFailedDiskRestartsNothing(t *testing.T) {
	withRig(t, "", func(r *rig) {
		r.useChecks(cluster.CheckSpec{Name: "array", Kind: "raid"})
		r.promote()
		r.trace()
		r.result("array", agent.StateOK)
		r.result("array", agent.StateFailed)
		r.want("")
		r.wantHealth("failed failover")
	})
}

var (
	portCheck    = cluster.CheckSpec{Name: "port", Kind: "tcp"}
	gatewayCheck = cluster.CheckSpec{Name: "gateway", Kind: "ping", Target: "203.0.113.1"}
)

func (r *rig) wantLeaveAfter(d time.Duration, want bool) {
	r.t.Helper()
	time.Sleep(d)
	r.judgeChecks("")
	if r.wantHealth("ready"); (r.health.Leave != "") != want {
		r.t.Errorf("the health is %+v, want Leave: %v", r.health, want)
	}
}

func TestAFailedPingOnlyAsksForABetterNode(t *testing.T) {
	for name, change := range map[string]func(*cluster.ServiceSpec){
		"moves":  func(*cluster.ServiceSpec) {},
		"ignore": func(s *cluster.ServiceSpec) { s.OnFailure.Then = "ignore" },
		"any":    func(s *cluster.ServiceSpec) { s.Healthy = "any" },
		"needs the VIP": func(s *cluster.ServiceSpec) {
			s.VIPs = []cluster.VIPSpec{{Prefix: netip.MustParsePrefix("203.0.113.7/24")}}
		},
	} {
		withRig(t, "", func(r *rig) {
			r.t.Log(name)
			change(r.useChecks(portCheck, gatewayCheck))
			r.promote()
			r.trace()
			r.result("gateway", agent.StateFailed)
			r.wantHealth("unready")
			r.result("port", agent.StateOK)
			r.wantLeaveAfter(2*time.Second, false) // the standby may be about to fail too
			if r.wantLeaveAfter(time.Second, name == "moves"); name == "moves" && !r.health.PingFails {
				t.Error("the active node does not report its failed ping")
			}
			ignored := ignoredFailures{"gateway": time.Now()}
			ignored.report(r.Runner)
			r.wantAlarm(alarm.CheckFailed, true)
			r.result("gateway", agent.StateOK)
			r.wantLeaveAfter(0, false)
			ignored.report(r.Runner)
			r.wantAlarm(alarm.CheckFailed, false)
			r.want("")
			r.result("gateway", agent.StateFailed)
			r.result("port", agent.StateFailed)
			r.wantRecorded("restart 1 of 2: check port")
		})
	}
}

func TestANodeIsReadyOnlyWhileItReachesTheGateway(t *testing.T) {
	for _, features := range []string{"", "everywhere"} {
		withRig(t, features, func(r *rig) {
			r.trace()
			r.useChecks(gatewayCheck)
			r.wantHealth("unready")
			r.result("gateway", agent.StateOK)
			r.result("gateway", agent.StateFailing)
			r.wantHealth("ready")
			r.result("gateway", agent.StateFailed)
			r.result("gateway", agent.StateOK)
			r.wantHealth("failed") // the active node may be about to recover too
			r.wantLeaveAfter(3*time.Second, false)
			r.want("")
		})
	}
}

func TestAStandbyReportsAFailedPingOnlyIfNothingElseIsWrong(t *testing.T) {
	withRig(t, "", func(r *rig) {
		r.trace()
		r.useChecks(gatewayCheck, cluster.CheckSpec{Name: "array", Kind: "raid"})
		for _, array := range []agent.State{agent.StateOK, agent.StateFailed} {
			r.result("array", array)
			r.result("gateway", agent.StateFailed)
			if r.wantHealth("failed"); r.health.PingFails != (array == agent.StateOK) {
				t.Errorf("the array is %s, and the health is %+v", array, r.health)
			}
		}
	})
}

func TestOneLostPingAfterAChangeOfRoleDoesNotDisqualifyANode(t *testing.T) {
	withRig(t, "", func(r *rig) {
		r.trace()
		r.useChecks(gatewayCheck)
		r.result("gateway", agent.StateOK)
		r.resetStandbyChecks()
		r.onCheck(agent.Status{Name: "gateway", State: agent.StateFailing})
		r.wantHealth("ready")
		r.onCheck(agent.Status{Name: "gateway", State: agent.StateFailed})
		r.wantHealth("failed")
	})
}

func TestAStandbyWithTheSameDiskFailureIsNotReady(t *testing.T) {
	withRig(t, "", func(r *rig) {
		r.trace()
		r.useChecks(cluster.CheckSpec{Name: "array", Kind: "raid"})
		r.result("array", agent.StateOK)
		r.wantHealth("ready")
		r.result("array", agent.StateFailed)
		r.wantHealth("failed")
	})
}

func TestCrashRecoveryIsNotInterruptedBeforeStartTimeout(t *testing.T) {
	withRig(t, "check", func(r *rig) {
		r.serve()
		time.Sleep(time.Minute + time.Second/2)
		r.inject("probe", errInjected)
		r.onProcess(supervise.Event{Kind: supervise.Restarting, Role: supervise.Active})
		r.Tend(r.w.Now())
		time.Sleep(9 * time.Second)
		r.Tend(r.w.Now())
		r.wantHealth("failed") // the outage is reported
		time.Sleep(2 * time.Second)
		r.wantHealth("failed failover")
	})
}

func TestAnOperatorsRestartResetsTheRestartsOfChecks(t *testing.T) {
	withRig(t, "", func(r *rig) {
		r.useChecks(portCheck).OnFailure.Restarts = 1
		r.promote()
		for range 2 {
			r.trace()
			r.result("port", agent.StateOK)
			r.result("port", agent.StateFailed)
			if calls := r.trace(); calls == "" || r.WhyUnwell() != "" {
				r.t.Fatalf("the service was not restarted: %s", r.WhyUnwell())
			}
			r.OrderRestart(decide.Restart{Ordered: true})
		}
	})
}

func (r *rig) missPage() {
	r.onCheck(agent.Status{Name: "port", State: agent.StateFailed, Since: r.w.Now(), NotFound: true})
}

func TestAMissingPageCausesOneFailoverAndNoRestart(t *testing.T) {
	for _, c := range []struct {
		move   Move
		served bool
		want   string
	}{
		{Move{Kind: "failover", WithoutPage: []string{"b"}}, false, "failed ignore"},
		{Move{Kind: "failover", WithoutPage: []string{"b"}}, true, "failed failover"},
		{Move{Kind: "failover"}, false, "failed failover"},
	} {
		withRig(t, "", func(r *rig) {
			r.move = &c.move
			r.useChecks(portCheck)
			r.promote()
			if r.trace(); c.served {
				r.result("port", agent.StateOK)
			}
			time.Sleep(11 * time.Second)
			r.missPage()
			r.OrderRestart(decide.Restart{Why: "no other node can take over"})
			r.want("")
			if r.wantHealth(c.want); !r.health.MissingPage {
				r.t.Error("the next node would not learn the cause")
			}

			r.result("port", agent.StateFailed) // a fault of another kind is still handled
			r.wantRecorded("restart 1 of 2")
		})
	}
}

func TestAServiceThatHasRecoveredIsNotRetried(t *testing.T) {
	withRig(t, "", func(r *rig) {
		r.useChecks(portCheck).OnFailure.Restarts = 0
		r.promote()
		r.trace()
		for _, state := range []agent.State{agent.StateOK, agent.StateFailed, agent.StateOK} {
			r.result("port", state)
		}
		r.OrderRestart(decide.Restart{Why: "no other node can take over"})
		r.want("")
	})
}

func TestAResetAllowsFurtherRestartsAfterFailedChecks(t *testing.T) {
	withRig(t, "", func(r *rig) {
		r.useChecks(portCheck)
		r.promote()
		r.trace()
		for range 3 {
			r.result("port", agent.StateOK)
			r.OrderResetRestarts()
			r.want("reset-restarts")
			r.result("port", agent.StateFailed)
			r.want("stop start-active")
		}
	})
}
