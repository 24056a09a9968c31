package lab

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
)

// archiveSpec is a service with an archive. more goes into the service block.
func archiveSpec(more string) string {
	return `cluster { profile = "wan" }
service "db" {
  nodes = ["a", "b"]
  volume "data" { path = "/srv/db" }
  rewind {
    keep     = "24h"
    dir      = "/srv/archive/db"
    min_free = "4MiB"
  }
` + more + "\n}\n"
}

func (o *office) appliesArchiveSpec(text string, hosts ...string) {
	o.Helper()
	o.types(nodeA, "cat > db.hcl <<'EOF'\n"+text+"EOF\nhanode apply --yes db.hcl")
	o.until("all nodes have restore points", siteWait, func() bool {
		all := o.archives(nodeA)
		return len(all) == len(hosts) && !slices.ContainsFunc(all, func(a api.Archive) bool { return a.State != api.ArchiveRecording || len(a.Ranges) == 0 })
	})
}

func (o *office) archives(host string) []api.Archive {
	var list api.Archives
	out, _ := o.sh(host, "hanode rewind list db --json")
	json.Unmarshal([]byte(out), &list) // the caller waits for a list
	return list.Nodes
}

// awaitsArchives waits until every archive has a restore point with all that has been written.
func (o *office) awaitsArchives() {
	o.Helper()
	written := time.Now()
	o.waits("all archives have caught up", func() bool {
		all := o.archives(nodeA)
		return len(all) > 0 && !slices.ContainsFunc(all, func(a api.Archive) bool { return a.State != api.ArchiveRecording || !a.Latest.After(written) })
	})
}

// recorderPID is a shell word for the process id of a machine's only recorder, which it finds through its socket.
const recorderPID = `$(ss -xlpH | sed -n '/recorder.sock/s/.*pid=\([0-9]*\).*/\1/p')`

func (o *office) signalRecorder(host, signal string) {
	o.Helper()
	o.types(host, "kill -"+signal+" "+recorderPID)
}

// TestThePageAboutRewind follows docs/guides/rewind.md. It then stops a recorder and fills an archive's disk while the service writes.
func TestThePageAboutRewind(t *testing.T) {
	alongside(t)
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	t.Cleanup(cancel)
	o := openOffice(t, ctx, programs(t))
	o.types(nodeA, initParis)
	o.opens("Joining without ssh").rest()
	for _, h := range []string{nodeA, nodeB} {
		o.types(h, "mkdir -p /srv/archive && mount -t tmpfs -o size=128m archive /srv/archive")
	}
	o.appliesArchiveSpec(archiveSpec(`
  hook "freeze" {
    at   = "before-mark"
    exec = ["/bin/sh", "-c", "test $HANODE_BOOKMARK != refused && echo frozen > /srv/db/state"]
  }
  hook "thaw" {
    at   = "after-mark"
    exec = ["/bin/sh", "-c", "echo thawed after $HANODE_BOOKMARK > /srv/db/state"]
  }`), nodeA, nodeB)
	active := o.dbActive()
	standby := otherNode(active)
	done := func(host, line, words string) {
		t.Helper()
		o.tells(host, line, api.ExitDone, words)
	}
	o.types(active, `cd /srv/db && mkdir reports && echo figures > reports/q3.csv && chown 7:8 reports/q3.csv && chmod 640 reports/q3.csv &&
		ln reports/q3.csv reports/same && ln -s q3.csv reports/latest && truncate -s 1G reports/sparse && echo end >> reports/sparse`)
	done(standby, "hanode rewind mark db before-cleanup", "bookmark before-cleanup")
	o.types(active, "rm -r /srv/db/reports")
	o.sees(standby, "hanode rewind find db/data reports/q3.csv", "deleted", siteWait)
	t.Log(o.types(standby, "hanode rewind find db /srv/db/reports/q3.csv; hanode rewind list db"))

	done(standby, "hanode rewind open db before-cleanup", "read-only")
	const snapshot = "cd /var/lib/hanode/rewind/db/snapshots/*/data && "
	done(standby, snapshot+"cat state reports/latest && stat -c '%u:%g %a %h' reports/q3.csv", "frozen figures 7:8 640 2")
	o.tells(standby, snapshot+"touch new", 1, "Read-only file system")
	done(standby, "grep hanode-snapshot /proc/mounts", "ro,nosuid,nodev")
	done(standby, "hanode rewind close db && ! grep hanode-snapshot /proc/mounts", "Closed")

	const restore = "hanode rewind restore db/data reports before-cleanup --to /srv/db"
	o.tells(standby, restore, api.ExitRefused, "not the active node")
	done(active, restore, "Restored 4 files")
	done(active, "cd /srv/db && ls -A && cat reports/latest && stat -c '%u:%g %a %h' reports/same && tail -c 4 reports/sparse && du -m reports", "reports state figures 7:8 640 2 end 1 reports")
	o.tells(active, restore, api.ExitRefused, "already exists")
	o.tells(active, "hanode rewind restore db nothing now --to /root", api.ExitRefused, "did not exist")
	o.tells(active, "hanode rewind restore db ../x now --to /root", api.ExitUsage, "is not a path in the volume")
	o.tells(active, "hanode rewind open db '3h ago'", api.ExitUsage, "is before the earliest restore point")
	o.tells(active, "hanode rewind open db '2200-01-01 00:00'", api.ExitUsage, "; b has 2")
	o.tells(active, "hanode rewind open db 'half past'", api.ExitUsage, "is not a time")
	o.tells(active, "hanode rewind mark db refused", api.ExitFailed, "was not set")
	done(active, "cat /srv/db/state", "thawed after refused")
	done(active, "hanode status --json || true", `"state":"recording"`)

	const write = "dd if=/dev/urandom of=/srv/db/load bs=1M count=8 conv=notrunc,fsync"
	o.signalRecorder(active, "STOP")
	o.types(active, write)
	o.signalRecorder(active, "KILL")
	o.sh(standby, "cat /dev/zero > /srv/archive/filler")
	o.types(active, write)
	o.sees(standby, "hanode alarm list", "rewind-gap", siteWait)
	o.sees(active, "hanode rewind mark db full", "the archive on "+standby+" has not confirmed", siteWait) // refused until its own recorder is back
	o.types(standby, "rm /srv/archive/filler")
	o.sees(standby, "hanode rewind list db --local", "recording", siteWait)
	o.sees(active, "hanode rewind list db --local", "recording", siteWait)
	o.types(active, "hanode rewind mark db after")
	for _, h := range []string{active, standby} {
		o.sees(h, "hanode rewind restore db load after --to /root/$RANDOM && cmp /root/*/load /srv/db/load && echo same", "same", siteWait)
	}

	moved := "hanode spec show | sed 's,/srv/archive/db,/srv/archive/new,; s/4MiB/%s/' > x.hcl && hanode apply x.hcl "
	o.tells(nodeA, fmt.Sprintf(moved, "1GiB")+"--yes", api.ExitUsage, "is missing for the archive")
	done(nodeA, fmt.Sprintf(moved, "4MiB")+"--plan", "this change deletes the archive")
	o.tells(nodeA, fmt.Sprintf(moved, "4MiB")+"--yes", api.ExitRefused, "apply refused")
	o.types(nodeA, fmt.Sprintf(moved, "4MiB")+"--yes --discard db")
	o.sees(nodeB, "echo $(ls /srv/archive) only", "new only", siteWait)
	o.types(nodeB, "test ! -e /srv/archive/db")
}
