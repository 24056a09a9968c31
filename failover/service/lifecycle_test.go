package service

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/agent"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/supervise"
	"github.com/hanode/hanode/internal/base/page"
)

const runHooks = " before-start after-start before-stop after-stop"

// eachFailure runs a test without a fault, and then with each of the calls in faults failing. The test
// gets the sequence up to the failing call.
func eachFailure(t *testing.T, features, sequence, faults string, test func(r *rig, fault, calls string)) {
	withRig(t, features, func(r *rig) { test(r, "", sequence) })
	for _, fault := range strings.Fields(faults) {
		calls := strings.Fields(sequence)
		calls = calls[:slices.Index(calls, fault)+1]
		t.Run(fault, func(t *testing.T) {
			withRig(t, features, func(r *rig) { test(r, fault, strings.Join(calls, " ")) })
		})
	}
}

func healthAfter(fault string) string {
	if fault == "" {
		return "ready"
	}
	return "failed failover"
}

func TestAPromotionStopsAtItsFirstFailure(t *testing.T) {
	const features = "data vip disk remote before-site after-site before-failover after-failover before-announce after-announce"
	const sequence = "guard guard open-gate promote-data before-site before-failover before-announce claim-vip reset-clients " +
		"after-announce mount before-start start-active after-start after-failover after-site"
	const faults = "promote-data before-announce claim-vip mount before-start start-active"
	eachFailure(t, features+runHooks, sequence, faults, func(r *rig, fault, calls string) {
		r.move = &Move{Kind: "failover", From: "b"}
		r.inject(fault, errInjected)
		r.promote()
		r.want(calls)
		r.wantHealth(healthAfter(fault))
		if epoch, _ := r.Serving(); (epoch == 1) != (fault == "") {
			r.t.Errorf("clients are sent to epoch %d", epoch)
		}
		switch fault {
		case "":
			r.wantRecorded("volumes writable", "192.0.2.7 on eth0", "shared disks", "processes started", "processes running", "hook after-site")
			if !slices.Contains(r.hookEnv, "HANODE_OLD_SITE=paris") || !slices.Contains(r.hookEnv, "HANODE_FROM=b") {
				r.t.Errorf("the last hook got %q", r.hookEnv)
			}
		case "claim-vip": // only the core is notified
		default:
			r.wantRecorded(errInjected.Error())
		}
	})
}

func TestALateAddressIsClaimedWhenTheServiceIsReady(t *testing.T) {
	const sequence = "guard guard open-gate start-active claim-vip reset-clients"
	eachFailure(t, "vip late hot", sequence, "claim-vip", func(r *rig, fault, calls string) {
		r.inject(fault, errInjected)
		r.promote()
		r.want(calls)
		r.wantRecorded("notified of their promotion")
		if epoch, _ := r.Serving(); (epoch == 1) != (fault == "") {
			r.t.Errorf("clients are sent to epoch %d", epoch)
		}
	})
}

// The cache of an image would be lost with its volume server.
func TestVolumesAreFlushedBeforeASpecChangeRecreatesTheService(t *testing.T) {
	for _, fault := range []string{"", "before-stop", "stop", "flush"} {
		withRig(t, "data"+runHooks, func(r *rig) {
			r.trace()
			<-r.OrderRest()
			r.want("") // a standby has nothing to flush
			r.serve()
			r.inject(fault, errInjected)
			stoppedAt := r.w.Now()
			<-r.OrderRest()
			r.want("before-stop stop flush after-stop")

			time.Sleep(time.Second)
			r.ShutForGood()
			r.exit()
			r.want("close-gate stop exit close-data")
			if e, ended := r.MadeAnew(); !ended || e.Since != stoppedAt || r.IsActive() || r.Page.Last().State != page.Draining {
				r.t.Errorf("the service has not ended: %+v, page %+v", e, r.Page.Last())
			}
		})
	}
}

