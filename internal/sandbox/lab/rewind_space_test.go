package lab

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/replication"
)

const sumOfDB = "cd /srv/db && { ls -A; find . -type f | sort | xargs -r cat; } | md5sum"

// tightDisk is a service whose volume and archive share an ext4 file system of about 400 MiB on each node.
type tightDisk struct {
	*office
	files, kib int
	good       string
}

func openTightDisk(t *testing.T, files, kib int, rewind string) *tightDisk {
	return openTightDiskWithJournal(t, files, kib, rewind, "16MiB")
}

func openTightDiskWithJournal(t *testing.T, files, kib int, rewind, journalSize string) *tightDisk {
	if os.Getenv("HANODE_REWIND_SPACE") == "" {
		t.Skip("run make suite NAME=rewind-space")
	}
	o := &tightDisk{office: emptyOffice(t), files: files, kib: kib}
	for _, host := range []string{nodeA, nodeB} {
		o.switchesOff(host)
		const mount = `truncate -s 425M "$0" && mkfs.ext4 -q -m 0 -b 4096 -i 8192 -J size=8 "$0" && mount -o loop "$0" "$1"`
		srv := o.at(host, "/srv/")
		if out, err := exec.Command("sh", "-c", mount, o.at(host, "/disk"), srv).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		t.Cleanup(func() { unix.Unmount(srv, unix.MNT_DETACH) })
		o.on(host)
	}
	o.formsCluster()
	o.appliesArchiveSpec(`cluster { profile = "wan" }
service "db" {
  nodes = ["a", "b"]
  volume "data" {
    path = "/srv/db"
    journal_size = "`+journalSize+`"
  }
  rewind {`+rewind+"}\n}\n", nodeA, nodeB)
	o.protects("db")
	o.good = o.overwrites()
	o.awaitsArchives()
	return o
}

// overwrites fills all files with random data without truncating them, and returns the checksum of the volume.
func (o *tightDisk) overwrites() string {
	return o.types(nodeA, fmt.Sprintf(`python3 -c '
import os
for i in range(%d):
    f = os.open(f"/srv/db/{i}", os.O_WRONLY | os.O_CREAT)
    os.write(f, os.urandom(%d << 10))
    os.close(f)' && `, o.files, o.kib)+sumOfDB)
}

func (o *tightDisk) awaitsPause(host string) {
	o.Log(o.sees(host, "sleep 1; hanode rewind list db --local", "paused", siteWait))
}

func (o *tightDisk) has(sum string) {
	o.Helper()
	o.sees(nodeA, "sleep 1; hanode status db; hanode wait db --for protected --timeout 1s && echo reached", "reached", 2*siteWait)
	for _, host := range []string{nodeA, nodeB} {
		o.sees(host, sumOfDB, sum, siteWait)
	}
}

// opensGoodState opens the present state on a, and returns its time.
func (o *tightDisk) opensGoodState() (when string) {
	when = time.Now().UTC().Format(time.RFC3339)
	o.sees(nodeA, "hanode rewind open db "+when, "read-only", siteWait)
	return when
}

func (o *tightDisk) expired(host, when string) bool {
	return slices.ContainsFunc(o.archives(host), func(a api.Archive) bool { return a.Node == host && a.Earliest.UTC().Format(time.RFC3339) > when })
}

func TestTightDiskRewindAfterARewriteOfAllData(t *testing.T) {
	t.Run("large files, open", func(t *testing.T) {
		o := openTightDisk(t, 4, 30<<10, "")
		when := o.opensGoodState()
		o.overwrites()
		o.awaitsPause(nodeA)
		o.types(nodeA, "hanode service stop db --yes")
		o.tells(nodeA, "hanode rewind to db --yes "+when, api.ExitRefused, "--no-undo")
		t.Log(o.types(nodeA, "df -m /srv; hanode rewind to db --node a --no-undo --yes "+when+" && hanode service start db"))
		o.has(o.good)
	})
	t.Run("small files, bookmark", func(t *testing.T) {
		o := openTightDisk(t, 15000, 8, "")
		o.types(nodeA, "hanode rewind mark db good")
		o.overwrites()
		o.awaitsPause(nodeA)
		o.awaitsPause(nodeB)
		o.types(nodeB, "setsid -f hanode rewind to db good --no-undo --yes > rewound 2>&1")
		t.Log(o.sees(nodeB, "sleep 1; cat rewound", "was rewound", 3*siteWait))
		o.tells(nodeB, "cat rewound", 0, "is active on")
		o.has(o.good)
		o.tells(nodeA, "hanode explain db", api.ExitDone, "as requested with --no-undo")

		o.types(nodeA, `sed -i 's/rewind {/& keep = "0s"/' db.hcl && hanode apply db.hcl --yes --discard db`)
		o.awaitsArchives()
	})
}

