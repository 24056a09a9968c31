package jobs

import (
	"context"
	"fmt"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/status"
)

func TestWhichNodeActsOnAJob(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	on := func(node string, age time.Duration) *state.JobRun {
		return &state.JobRun{ID: "1", Node: node, Started: now.Add(-age).UnixMilli()}
	}
	for name, c := range map[string]struct {
		change func(*view)
		want   action
	}{
		"a standby":                   {func(*view) {}, claim},
		"not due":                     {func(v *view) { v.Due = now.Add(time.Second) }, wait},
		"not listed":                  {func(v *view) { v.Nodes = []string{"a"} }, wait},
		"drained":                     {func(v *view) { v.drained = true }, wait},
		"the active node":             {func(v *view) { v.active = true }, wait},
		"the active node, later":      {func(v *view) { v.active, v.Due = true, now.Add(-activeWaits) }, claim},
		"running elsewhere":           {func(v *view) { v.Record.Running = on("a", time.Minute) }, wait},
		"its node is gone":            {func(v *view) { v.Record.Running, v.runnerGone = on("a", time.Minute), true }, settle},
		"long past its timeout":       {func(v *view) { v.Record.Running = on("a", 2*time.Hour) }, settle},
		"left by this node's restart": {func(v *view) { v.Record.Running = on("b", time.Minute) }, settle},
		"running here":                {func(v *view) { v.Record.Running, v.local = on("b", time.Minute), "1" }, wait},
		"its claim was replaced":      {func(v *view) { v.Record.Running, v.local = on("a", time.Minute), "2" }, abandon},
	} {
		v := view{self: "b"}
		v.Nodes, v.Due, v.Every, v.Timeout = []string{"a", "b"}, now, 24*time.Hour, time.Hour
		if c.change(&v); v.next(now) != c.want {
			t.Errorf("%s: action %d, want %d", name, v.next(now), c.want)
		}
	}
}

func TestANodeKeepsTheNewestReports(t *testing.T) {
	s, key := store{t.TempDir()}, Key{Service: "db", Kind: cluster.JobDrill}
	for i := range cluster.MaxJobReports + 2 {
		r := &api.JobReport{Service: "db", Kind: api.JobDrill, JobRun: api.JobRun{ID: fmt.Sprintf("%04d", i), Result: api.JobRunning}}
		if err := s.write(key, r); err != nil {
			t.Fatal(err)
		}
	}
	s.markInterrupted("restarted")
	all := s.list(api.JobQuery{Service: "db", Limit: 1000})
	if len(all) != cluster.MaxJobReports || all[0].Result != api.JobInterrupted || all[len(all)-1].ID != "0002" {
		t.Errorf("%d reports, the newest %+v", len(all), all[0])
	}
}

// keepJobs runs the schedule until stop is called. It returns how many jobs were last shown to the observer.
func (f *fixture) keepJobs() (stop func() int) {
	ctx, cancel := context.WithCancel(f.t.Context())
	done := make(chan int, 1)
	go func() {
		observed := -1
		f.KeepJobs(ctx, nil, func(all []status.Job) { observed = len(all) })
		done <- observed
	}()
	return func() int { cancel(); return <-done }
}

// makeDue sets the last run of each job so that the next one is due after some time.
func (f *fixture) makeDue(after time.Duration) {
	f.c.EditService("db", func(s *state.Service) {
		for i := range s.Jobs {
			last := time.Now().Add(after - 24*time.Hour).UnixMilli()
			s.Jobs[i].Since, s.Jobs[i].Last = last, &state.JobRun{Started: last}
		}
	})
}

func TestADueJobWaitsForAQuorumAndAnUndrainedNode(t *testing.T) {
	withNewRunner(t, bothJobs, func(f *fixture) {
		f.makeDue(0)
		f.c.Down("b", "w")
		stop := f.keepJobs()
		pass(5 * time.Second)
		f.c.EditMember("a", func(m *state.Member) { m.Drained = true })
		f.c.Up("b", "w")
		pass(5 * time.Second)
		f.want(f.c.Commands(), "[]")
		f.c.EditMember("a", func(m *state.Member) { m.Drained = false })
		pass(10 * time.Second)
		f.want(f.recordOf(theDrill).LastSuccess, "Node:a Who: ")
		f.want(fmt.Sprint(stop(), " jobs, commands: ", len(f.c.Commands())), "2 jobs, commands: 4")
	})
}

func TestTheScheduleSleepsUntilTheSpecHasAJob(t *testing.T) {
	withNewRunner(t, service("db", ""), func(f *fixture) {
		var rounds atomic.Int32
		go f.KeepJobs(f.t.Context(), nil, func([]status.Job) { rounds.Add(1) })
		if pass(time.Minute); rounds.Load() != 1 {
			f.t.Errorf("%d rounds without a job", rounds.Load())
		}
		f.c.ApplySpec(service("db", `drill { every = "24h" }`))
		f.makeDue(10 * time.Second)
		pass(15 * time.Second)
		f.want(f.recordOf(theDrill).LastSuccess, "Node:a")
	})
}

func TestARunIsInterruptedWhenItMustNotContinue(t *testing.T) {
	for want, change := range map[string]func(*fixture){
		"the daemon on a was stopped":         func(*fixture) {},
		"the cluster gave up on this run":     func(f *fixture) { f.claimFor("b", theDrill) },
		"its block was removed from the spec": func(f *fixture) { f.c.ApplySpec(service("db", "")) },
	} {
		withNewRunner(t, service("db", `drill { every = "24h" }`), func(f *fixture) {
			f.child = func(ctx context.Context) (launch.Result, error) { defer time.Sleep(time.Second); return hang(ctx) }
			f.makeDue(0)
			stop := f.keepJobs()
			pass(5 * time.Second)
			change(f)
			pass(5 * time.Second)
			stop()
			f.want(f.lastReport(), "Result:interrupted", want)
			f.want(either(f.start(f.t.Context(), request{Key: theDrill})), "its daemon is stopping")
		})
	}
}

func TestARestartedDaemonCleansUpBeforeItAcceptsJobs(t *testing.T) {
	withNewRunner(t, bothJobs, func(f *fixture) {
		ctx, cancel := context.WithTimeout(f.t.Context(), time.Minute)
		defer cancel()
		f.want(either(f.start(ctx, request{Key: theDrill})), "deadline exceeded")
		for key, result := range map[Key]string{theDrill: api.JobRunning, theBackup: api.JobSucceeded} {
			f.claimFor("a", key)
			r := &api.JobReport{Service: "db", Kind: string(key.Kind), Name: key.Name, JobRun: api.JobRun{ID: "old", Result: result}}
			f.want(f.reports.write(key, r), "<nil>")
		}
		f.want(os.MkdirAll(f.dir+"/archive/drill/upper", 0o700), "<nil>")
		defer f.keepJobs()()
		pass(0)
		f.want(f.recordOf(theDrill).Last, "Result:interrupted Reason:a was restarted", "Retry:true")
		f.want(f.recordOf(theBackup).Last, "Result:succeeded")
		f.want(either(os.ReadDir(f.dir+"/archive")), "[]")
	})
}

func TestTheRunOfARemovedNodeCountsAsLost(t *testing.T) {
	withNewRunner(t, bothJobs, func(f *fixture) {
		f.claimFor("removed", theDrill)
		f.claimFor("b", theBackup)
		defer f.keepJobs()()
		pass(0)
		f.want(f.recordOf(theDrill).Last, "removed did not report a result", "Retry:true")
		f.want(f.recordOf(theBackup).Running, "Node:b")
	})
}