func TestAMoveIsReadyOnlyAfterTheStopAndTheFlush(t *testing.T) {
	for _, c := range []struct {
		features, fault string
		prepare         decide.Prepare
		want            string
	}{
		{"data", "", decide.Prepare{Epoch: 1}, "before-stop stop flush DRAINED"},
		{"data", "before-stop", decide.Prepare{Epoch: 1}, "before-stop stop flush DRAINED"},
		{"data", "stop", decide.Prepare{Epoch: 1}, "before-stop stop NOT-DRAINED"},
		{"data", "flush", decide.Prepare{Epoch: 1}, "before-stop stop flush NOT-DRAINED"},
		{"data", "", decide.Prepare{Epoch: 2}, "NOT-DRAINED"},
		{"data hot", "", decide.Prepare{Epoch: 1}, "before-stop flush DRAINED"},
		{"hot", "", decide.Prepare{Epoch: 1, Stop: true}, "before-stop stop DRAINED"},
	} {
		withRig(t, c.features+runHooks, func(r *rig) {
			r.serve()
			r.inject(c.fault, errInjected)
			r.OrderPrepare(c.prepare)
			r.OrderRestart(decide.Restart{}) // it is ignored during a move
			r.want(c.want)
		})
	}
}

func TestAFlushThatTimesOutIsNotTheTimeoutOfTheCommand(t *testing.T) {
	withRig(t, "data", func(r *rig) {
		r.serve()
		r.inject("flush", context.DeadlineExceeded)
		err := r.makeReadyToMove(r.t.Context(), orderPrepare{epoch: 1})
		if errors.Is(err, context.DeadlineExceeded) || !strings.Contains(fmt.Sprint(err), "did not reach the standbys within 30s") {
			r.t.Errorf("got %v", err)
		}
	})
}

func TestAMoveIsPreparedAgainIfItsRunnerIsBeingReplaced(t *testing.T) {
	withRig(t, "", func(r *rig) {
		r.serve()
		r.ShutForGood()
		if err := r.makeReadyToMove(r.t.Context(), orderPrepare{epoch: 1, stop: true}); !errors.Is(err, decide.ErrMadeAnew) {
			r.t.Errorf("got %v, which aborts the move", err)
		}
	})
}

func TestAMoveInterruptsAStartThatHangs(t *testing.T) {
	for _, call := range []string{"promote-data", "mount", "start-active"} {
		withRig(t, "data disk", func(r *rig) {
			r.inject(call, errHangs)
			r.promote()
			r.trace()
			r.OrderPrepare(decide.Prepare{Epoch: 1})
			r.want("stop flush DRAINED")
			if why := r.WhyUnwell(); why != "" {
				r.t.Errorf("the interrupted %s counts as a failure: %s", call, why)
			}
		})
	}
}

func TestAnAbortedMoveRestartsTheService(t *testing.T) {
	for fault, calls := range map[string]string{
		"":             "resume-data mount before-start start-active after-start",
		"mount":        "resume-data mount",
		"before-start": "resume-data mount before-start",
		"start-active": "resume-data mount before-start start-active",
	} {
		withRig(t, "data vip disk"+runHooks, func(r *rig) {
			r.serve()
			r.OrderPrepare(decide.Prepare{Epoch: 1})
			r.trace()
			r.inject(fault, errInjected)
			r.OrderRestore(decide.Restore{Epoch: 1})
			r.want(calls)
			if r.wantHealth(healthAfter(fault)); fault == "" {
				r.OrderRestart(decide.Restart{Ordered: true})
				r.want("before-stop stop after-stop mount before-start start-active after-start")
			}
		})
	}
}

func TestARestartStopsAtItsFirstFailure(t *testing.T) {
	const sequence = "before-stop stop after-stop mount before-start start-active after-start"
	eachFailure(t, "data disk"+runHooks, sequence, "stop mount before-start start-active", func(r *rig, fault, calls string) {
		r.serve()
		for n := range uint64(2) {
			if n == 1 {
				r.inject(fault, errInjected)
			}
			r.trace()
			r.OrderRestart(decide.Restart{Ordered: true})
			time.Sleep(time.Second)
		}
		r.want(calls)
		if r.wantHealth(healthAfter(fault)); r.RestartsDone() != 2 {
			r.t.Errorf("%d restarts are counted", r.RestartsDone())
		}
	})
}

