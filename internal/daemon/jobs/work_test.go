package jobs

import (
	"context"
	"errors"
	"os"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/daemontest"
	"github.com/hanode/hanode/internal/test/sysfault"
)

func TestABackupRunsOnASnapshotAndIsRecorded(t *testing.T) {
	withRunner(t, bothJobs, func(f *fixture) {
		f.answer = func(kind string, _ *response) {
			if kind == "mount" {
				f.want(f.reports.list(api.JobQuery{Limit: 1}), "Result:running")
			}
		}
		f.child = func(context.Context) (launch.Result, error) {
			f.want(f.lastReport(), "Position:0.0.0")
			f.want(f.recordOf(theBackup).Running, "Node:a")
			return launch.Result{Output: []byte("saved")}, nil
		}
		f.want(f.runJob(theBackup, api.JobRequest{When: "Now"}), "the backup tape of db succeeded on a, at the restore point", "hanode volume backups db 2000")
		f.want(f.events, "started run", "mount db at []", "using the restore point", "running /tar", `"Source":"/snapshot/db"`, "HANODE_BACKUP=tape")
		f.want(f.lastReport(), "Result:succeeded", "Output:[saved]")
		f.want(f.recordOf(theBackup).LastSuccess, "Who:unknown user", "Point:9466848")
		f.want(theBackup.RunCommand()+"; "+theDrill.RunCommand(), "hanode volume backup db tape; hanode drill run db")
	})
}

func TestAFailedJobSaysWhy(t *testing.T) {
	exit := func(code int, err error) func(*fixture) {
		return func(f *fixture) {
			f.child = func(context.Context) (launch.Result, error) {
				return launch.Result{Code: code, Output: []byte("one\nfull")}, err
			}
		}
	}
	expire := func(f *fixture) {
		f.child = func(ctx context.Context) (launch.Result, error) { f.expire <- "no space"; return hang(ctx) }
	}
	for _, c := range []struct {
		change        func(*fixture)
		drill, backup string
	}{
		{exit(2, nil), "exit status 2 (", "exit status 2: full"},
		{exit(0, errors.New("cannot fork")), "cannot fork", "cannot fork"},
		{func(f *fixture) { f.child = hang }, "it did not finish within 2m0s", "it did not finish within 3m0s"},
		{func(f *fixture) { f.failRecorder("mount") }, "cannot open a snapshot of db", "cannot open a snapshot of db"},
		{expire, "its snapshot was closed: no space", "its snapshot was closed: no space"},
	} {
		withRunner(t, bothJobs, func(f *fixture) {
			c.change(f)
			for key, want := range map[Key]string{theDrill: c.drill, theBackup: c.backup} {
				f.want(f.runJob(key, here), "failed on a: "+want)
				f.want(f.recordOf(key).LastFailure, "Result:failed")
			}
		})
	}
	withRunner(t, service("db", archived+backupWith(`environment_file = "@/missing"`)), func(f *fixture) {
		f.want(f.runJob(theBackup, here), "failed on a", "/missing")
		r, _ := f.prepare(f.t.Context(), request{Key: theDrill})
		f.want(sysfault.Fail(f.t, "^socket", func() error { _, err := f.drill(f.t.Context(), r); return err }), "cannot list the network")
	})
}

func TestABackupOfAServiceWithMarkHooksUsesABookmark(t *testing.T) {
	withRunner(t, service("db", archived+backupWith("")+"hook \"flush\" {\nat = \"before-mark\"\nexec = [\"/flush\"]\n}"), func(f *fixture) {
		marks := daemontest.Answer(f.c.Node("a"), api.OpRewindMark, &api.RestorePoint{Position: api.Position{Sequence: 9}}, nil)
		f.want(f.runJob(theBackup, here), "succeeded")
		f.want(marks(), "Name:backup-tape")
		f.want(f.events, "setting the bookmark backup-tape", "mount db at 0.0.9")
		f.failRecorder("wait")
		f.want(f.runJob(theBackup, here), "cannot set a bookmark: cannot wait")
		daemontest.Answer(f.c.Node("a"), api.OpRewindMark, nil, errors.New("the hook failed"))
		f.want(f.runJob(theBackup, here), "cannot set a bookmark: the hook failed")
		f.want(f.runJob(theBackup, api.JobRequest{When: "yesterday"}), "succeeded")
		f.c.EditService("db", func(s *state.Service) { s.Stopped = true })
		for now, want := range map[string]string{api.StateStopping: "cannot set a bookmark", api.StateStopped: "succeeded"} {
			daemontest.Answer(f.c.Node("a"), api.OpStatus, &api.Status{Services: []api.Service{{Name: "db", State: now}}}, nil)
			f.want(f.runJob(theBackup, here), want)
		}
	})
}

