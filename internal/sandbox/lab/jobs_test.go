package lab

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/sandbox"
)

// notes is a service that starts only on intact data, with a check that writes.
const notes = `
  process "app" {
    start = ["/bin/sh", "-c", "! grep damaged /srv/notes/state && exec sleep infinity"]
  }
  check "write" {
    exec    = ["/bin/sh", "-c", "echo drill >/srv/notes/written && test ! -e /srv/notes/slow"]
    from    = ["drill"]
    every   = "200ms"
    timeout = "20s"
  }
  drill {
    every = "0s"
  }
`

func backupOf(name, script, more string) string {
	return fmt.Sprintf("backup %q {\n exec = [\"/bin/sh\", \"-ec\", %q]\n%s\n}\n", name, script, more)
}

func TestADrillAndABackupRunOnASnapshot(t *testing.T) {
	j := newJobBed(t)
	j.applyService("notes", "/srv/notes", `
  process "app" {
    start         = ["/bin/sh", "-c", "exec sleep infinity"]
    start_timeout = "3m"
  }
  check "write" {
    exec    = ["/bin/sh", "-c", "grep -qx -e first -e drill /srv/notes/state && echo drill >/srv/notes/state"]
    from    = ["drill"]
    timeout = "1m"
  }
`+backupOf("cat", "if touch /srv/notes/x 2>/dev/null; then exit 1; fi; cat /srv/notes/state", `every = "0s"`))
	j.sh(hostA, "echo first >/srv/notes/state; $HANODE rewind mark notes first; echo second >/srv/notes/state")
	j.until("the bookmark has reached b", func() bool {
		_, err := j.command(j.ctx, hostB, "drill", "run", "notes", "--at", "first", "--node", "b", "--plan")
		return err == nil
	})

	if r := j.runJob(hostA, "drill", "run", "notes", "--at", "first"); r.Node != "b" || len(r.Checks) != 1 || r.Checks[0].State != "ok" {
		t.Errorf("the standby did not run the drill's check: %+v", r)
	}
	if r := j.runJob(hostA, "volume", "backup", "notes", "cat", "--at", "first"); r.Node != "b" || strings.Join(r.Output, "") != "first" {
		t.Errorf("the standby did not back up the bookmark: %+v", r)
	}
	if got := j.sh(hostA, "cat /srv/notes/state"); got != "second" {
		t.Errorf("the real volume has %q", got)
	}
	j.awaitNoLeftovers(hostB)
}

func TestJobsBackUpASnapshotAndProveTheBackupInADrill(t *testing.T) {
	j := newLongJobBed(t, "tar")
	j.applyService("notes", "/srv/notes", notes+backupOf("tar", "if touch /srv/notes/x; then exit 1; fi; tar -C /srv/notes -cf "+j.shared+"/$HANODE_NODE.tar .", `every = "0s"`))
	j.sh(hostA, "echo first >/srv/notes/state; $HANODE rewind mark notes first; echo second >/srv/notes/state")

	if r := j.runJob(hostA, "volume", "backup", "notes", "tar", "--at", "first"); r.Node != "b" || j.sh(hostA, "tar -xOf $SHARED/b.tar ./state") != "first" {
		t.Errorf("the standby did not back up the bookmark: %+v", r)
	}
	if k := j.job(hostA, "notes", "tar"); k.LastSuccess != nil {
		t.Errorf("a backup of old data counts as current: %+v", k.LastSuccess)
	}
	j.runJob(hostA, "volume", "backup", "notes", "tar")
	if got := j.sh(hostB, "mkdir /plain/restored; tar -C /plain/restored -xf $SHARED/b.tar; cat /plain/restored/state"); got != "second" {
		t.Errorf("the backup has %q", got)
	}
	if k := j.job(hostB, "notes", "tar"); k.LastSuccess == nil || k.Running != nil {
		t.Errorf("%+v", k)
	}

	j.sh(hostA, "echo damaged >/srv/notes/state")
	j.fails(hostA, 1, "damaged", "drill", "run", "notes")
	j.until("job-failed is raised", func() bool { return j.hasAlarm(hostA, "job-failed") })
	r := j.runJob(hostB, "drill", "run", "notes", "--from", "data=/plain/restored")
	if len(r.Checks) != 1 || r.Checks[0].State != "ok" {
		t.Errorf("the drill's check did not run: %+v", r)
	}
	j.sh(hostB, "test ! -e /plain/restored/written")
	j.sh(hostA, "test ! -e /srv/notes/written")
	if list := decodeInto[api.JobReports](j, hostA, "drill", "list").Reports; len(list) != 2 || list[0].ID != r.ID || list[1].Result != api.JobFailed {
		t.Errorf("%+v", list)
	}
}