func TestTightDiskRewindSurvivesTheLossOfItsNode(t *testing.T) {
	interrupt := func(o *tightDisk, when string) {
		o.overwrites()
		o.awaitsPause(nodeA)
		o.protects("db")
		first := o.at(nodeB, "/srv/.hanode-db/tree/0")
		before, err := os.Stat(first)
		must(o.T, err)
		o.types(nodeB, "setsid -f hanode rewind to db --no-undo --yes "+when+" > rewound 2>&1")
		for now, end := before, time.Now().Add(siteWait); now.ModTime().Equal(before.ModTime()) && time.Now().Before(end); {
			time.Sleep(time.Millisecond)
			now, err = os.Stat(first)
			must(o.T, err)
		}
		o.switchesOff(nodeA)
		o.types(nodeB, "cat rewound; test -e /srv/.hanode-db/tree/"+replication.RewindDir+"/patch")
	}
	t.Run("the standby finishes", func(t *testing.T) {
		o := openTightDisk(t, 4, 30<<10, "")
		o.types(nodeA, "hanode rewind mark db good")
		interrupt(o, "good")
		o.sees(nodeB, "sleep 1; cat rewound", "is active on b", siteWait)
		o.switchesOn(nodeA)
		o.has(o.good)
	})
	t.Run("the only archive returns", func(t *testing.T) {
		o := openTightDisk(t, 4, 30<<10, ` keep = "5s" `) // only the snapshot keeps the point, and the reboot closes it
		when := o.opensGoodState()
		o.overwrites()
		o.waits("b has lost the point", func() bool { return o.expired(nodeB, when) })
		interrupt(o, when)
		t.Log(o.sees(nodeB, "sleep 1; hanode alarm list", "rewind-failed", siteWait))
		o.tells(nodeB, "cat /srv/db/0 > /dev/null", 1, "busy")
		o.switchesOn(nodeA)
		o.sees(nodeB, "sleep 1; hanode status db", "degraded start-failed", siteWait) // b could not finish the rewind
		o.types(nodeB, "hanode service clear db")
		o.has(o.good)
	})
}

func TestTightDiskKeepsThePromisedUndo(t *testing.T) {
	o := openTightDisk(t, 4, 10<<10, ` max_size = "16MiB" `)
	target := o.opensGoodState()
	bad := o.overwrites()
	o.awaitsArchives()
	for _, host := range []string{nodeA, nodeB} { // min_free and the patch take 40 MiB each
		o.types(host, `hanode rewind open db now && sync -f /srv &&
			fallocate -l $(($(df -m --output=avail /srv | tail -1) - 85))M /srv/filler`)
	}
	o.tells(nodeA, "hanode rewind to db --plan "+target, api.ExitDone, "before-rewind-1 brings them back")
	o.types(nodeA, "hanode rewind to db --yes "+target)
	o.has(o.good)
	o.awaitsPause(nodeA)
	o.types(nodeA, "hanode rewind close db --discard db")
	o.tells(nodeA, "hanode rewind to db before-rewind-1 --yes", api.ExitRefused, "--no-undo")
	o.types(nodeA, "hanode rewind to db before-rewind-1 --yes --no-undo")
	o.has(bad)
}

func TestTightDiskJournalDoesNotDisplaceABookmark(t *testing.T) {
	o := openTightDiskWithJournal(t, 4, 20<<10, "", "256MiB")
	o.types(nodeA, "hanode rewind mark db good")
	for range 3 {
		o.overwrites()
	}
	o.protects("db")
	o.types(nodeA, "hanode rewind to db good --no-undo --yes")
	o.has(o.good)
	for _, host := range []string{nodeA, nodeB} {
		o.types(host, "hanode rewind open db good")
	}
}
