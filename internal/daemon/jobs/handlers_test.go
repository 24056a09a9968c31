package jobs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/daemontest"
	"github.com/hanode/hanode/internal/test/sysfault"
)

// claimFor records in the log that a node has started a job.
func (f *fixture) claimFor(node string, key Key) {
	f.c.EditService(key.Service, func(s *state.Service) {
		s.Job(key.Kind, key.Name).Running = &state.JobRun{ID: "old", Node: node, Started: time.Now().UnixMilli()}
	})
}

func TestRefusalsAndPlansStartNothing(t *testing.T) {
	withRunner(t, bothJobs+daemontest.Web, func(f *fixture) {
		f.want(f.runJob(Key{"mail", cluster.JobDrill, ""}, here), "no service mail")
		f.want(f.runJob(Key{"db", cluster.JobBackup, "s3"}, here), `no backup block named "s3"`, "choose tape")
		f.want(f.runJob(Key{"web", cluster.JobBackup, "s3"}, here), "add one")
		f.want(f.runJob(theDrill, api.JobRequest{Node: "w"}), `"w" is not a node`, "choose a or b")
		f.want(f.runJob(theDrill, api.JobRequest{When: "never"}), "no such restore point")
		f.want(f.runJob(theDrill, api.JobRequest{Order: api.Order{Base: 1}}), "has changed since the plan")
		f.want(f.runJob(theDrill, api.JobRequest{Order: api.Order{Plan: true}, When: "yesterday"}).(*api.Outcome).Plan,
			"run the drill of db on a, at the restore point")
		f.want(either(f.start(f.ctx, request{Key: Key{"db", cluster.JobBackup, "deleted"}})), "the spec has no backup deleted")
		f.c.FailCommit(1, errors.New("the log is full"))
		f.want(f.runJob(theDrill, here), "the log is full")
		f.claimFor("b", theDrill)
		f.want(f.runJob(theDrill, api.JobRequest{Node: "b"}), "already running on b")
		f.want(either(f.start(f.ctx, request{Key: theDrill})), "already running on b")
		f.want(fmt.Sprint(f.c.Commands(), f.reports.list(api.JobQuery{}), f.running), "[] [] map[]")
	})
}

func TestAJobGoesToTheFirstNodeThatAcceptsIt(t *testing.T) {
	withRunner(t, bothJobs, func(f *fixture) {
		b, anywhere := f.c.Node("b"), api.JobRequest{}
		f.c.Grant("db", "a")
		sent := daemontest.Answer(b, api.OpVolumeBackup, &api.Outcome{Text: "done on b"}, nil)
		f.want(f.runJob(theBackup, anywhere), "done on b")
		f.want(sent(), "Node:b")
		f.want(f.runJob(theBackup, api.JobRequest{Node: "b", Order: api.Order{Via: "c"}}), "b cannot run")
		daemontest.Answer(b, api.OpDrillRun, nil, api.Errorf(api.CodeFailed, "failed on b"))
		f.want(f.runJob(theDrill, anywhere), "failed on b")
		daemontest.Answer(b, api.OpDrillRun, nil, api.Refusal("no", "it is busy", ""))
		f.want(f.runJob(theDrill, anywhere), "succeeded on a")
		f.want(f.events, "skipping b: it is busy")
		pass(0)
		f.want(b.OpenConnections(), "0")
		f.c.Down("b")
		f.failRecorder("status")
		f.want(f.runJob(theDrill, anywhere), "no node can run the drill of db: b: it is unreachable; a: cannot status")
	})
}

func TestABlockLimitsTheNodesOfItsJob(t *testing.T) {
	blocks := archived + backupWith(`nodes = ["x"]`) + "remote \"lyon\" { nodes = [\"x\"] }\ndrill {\nevery = \"24h\"\nnodes = [\"b\"]\n}"
	withRunner(t, service("db", blocks), func(f *fixture) {
		daemontest.Answer(f.c.Node("b"), api.OpDrillRun, &api.Outcome{Text: "done on b"}, nil)
		f.want(f.runJob(theBackup, api.JobRequest{}), "runs at the other site", "run the command on x")
		f.want(f.runJob(theDrill, api.JobRequest{}), "done on b")
		f.want(f.runJob(theDrill, here), "succeeded on a")
	})
}