// With shared mounts, as under systemd, an unmount on the node propagates into the namespace of a backup.
func TestJobsBackupKeepsItsSnapshotWhenTheVolumeIsRemounted(t *testing.T) {
	j := newLongJobBed(t)
	input, err := json.Marshal(sandbox.Backup{Volumes: []sandbox.Volume{{Path: "/tmp/m/volume", Source: "/tmp/snapshot"}}, Program: launch.Program{Argv: []string{"/bin/sh", "-c",
		"touch /tmp/begun; until test -e /tmp/go; do sleep 0.1; done; cat /tmp/m/volume/state"}}})
	must(t, err)
	must(t, os.WriteFile(filepath.Join(j.shared, "backup.json"), input, 0o600))
	got := j.sh(hostB, `cd /tmp; mkdir m snapshot; echo snapshot >snapshot/state; mount -t tmpfs tmpfs m; mount --make-shared m; mkdir m/volume
live() { mount -t tmpfs tmpfs m/volume; echo live >m/volume/state; }
live; mkfifo input; exec 3<>input; cat $SHARED/backup.json >&3
$HANODE sandbox backup 2>&1 >/dev/null &
until test -e begun; do sleep 0.1; done
umount -l m/volume; live; umount -l m/volume; live; touch go; wait`)
	if got != "snapshot" {
		t.Errorf("the backup has read %q", got)
	}
}

func TestJobsRefuseBadRequests(t *testing.T) {
	j := newLongJobBed(t)
	j.applyService("notes", "/srv/notes", notes+backupOf("slow", "trap 'touch "+j.shared+"/term; exit 1' TERM; echo waiting; sleep 100 & wait", "every = \"0s\"\ntimeout = \"3s\"")+
		backupOf("as", "id -un; echo $WORD $SECRET; exit 3", "every = \"0s\"\nuser = \"nobody\"\nenv = { WORD = \"plain\" }\nenvironment_file = \""+j.shared+"/env\""))
	j.fails(hostA, 2, "no service", "drill", "run", "nothing")
	j.fails(hostA, 2, "choose slow or as", "volume", "backup", "notes", "nothing")
	j.fails(hostA, 2, "choose a or b", "drill", "run", "notes", "--node", "witness")
	j.fails(hostA, 2, "VOLUME=DIR", "drill", "run", "notes", "--from", "/tmp")
	j.fails(hostA, 2, "no volume named", "drill", "run", "notes", "--from", "other=/tmp")
	j.fails(hostA, 2, "directory on a", "drill", "run", "notes", "--from", "data=/etc/passwd")
	j.fails(hostA, 2, "before the earliest restore point", "drill", "run", "notes", "--at", "2h ago")
	j.fails(hostA, 2, "not running", "drill", "stop", "notes")
	j.fails(hostA, 2, "no drill report", "drill", "show", "notes", "../../identity")

	j.fails(hostA, 1, "did not finish within 3s", "volume", "backup", "notes", "slow")
	if !j.exists("term") {
		t.Error("the program got no SIGTERM")
	}
	j.fails(hostA, 1, "cannot read environment_file", "volume", "backup", "notes", "as")
	j.sh(hostA, "echo SECRET=hidden >$SHARED/env")
	j.fails(hostA, 1, "exit status 3: plain hidden", "volume", "backup", "notes", "as")
	id := j.job(hostA, "notes", "as").Last.ID
	if shown := j.ok(hostA, "volume", "backups", "notes", id); !strings.Contains(shown, "  nobody\n") {
		t.Error(shown)
	}
	j.awaitNoLeftovers(hostB)
}

func TestJobsRunTheMarkHooksAroundABackup(t *testing.T) {
	j := newLongJobBed(t)
	hook := func(at, word string) string {
		return fmt.Sprintf("hook %q {\n at = %q\n exec = [\"/bin/sh\", \"-c\", \"echo %s >/srv/notes/state\"]\n}\n", at, at, word)
	}
	j.applyService("notes", "/srv/notes", notes+hook("before-mark", "quiesced")+hook("after-mark", "resumed")+backupOf("cat", "cat /srv/notes/state", `every = "0s"`))
	if r := j.runJob(hostA, "volume", "backup", "notes", "cat"); r.Node != "b" || strings.Join(r.Output, "") != "quiesced" || j.sh(hostA, "cat /srv/notes/state") != "resumed" {
		t.Errorf("%+v", r)
	}
}