func TestADrillStartsRequiredServicesFromTheSameTime(t *testing.T) {
	files := service("files", "volume \"data\" { path = \"/srv/files\" }\nrewind { dir = \"@/files\" }")
	withRunner(t, service("db", drilled+`requires = ["files"]`)+files, func(f *fixture) {
		f.c.Grant("db", "a")
		f.want(f.runJob(theDrill, api.JobRequest{Node: "a", When: "yesterday"}), "succeeded", "so no standby was tested", "hanode drill show db")
		f.want(f.events, "mount db at 0.0.5", "mount files at [1000]", `"/srv/files","Source":"/snapshot/files"`, `"MemoryMax":3221225472`, `"Scratch":""`)
		r := f.lastReport()
		if f.want(r.Untested, "a standby", "ports are free", "the replica"); r.ReadyMs != 0 || r.SetupMs != 0 || r.Point.Unix() != 1000 || f.recordOf(theDrill).Last != nil {
			f.t.Errorf("report %+v, record %+v", r, f.recordOf(theDrill))
		}
	})
}

func TestADrillOnRestoredFilesWritesToScratchSpace(t *testing.T) {
	withRunner(t, service("db", archived), func(f *fixture) {
		f.c.Grant("db", "a")
		drill := func(volume, dir string) any {
			r := api.DrillRequest{JobRequest: api.JobRequest{Service: "db"}, From: map[string]string{volume: dir}}
			return either(f.DrillRun(f.t.Context(), r, nil))
		}
		daemontest.Answer(f.c.Node("b"), api.OpDrillRun, nil, errors.New("the files are not on b"))
		f.want(drill("logs", f.dir), `no volume named "logs"`)
		f.want(drill("data", "."), "is not the absolute path")
		f.want(drill("data", f.dir), "succeeded on a.")
		f.want(f.events, `"Source":"`+f.dir+`","CopyOnWrite":true`, `/archive/drill","MinFree":77`)
		f.want(os.Remove(f.dir+"/archive"), "<nil>") // it is empty again
		f.want(drill("data", f.dir), "cannot create scratch space")
		f.want(f.c.Commands(), "[]") // there is no drill block
	})
}

func TestAJobNeedsACurrentArchive(t *testing.T) {
	for want, change := range map[string]func(a *response, began time.Time){
		"broken":                    func(a *response, _ time.Time) { a.Err = "broken" },
		"is not up to date: paused": func(a *response, _ time.Time) { a.Status.Current, a.Status.Why = time.Time{}, "paused" },
		"behind the active node":    func(a *response, began time.Time) { a.Status.Current = began.Add(-time.Hour) },
		"does not follow":           func(a *response, _ time.Time) { a.Status.Current = time.Time{} },
		"follow an active node":     func(a *response, began time.Time) { a.Status.Current = began },
	} {
		withRunner(t, bothJobs, func(f *fixture) {
			began := time.Now()
			f.answer = func(_ string, a *response) { change(a, began) }
			f.want(f.runJob(theBackup, here), "a cannot run the backup tape of db", want)
			if f.want(f.c.Commands(), "[]"); want != "broken" {
				f.want(f.runJob(theBackup, api.JobRequest{When: "yesterday"}), "succeeded")
			}
		})
	}
}

func TestADrillIsRefusedWithoutASnapshotOfAllData(t *testing.T) {
	const pdu = "fence_device \"pdu\" {\nagent = \"fence_dummy\"\nnodes = [\"a\", \"b\"]\nplugs = [\"1\", \"2\"]\n}\n"
	for want, blocks := range map[string]string{
		"has no rewind block":      volume,
		"it keeps no archive":      volume + `rewind { nodes = ["b"] }`,
		"with the image layout":    "volume \"data\" {\npath = \"/srv/db\"\nmode = \"async\"\nlayout = \"image\"\nsize = \"1GiB\"\n}",
		"cannot run the OCF agent": "process \"q\" {\nocf = \"test:x\"\neffect = \"persistent\"\n}\nfence = \"required\"",
	} {
		withRunner(t, pdu+service("db", blocks), func(f *fixture) {
			f.want(f.runJob(theDrill, api.JobRequest{Node: "a", Order: api.Order{Plan: true}}), want)
		})
	}
}