func TestANodeRunsOneDrillAndGivesItUpForATakeover(t *testing.T) {
	withRunner(t, bothJobs+service("web", ""), func(f *fixture) {
		f.child = hang
		web := Key{"web", cluster.JobDrill, ""}
		backup, drill := f.inBackground(theBackup), f.inBackground(web)
		f.want(f.runJob(web, here), "it is already running there")
		f.want(f.runJob(theDrill, here), "it is busy with the drill of web")
		f.InterruptDrills()
		f.want(<-drill, "was interrupted on a: a took over a service")
		f.want(<-backup, "did not finish")
	})
}

func TestAJobOutlivesItsRequestUntilItIsStopped(t *testing.T) {
	withRunner(t, bothJobs, func(f *fixture) {
		f.child = hang
		ctx, cancel := context.WithTimeout(f.ctx, time.Second/2)
		defer cancel()
		f.want(either(f.VolumeBackup(ctx, api.VolumeBackupRequest{JobRequest: api.JobRequest{Service: "db"}, Name: "tape"}, nil)), "deadline exceeded")
		r := api.JobStopRequest{Service: "db", Backup: "tape", Order: api.Order{Plan: true, Who: "bob"}}
		f.want(either(f.DrillStop(f.ctx, r)).(*api.Outcome).Plan, "stop the backup tape of db on a")
		r.Plan, r.Who = false, "ann"
		f.want(either(f.DrillStop(ctx, r)), "deadline exceeded") // the child takes a second
		f.want(either(f.DrillStop(f.ctx, r)), "was stopped on a")
		f.want(f.recordOf(theBackup).Last, "Result:interrupted Reason:stopped by ann", "Retry:false")
	})
}

func TestAJobOfAnotherNodeIsStoppedThere(t *testing.T) {
	withRunner(t, bothJobs, func(f *fixture) {
		stop := func(service, backup, via string) any {
			return either(f.DrillStop(f.ctx, api.JobStopRequest{Service: service, Backup: backup, Order: api.Order{Via: via}}))
		}
		f.want(stop("mail", "", ""), "no service mail")
		f.want(stop("db", "s3", ""), "no backup block")
		f.want(stop("db", "", ""), "is not running at this site")
		f.claimFor("b", theDrill)
		f.want(stop("db", "", ""), "b did not respond")
		daemontest.Answer(f.c.Node("b"), api.OpDrillStop, &api.Outcome{Text: "stopped on b"}, nil)
		f.want(stop("db", "", ""), "stopped on b")
		f.want(stop("db", "", "c"), "is not running")
	})
}

func TestReportsOfAllNodesAreListedNewestFirst(t *testing.T) {
	withRunner(t, bothJobs, func(f *fixture) {
		report := func(n int) api.JobReport {
			return api.JobReport{JobRun: api.JobRun{ID: fmt.Sprint(n), Started: api.At(time.Unix(int64(n), 0))}, Output: []string{"x"}}
		}
		for n := 10; n < 50; n += 2 {
			f.want(f.reports.write(theDrill, new(report(n))), "<nil>")
		}
		list := func(q api.JobQuery) (text string) {
			out, err := f.JobReports(f.ctx, q)
			if err != nil {
				return err.Error()
			}
			for _, r := range out.Reports {
				text += fmt.Sprint(r.ID, r.Output, " ")
			}
			return fmt.Sprint("<", text, "missing ", out.Missing)
		}
		f.want(list(api.JobQuery{Limit: 1}), "<48[] missing [b]")
		f.want(list(api.JobQuery{ID: "12", Local: true}), "<12[x] missing []")
		f.want(list(api.JobQuery{Service: "db", Kind: "backup"}), "<missing")
		f.want(list(api.JobQuery{Service: "mail"}), "no service mail")
		daemontest.Answer(f.c.Node("b"), api.OpJobReports, &api.JobReports{Reports: []api.JobReport{report(47)}}, nil)
		f.want(os.WriteFile(f.reports.dirOf(theDrill)+"/46.json", []byte("{"), 0o600), "<nil>")
		f.want(list(api.JobQuery{Limit: 3}), "<48[] 47[x] 44[] missing []")
		f.want(list(api.JobQuery{ID: "46", Local: true}), "<missing")
	})
}

func TestAReportThatCannotBeSavedIsAnError(t *testing.T) {
	s := store{t.TempDir()}
	for _, call := range []string{"^mkdir", "^write"} {
		wantText(t, sysfault.Fail(t, call, func() error { return s.write(theDrill, new(api.JobReport)) }), sysfault.Err.Error())
	}
}
