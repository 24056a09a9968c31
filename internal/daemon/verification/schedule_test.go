package verification

import (
	"context"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/daemontest"
)

func TestWhenAScheduledRunIsDue(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Now()
	ago := func(d time.Duration, open ...api.VerifyFinding) api.VerifySchedule {
		return api.VerifySchedule{LastRun: api.At(now.Add(-d)), Open: open}
	}
	for name, c := range map[string]struct {
		schedule api.VerifySchedule
		up       time.Duration
		want     bool
	}{
		"right after a start":      {api.VerifySchedule{}, time.Minute, false},
		"the first run":            {api.VerifySchedule{}, 11 * time.Minute, true},
		"after six days":           {ago(6 * day), day, false},
		"after a week":             {ago(7 * day), day, true},
		"an alarm, after a minute": {ago(time.Minute, api.VerifyFinding{}), day, false},
		"an alarm, after an hour":  {ago(time.Hour, api.VerifyFinding{}), day, true},
		"a run in the far future":  {ago(-400 * day), day, true},
	} {
		if got := due(c.schedule, cluster.DefaultVerifyEvery, c.up, now); got != c.want {
			t.Errorf("%s: due is %v", name, got)
		}
	}
}

func TestAFailureThatBlocksMovesIsSharedAndSurvivesARestart(t *testing.T) {
	inCluster(t, daemontest.Config{Spec: licensed}, func(f *fixture) {
		sent := daemontest.Answer(f.c.Node("b"), api.OpVerifySchedule, new(api.VerifySchedule), nil)
		f.exitWith(1)
		for range 2 {
			must(f.v.Verify(f.t.Context(), api.VerifyRequest{}))
		}
		if len(sent()) != 1 || len(sent()[0].Open) != 1 || !sent()[0].LastRun.IsZero() {
			f.t.Errorf("b has received %+v", sent())
		}
		f.want(New(f.v.Deps).BlockingFailures(), "user.web.license")
		f.exitWith(0)
		must(f.v.Verify(f.t.Context(), api.VerifyRequest{Service: "web"}))
		f.want(New(f.v.Deps).BlockingFailures(), "[]")
		f.want(os.WriteFile(f.v.StateDir+"/"+scheduleFile, []byte(`{"revision": 7, "open": 1}`), 0o600), "<nil>")
		f.want(New(f.v.Deps).current(), "Revision:0")
	})
}

func TestTheLastReportIsTheNewestCompleteOneOfAnyNode(t *testing.T) {
	inCluster(t, daemontest.Config{Spec: licensed}, func(f *fixture) {
		last := func(local bool) string {
			r := must(f.v.LastVerify(f.t.Context(), api.StatusQuery{Local: local}))
			return "<" + r.Node + r.Service + ">"
		}
		must(f.v.Verify(f.t.Context(), api.VerifyRequest{}))
		must(f.v.Verify(f.t.Context(), api.VerifyRequest{Service: "web"}))
		for age, want := range map[time.Duration]string{-time.Hour: "<a>", time.Hour: "<b>"} {
			daemontest.Answer(f.c.Node("b"), api.OpLastVerify, &api.VerifyReport{Node: "b", At: api.At(time.Now().Add(age))}, nil)
			f.want(last(false), want)
			f.want(last(true), "<a>")
		}
	})
}

// keepVerifying starts the schedule. alarmsAfter lets time pass, and checks the number of alarms.
func (f *fixture) keepVerifying() (alarmsAfter func(d time.Duration, want int32)) {
	var alarms atomic.Int32
	go f.v.KeepVerifying(f.t.Context(), func(open []api.VerifyFinding) { alarms.Store(int32(len(open))) })
	return func(d time.Duration, want int32) {
		f.t.Helper()
		time.Sleep(d)
		if synctest.Wait(); alarms.Load() != want {
			f.t.Errorf("%d alarms, want %d: %+v", alarms.Load(), want, f.v.current())
		}
	}
}

func TestTheFirstReachableNodeVerifiesOnSchedule(t *testing.T) {
	inCluster(t, daemontest.Config{Members: "w b a", Self: "a"}, func(f *fixture) {
		f.exitWith(1)
		f.c.Down("b")
		alarmsAfter := f.keepVerifying()
		alarmsAfter(settleTime, 0)
		f.c.ApplySpec(licensed)
		alarmsAfter(settleTime-time.Minute, 0)
		alarmsAfter(2*time.Minute, 1)
		f.want(time.Since(f.v.current().LastRun.Time) < 2*time.Minute, "true")
		f.c.Up("b")
		alarmsAfter(time.Minute, 0)
	})
}

func TestARunOfAnotherNodeIsNotRepeated(t *testing.T) {
	for _, open := range [][]api.VerifyFinding{nil, {{Check: "host.raid"}}} {
		inCluster(t, daemontest.Config{Spec: licensed}, func(f *fixture) {
			f.command = func(context.Context) (launch.Result, error) {
				f.t.Error("the node verifies again")
				return launch.Result{}, nil
			}
			must(f.v.MergeVerifySchedule(f.t.Context(), api.VerifySchedule{Revision: 1, Open: open}))
			asked := daemontest.Answer(f.c.Node("b"), api.OpVerifySchedule, &api.VerifySchedule{Revision: 2, LastRun: api.At(time.Now())}, nil)
			alarmsAfter := f.keepVerifying()
			alarmsAfter(0, 0)
			if alarmsAfter(settleTime+time.Minute, 0); len(asked()) != 1 {
				f.t.Errorf("b was asked %d times", len(asked()))
			}
		})
	}
}
