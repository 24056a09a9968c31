package server

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/journal/disk"
	"github.com/hanode/hanode/replication/resync"
	"github.com/hanode/hanode/replication/tree"
)

// changingWorld is two volume servers that are killed and started with other volumes after the first.
type changingWorld struct {
	*crashWorld
	a, b    *crashNode
	further []string
	adopted []string
}

func newChangingWorld(t *testing.T) *changingWorld {
	w := &changingWorld{crashWorld: newCrashWorld(t, 1, "sync")}
	w.idle, w.a, w.b = true, w.nodes[1], w.nodes[2]
	w.more = func(n *crashNode, s *Start) {
		for _, name := range w.further {
			s.Volumes = append(s.Volumes, cluster.VolumeSpec{Name: name, Path: n.base + "/mnt-" + name, Backing: n.base + "/back-" + name, Mode: "sync"})
		}
		s.Make, s.Adopted = false, w.adopted
	}
	t.Cleanup(func() {
		w.stop(w.a, w.b)
		for _, n := range w.nodes[1:] {
			points, _ := filepath.Glob(n.base + "/mnt-*")
			for _, p := range points {
				mutable(p)
			}
		}
	})
	w.promote(w.a, false)
	w.write(w.a, "mnt/first")
	w.awaitInSync()
	return w
}

func (w *changingWorld) stop(nodes ...*crashNode) {
	w.kill(nodes...)
	for _, n := range nodes {
		for _, name := range w.further {
			_ = unix.Unmount(n.base+"/mnt-"+name, unix.MNT_DETACH) // it may not have been mounted
		}
	}
}

// change restarts the active node with other volumes, and leaves the standby stopped.
func (w *changingWorld) change(active *crashNode, further ...string) {
	w.stop(w.a, w.b)
	w.further = further
	w.start(active)
	w.promote(active, false)
}

// force makes a stopped node the only one in sync.
func (w *changingWorld) force(n *crashNode) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.svc.InSync, w.svc.Boots = cluster.SetOf(n.no), []lock.MemberBoot{{Node: n.no, Boot: w.grp.Admission(n.no).Boot}}
}

func (w *changingWorld) write(n *crashNode, paths ...string) {
	w.t.Helper()
	for _, p := range paths {
		if err := os.WriteFile(filepath.Join(n.base, p), []byte(filepath.Base(p)), 0o644); err != nil {
			w.t.Fatal(err)
		}
	}
}

func (w *changingWorld) has(n *crashNode, paths ...string) {
	w.t.Helper()
	for _, p := range paths {
		if got, err := os.ReadFile(filepath.Join(n.base, p)); string(got) != filepath.Base(p) {
			w.t.Errorf("%s on %s contains %q: %v", p, n.name, got, err)
		}
	}
}

func (w *changingWorld) adopt(n *crashNode, name string) {
	w.t.Helper()
	if err := os.Mkdir(n.base+"/mnt-"+name, 0o755); err != nil {
		w.t.Fatal(err)
	}
	w.write(n, "mnt-"+name+"/adopted")
	if _, err := tree.Adopt(tree.Adoption{From: n.base + "/mnt-" + name, Backing: n.base + "/back-" + name, Header: func(dir string) error {
		return journal.WriteHeader(disk.OS{}, dir, journal.Header{Cluster: w.ca, Service: "db", Volume: name, Number: 2})
	}}); err != nil {
		w.t.Fatal(err)
	}
	w.adopted = []string{name}
}

func TestVolumesAreAddedAndRemoved(t *testing.T) {
	mostlyWaits(t)
	w := newChangingWorld(t)
	a, b := w.a, w.b
	w.adopt(a, "logs")
	w.change(a, "wal", "logs")
	w.adopted, b.log.b = nil, nil
	w.start(b)
	w.awaitInSync()
	if log := b.log.String(); !strings.Contains(log, "volume=data inodes=2 created=0 changed=0 compared_bytes=0 written_bytes=0") {
		t.Errorf("the existing volume was not left alone:\n%s", log)
	}
	w.write(a, "mnt-wal/shared", "mnt-logs/shared")

	// a writes alone. b continues without those writes, and removes the volume in the middle while a is down.
	w.stop(b)
	w.degrade(b.no)
	w.write(a, "mnt-wal/late", "mnt-logs/late")
	w.force(b)
	w.change(b, "logs")
	w.has(b, "mnt/first", "mnt-logs/adopted", "mnt-logs/shared", "back-wal/tree/shared")
	w.write(b, "mnt-logs/after")
	w.start(a)
	w.awaitInSync()
	sets, err := resync.Summaries(a.base + "/back/divergent")
	if err != nil || len(sets) != 1 {
		t.Fatalf("%d divergent sets: %v", len(sets), err)
	}
	set, err := resync.ReadSet(a.base+"/back/divergent", sets[0].Name)
	if err != nil || len(set.Files) != 2 || set.Files[0].Volume != "logs" || !set.Files[0].Kept || set.Files[1].Volume != "wal" {
		t.Errorf("the divergent set has the files %+v: %v", set.Files, err)
	}

	w.change(a, "wal", "logs") // the removed volume returns with the files that a has
	w.has(a, "mnt-logs/after", "mnt-wal/shared", "mnt-wal/late")
	w.start(b)
	w.awaitInSync()
	w.change(b, "wal", "logs")
	w.has(b, "mnt/first", "mnt-logs/after", "mnt-wal/late")
}

func TestAdoptedFilesSurviveAPromotionWithoutThem(t *testing.T) {
	mostlyWaits(t)
	w := newChangingWorld(t)
	w.adopt(w.a, "logs")
	w.change(w.a, "logs")
	w.adopted = nil
	w.force(w.b)
	w.change(w.b, "logs")
	w.start(w.a)
	w.await("the replica on a is held", func() bool { return strings.Contains(w.a.log.String(), "left here as volume logs") })
	w.has(w.a, "back-logs/tree/adopted")
}