func TestARestartCompletesAFailedPromotion(t *testing.T) {
	withRig(t, "data vip", func(r *rig) {
		r.inject("promote-data", errInjected)
		r.promote()
		r.trace()
		r.inject("promote-data", nil)
		r.OrderRestart(decide.Restart{Ordered: true})
		r.want("stop promote-data claim-vip reset-clients start-active")
		r.wantHealth("ready")
		r.wantRecorded("processes running again")
	})
}

func TestATenureIsReleasedOnlyWhenNothingCanAct(t *testing.T) {
	for _, c := range []struct {
		features, faults string
		planned          bool
		want             string
	}{
		{"vip", "", true, "close-gate freeze SHUT drop-vip sever kill thaw after-stop guard"},
		{"vip", "close-gate", true, "close-gate freeze NOT-SHUT drop-vip sever kill thaw SHUT after-stop guard"},
		{"disk", "", true, "freeze SHUT kill thaw after-stop unmount guard unmount"},
		{"", "freeze", true, "freeze kill SHUT kill thaw after-stop guard"},
		{"data", "freeze kill", true, "freeze kill NOT-SHUT kill"},
		{"", "freeze kill", true, "freeze kill NOT-SHUT kill"},
		{"", "kill", true, "freeze SHUT kill"},
		{"hot", "", true, "freeze SHUT guard thaw demote after-stop"},
		{"hot", "demote", true, "freeze SHUT guard thaw demote kill thaw after-stop guard start-standby"},
		{"hot", "thaw", true, "freeze SHUT guard thaw kill thaw"},
		{"hot", "", false, "freeze SHUT kill thaw after-stop guard start-standby"},
		{"hot data", "", true, "freeze fence-data SHUT kill thaw await-exit after-stop guard await-data start-standby"},
		{"data", "", false, "kill fence-data SHUT kill thaw await-exit after-stop guard"},
		{"data", "kill", false, "kill fence-data NOT-SHUT kill"},
		{"data", "fence-data", true, "freeze fence-data NOT-SHUT kill thaw await-exit SHUT after-stop guard"},
		{"data", "fence-data await-exit", false, "kill fence-data NOT-SHUT kill thaw await-exit"},
	} {
		withRig(t, c.features+" after-stop", func(r *rig) {
			r.serve()
			_, changed := r.Serving()
			r.inject(c.faults, errInjected)
			r.CloseTenure(decide.Close{Epoch: 1, Planned: c.planned})
			<-changed
			if epoch, _ := r.Serving(); epoch != 0 || r.MayServe(r.w.Now()) {
				r.t.Errorf("%+v: the service still serves", c)
			}
			if strings.Contains(c.faults, "kill") {
				time.Sleep(time.Second / 2) // until just before the retry
			} else {
				time.Sleep(rigLease)
			}
			r.want("guard " + c.want)
			r.wantAlarm(alarm.Gate, c.faults == "close-gate")
			want := map[bool]page.State{true: page.Draining, false: page.Fenced}[c.planned]
			if strings.Contains(c.want, "guard") {
				want = page.Standby
			}
			if got := r.Page.Last().State; got != want || c.faults == "" && !(r.health.Standby && r.health.Ready) {
				r.t.Errorf("%+v: the page is %v, and the health %+v", c, got, r.health)
			}
		})
	}
}

func TestDeadlinesReachThePageAndTheGate(t *testing.T) {
	withRig(t, "vip", func(r *rig) {
		wantDeadline := func(at cluster.Instant) {
			r.t.Helper()
			if got := r.Page.Last().Deadline; got != at || !r.MayServe(at-1) || r.MayServe(at) {
				r.t.Errorf("the deadline on the page is %v, want %v", got, at)
			}
		}
		r.serve()
		time.Sleep(time.Second)
		r.ExtendPage(r.lease())
		wantDeadline(r.lease().Deadline)
		lower := decide.Lower{Epoch: 1, Deadline: r.w.Now().Add(time.Second)}
		for _, fault := range []error{errInjected, nil} {
			r.inject("open-gate", fault)
			r.Extend(r.lease())
			r.want("open-gate")
			r.wantAlarm(alarm.Gate, fault != nil)
			if r.Tend(r.w.Now()); r.health.FenceDoubt != (fault != nil) {
				r.t.Errorf("with the fault %v, the health is %+v", fault, r.health)
			}
		}
		for _, fault := range []error{nil, errInjected} {
			r.inject("open-gate", fault)
			if err := r.Lower(lower); err != fault {
				r.t.Errorf("Lower returns %v, want %v", err, fault)
			}
			r.want("guard open-gate")
			r.wantAlarm(alarm.Gate, fault != nil)
			wantDeadline(lower.Deadline)
		}
		time.Sleep(time.Second)
		r.Extend(r.lease())
		r.want("LAPSED open-gate")
	})
}