func TestJobsAreNotClaimedByADisconnectedStandby(t *testing.T) {
	j := newLongJobBed(t)
	j.applyService("notes", "/srv/notes", notes+backupOf("often", "cat /srv/notes/state", "every = \"10s\"\nnodes = [\"b\"]"))
	j.sh(hostA, "echo old >/srv/notes/state")
	j.until("the schedule has run a backup", func() bool { return j.job(hostA, "notes", "often").LastSuccess != nil })

	j.ok(hostB, "volume", "disconnect", "notes", "--yes")
	j.until("b refuses to run it", func() bool {
		_, err := j.command(j.ctx, hostB, "volume", "backup", "notes", "often", "--plan")
		return err != nil && j.job(hostA, "notes", "often").Running == nil
	})
	before := j.job(hostA, "notes", "often").Last
	j.sh(hostA, "echo new >/srv/notes/state")
	j.until("job-overdue is raised", func() bool { return j.hasAlarm(hostA, "job-overdue") })
	if k := j.job(hostA, "notes", "often"); k.Last.ID != before.ID || k.Running != nil || !k.Overdue {
		t.Errorf("the disconnected standby has claimed the backup: %+v", k)
	}
	j.fails(hostA, 3, "b cannot run the backup often of notes", "volume", "backup", "notes", "often")
	if metrics := j.sh(hostA, "curl -s --unix-socket $HANODE_SOCKET http://localhost/metrics | grep ^hanode_job"); !strings.Contains(metrics, `hanode_job_overdue{kind="backup",name="often",service="notes"} 1`) {
		t.Error(metrics)
	}

	j.ok(hostB, "volume", "connect", "notes", "--yes")
	j.until("job-overdue is cleared", func() bool { return !j.hasAlarm(hostA, "job-overdue") })
	r := decodeInto[api.JobReport](j, hostA, "volume", "backups", "notes", j.job(hostA, "notes", "often").LastSuccess.ID)
	if strings.Join(r.Output, "") != "new" || r.By != "" {
		t.Errorf("%+v", r)
	}
}

func TestJobsDrillIsInterruptedAndLeavesNothing(t *testing.T) {
	j := newLongJobBed(t)
	j.applyService("notes", "/srv/notes", notes)
	j.sh(hostA, "touch /srv/notes/state /srv/notes/slow")
	start := func() {
		j.awaitArchive(hostB, "notes", "b")
		j.background(hostB, "$HANODE drill run notes --node b")
		j.until("the service runs in the sandbox", func() bool { return j.sh(hostB, "pgrep -xf 'sleep infinity' || true") != "" })
	}
	endsWith := func(reason string) {
		t.Helper()
		j.until("the drill has ended", func() bool { return j.job(hostB, "notes", "").Running == nil })
		if last := j.job(hostB, "notes", "").Last; last.Result != api.JobInterrupted || !strings.Contains(last.Reason, reason) || j.hasAlarm(hostB, "job-failed") {
			t.Errorf("want %q, got %+v", reason, last)
		}
		j.awaitNoLeftovers(hostB)
	}

	start()
	j.fails(hostA, 3, "already running on b", "drill", "run", "notes")
	j.ok(hostA, "drill", "stop", "notes")
	endsWith("stopped by")

	start()
	must(t, j.signalDaemon(j.ctx, hostB, syscall.SIGKILL))
	j.until("the sandbox is gone", func() bool { return j.sh(hostB, "pgrep -xf 'sleep infinity' || true") == "" })
	must(t, j.startDaemon(j.ctx, hostB))
	j.ok(hostA, "wait", "notes", "--for", "protected", "--timeout", "120s")
	endsWith("b was restarted")

	plain := decodeInto[api.Outcome](j, hostA, "switchover", "notes", "--yes")
	j.ok(hostA, "wait", "notes", "--for", "protected", "--timeout", "120s")
	j.ok(hostA, "switchover", "notes", "--yes")
	j.ok(hostA, "wait", "notes", "--for", "protected", "--timeout", "120s")
	start()
	during := decodeInto[api.Outcome](j, hostA, "switchover", "notes", "--yes")
	endsWith("b took over")
	t.Logf("outage of a switchover: %v without a drill, %v during one", plain.OutageMs.D(), during.OutageMs.D())
}
