package server

import (
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// fill leaves only so many bytes free on the replica's disk, until the returned function is called.
func (g *repairRig) fill(leave int64) (free func()) {
	f, err := os.Create(g.disk.Dir + "/filler")
	noErr(g.t, err)
	defer f.Close()
	var fs unix.Statfs_t
	noErr(g.t, unix.Syncfs(int(f.Fd())))
	noErr(g.t, unix.Fstatfs(int(f.Fd()), &fs))
	noErr(g.t, unix.Fallocate(int(f.Fd()), 0, 0, int64(fs.Bavail)*fs.Bsize-leave))
	return func() { noErr(g.t, os.Remove(f.Name())) }
}

func (g *repairRig) awaitCaughtUp() {
	within(g.t, "the replica has caught up", func() bool {
		st := g.spare.statusOf(g.replica)
		return st.Inconsistent == "" && !st.Unverified && st.RepairWaits == "" && st.Applied == g.serving.statusOf(g.source).Pos.Seq
	})
	if got, want := mountText(g.t, g.replica), mountText(g.t, g.source); got != want {
		g.t.Errorf("the replica has\n%s\nand the source\n%s", got, want)
	}
}

// withoutSpace returns a replica whose resync would fit, but not next to the old content.
func withoutSpace(t *testing.T) (g *repairRig, old string, free func()) {
	g = newRepairRig(t, 1, false)
	g.serving.site.guests[1].Far.MaxRate = 0
	g.serving.mu.Lock()
	g.serving.spread()
	g.serving.mu.Unlock()
	g.serving.scribble(g.source, "table", 0, 16<<20)
	g.orderResync() // streamed, the table could fill journal segments, whose space the next resync would free
	g.line.down.Store(false)
	g.awaitCaughtUp()
	g.line.down.Store(true)
	old = mountText(t, g.replica)
	g.serving.scribble(g.source, "table", 0, 16<<20)
	g.orderResync()
	free = g.fill(12 << 20) // the journal may take a new segment of 8 MiB
	g.line.down.Store(false)
	within(t, "the resync waits for space", func() bool { return g.status().RepairWaits != "" })
	if st := g.status(); st.Preserved == nil || st.Own.Failed != "" || !strings.Contains(st.RepairWaits, "free on") {
		t.Fatalf("%+v", st)
	}
	return g, old, free
}

func TestARepairWithoutSpace(t *testing.T) {
	mostlyWaits(t)
	t.Run("stays promotable on a full disk", func(t *testing.T) {
		t.Parallel()
		g, old, free := withoutSpace(t)
		g.serving.kill(g.source)
		within(t, "the replica is disconnected", func() bool { return g.status().Own.State == "standby" })
		free()
		g.fill(64 << 10)
		g.spare.take(g.replica)
		if got := mountText(t, g.replica); got != old || !g.spare.led.RolledBack {
			t.Errorf("the replica serves\n%s\nand had\n%s", got, old)
		}
	})
	t.Run("continues when there is space", func(t *testing.T) {
		t.Parallel()
		g, _, free := withoutSpace(t)
		free()
		g.awaitCaughtUp()
	})
	t.Run("continues unpreserved when it is allowed to", func(t *testing.T) {
		t.Parallel()
		g, _, _ := withoutSpace(t)
		_, err := g.replica.srv.Order(t.Context(), Order{What: OrderAllowUnpreserved})
		noErr(t, err)
		g.awaitCaughtUp()
	})
}

// The replica gives up applying its journal after some seconds. It must not begin a resync that
// destroys a state which only needs space in order to be served.
func TestAFullDiskDoesNotMakeARemoteReplicaInconsistent(t *testing.T) {
	mostlyWaits(t)
	g := newRepairRig(t, 1, false)
	g.line.down.Store(false)
	g.awaitCaughtUp()
	free := g.fill(64 << 10)
	g.serving.scribble(g.source, "table", 0, 1<<20)
	within(t, "the replica has given up, and its source has come again", func() bool {
		st := g.spare.statusOf(g.replica)
		if st.Inconsistent != "" {
			t.Fatalf("%+v\n%s", st, &g.replica.log)
		}
		return st.RepairWaits != ""
	})
	free()
	g.awaitCaughtUp()
}