func TestAServiceThatHasExitedRefusesOperations(t *testing.T) {
	withRig(t, "vip disk", func(r *rig) {
		r.serve()
		r.inject("exit", errInjected)
		if err := r.exit(); !errors.Is(err, errInjected) {
			r.t.Errorf("a process is left, and Run returns %v", err)
		}
		r.OrderPrepare(decide.Prepare{Epoch: 1})
		r.want("stop drop-vip exit unmount NOT-DRAINED")
		next := *r.Spec()
		next.Processes = nil
		if epoch, _ := r.Serving(); epoch != 0 || r.OrderRest() != nil || r.ChangeSpec(next) == nil || r.LatestSpec() != r.Spec() {
			r.t.Error("the service still accepts clients or operations")
		}
	})
}

func TestAPolicyChangeRestartsNothing(t *testing.T) {
	withRig(t, "data", func(r *rig) {
		r.serve()
		_, changed := r.Serving()
		next := *r.Spec()
		next.Priority = 7
		if err := r.ChangeSpec(next); err != nil || r.Spec().Priority != 7 {
			r.t.Errorf("the change returns %v, and the spec is %+v", err, r.Spec())
		}
		<-changed
		r.want("respec-data")
	})
}

func TestAHotStandbyPausesForARewind(t *testing.T) {
	withRig(t, "hot data"+runHooks, func(r *rig) {
		r.want("guard await-data start-standby")
		r.wantHealth("ready")
		r.NoteRewind(true)
		r.want("guard before-stop stop after-stop")
		r.OrderRestart(decide.Restart{Ordered: true})
		r.want("guard stop")
		r.inject("start-standby", errInjected)
		r.NoteRewind(false)
		r.want("guard await-data start-standby")
		r.wantHealth("failed ignore")
	})
}

func TestAStoppedServiceIsPromotedWithoutItsProcesses(t *testing.T) {
	withRig(t, "data", func(r *rig) {
		r.stopped.Store(true)
		r.promote()
		time.Sleep(time.Second)
		r.want("guard guard promote-data")
		r.stopped.Store(false)
		time.Sleep(time.Second)
		r.want("start-active")
	})
}

func TestAServiceThatRunsEverywhereIsKilledInAPartitionAndRetriedAfterAFailure(t *testing.T) {
	const start = "guard before-start start-active after-start"
	eachFailure(t, "everywhere"+runHooks, start, "before-start start-active", func(r *rig, fault, calls string) {
		r.want(start)
		r.OrderStandby()
		r.want("guard")
		r.wantHealth("ready")
		r.barred.Store(true)
		r.OrderKill()
		r.OrderStandby()
		r.want("kill after-stop guard kill")
		r.wantHealth("unready")

		r.barred.Store(false)
		r.inject(fault, errInjected)
		r.OrderStandby()
		if r.want(calls); fault != "" {
			r.wantHealth("failed ignore")
			r.inject(fault, nil)
			time.Sleep(againEvery - time.Second)
			r.want("")
			time.Sleep(2*time.Second + provesItself)
			r.trace()
			r.Tend(r.w.Now())
		}
		r.wantHealth("ready")

		r.stopped.Store(true)
		r.OrderStandby()
		r.want("guard before-stop stop after-stop")
		r.wantHealth("unready")
		r.exit()
		r.want("before-stop stop after-stop exit")
	})
}

func TestAfterMarkHooksRunWhateverFails(t *testing.T) {
	withRig(t, "before-mark after-mark may-fail", func(r *rig) {
		r.trace()
		r.inject("after-mark", errInjected)
		for _, c := range []struct {
			call           string
			fault          error
			calls, message string
		}{
			{"before-mark", errHangs, "before-mark after-mark", "timed out after 1s"},
			{"mark", errInjected, "before-mark mark after-mark", "injected"},
			{"", nil, "before-mark mark after-mark", "<nil>"},
		} {
			r.inject("before-mark mark", nil)
			r.inject(c.call, c.fault)
			marked, err := r.AroundMark(r.t.Context(), "x", func() error { return r.call("mark") })
			if marked != (c.fault == nil) || !strings.Contains(fmt.Sprint(err), c.message) {
				r.t.Errorf("%+v: got %v, %v", c, marked, err)
			}
			r.want(c.calls)
			r.wantAlarm(alarm.HookFailed, c.call == "before-mark")
		}
	})
}

func TestAProcessThatExitsMakesTheServiceUnreadyUntilItRunsAgain(t *testing.T) {
	withRig(t, "", func(r *rig) {
		r.serve()
		r.onProcess(supervise.Event{Kind: supervise.GaveUp, Role: supervise.Standby, Then: "stop"})
		r.wantHealth("ready")
		r.onProcess(supervise.Event{Kind: supervise.Restarting, Role: supervise.Active, Process: "p"})
		r.wantHealth("unready")
		r.wantRecorded("process p of db is being restarted on a")
		r.Tend(r.w.Now())
		r.wantHealth("ready")
		r.onProcess(supervise.Event{Kind: supervise.GaveUp, Role: supervise.Active, Process: "p", Reason: "crashed", Then: "stop"})
		if r.wantHealth("failed stop"); r.WhyDown() != "process p: crashed" {
			r.t.Errorf("the cause is %q", r.WhyDown())
		}
	})
}

func TestAStartThatNeverEndsIsAnOutage(t *testing.T) {
	withRig(t, "", func(r *rig) {
		r.inject("start-active", errHangs)
		r.promote()
		for _, want := range []string{"", "it did not become ready within start_timeout = 10s"} {
			time.Sleep(6 * time.Second)
			if r.Tend(r.w.Now()); r.WhyDown() != want {
				r.t.Errorf("the cause is %q, want %q", r.WhyDown(), want)
			}
		}
		r.wantHealth("failed")
	})
}

func TestAFailedCheckRestartsTheProcessesAndThenGivesUp(t *testing.T) {
	withRig(t, "", func(r *rig) {
		spec := *r.Spec()
		spec.Checks = []cluster.CheckSpec{{Name: "c", From: []string{"active"},
			OnFailure: &cluster.OnFailure{Restarts: 2, Within: time.Hour, Backoff: time.Second, Then: "stop"}}}
		r.terms.Store(&spec) // unlike ChangeSpec, this starts no probes
		good, bad := agent.Status{Name: "c", State: agent.StateOK, LastOK: 1}, agent.Status{Name: "c", State: agent.StateFailed, Output: "refused"}
		r.promote()
		r.trace()
		r.onCheck(bad)
		r.want("") // it is still starting
		r.wantHealth("unready")
		r.onCheck(good)
		r.wantHealth("ready")
		r.wantRecorded("check c ok")
		r.onCheck(bad)
		r.want("stop start-active")
		r.wantRecorded("restart 1 of 2")
		r.onCheck(good)
		r.onCheck(bad)
		r.want("") // backoff
		time.Sleep(time.Second)
		r.onCheck(bad)
		r.want("stop start-active")
		r.onCheck(good)
		r.onCheck(bad)
		r.wantHealth("failed stop")
		for _, on := range []bool{true, false} {
			good.Warning, good.NotRun = on, on
			r.onCheck(good)
			r.wantAlarm(alarm.CheckWarning, on)
			r.wantAlarm(alarm.CheckNotRun, on)
		}
		if got := r.Checks(); r.health.GaveUp != "" || len(got) != 1 || got[0].State != agent.StateOK || got[0].Paused {
			r.t.Errorf("the checks are %+v, and the health %+v", got, r.health)
		}
	})
}
