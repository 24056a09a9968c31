package server

import (
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/test/faultfs"
	"github.com/hanode/hanode/internal/test/seed"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/journal/disk"
)

var powerCuts = flag.Int("power-cuts", 0, "how many random rounds TestRandomPowerCuts runs in each mode; 0: it is skipped, and TestResyncAfterAPowerFailure is shortened")

// tableSize is the size of the file "table", of which the tests write only some extents.
const tableSize = 24 << 20

// powerRig is a crashWorld whose nodes have ext4 file systems that can lose power.
type powerRig struct {
	*crashWorld
	active, standby *crashNode
	disks           map[*crashNode]*faultfs.Ext4
	checkpoint      time.Duration // for the servers that start from now on
	synced          string        // the last text that commit has written
	writeBack       float64       // the share of the files that reach the disk just before a power cut
}

func newPowerRig(t *testing.T, w *crashWorld, diskSize int64) *powerRig {
	g := &powerRig{crashWorld: w, active: w.nodes[1], standby: w.nodes[2], disks: map[*crashNode]*faultfs.Ext4{}, checkpoint: time.Hour, writeBack: 1}
	w.idle = true
	w.kill(g.active, g.standby)
	for _, n := range w.nodes[1:] {
		g.disks[n] = faultfs.NewExt4(t, diskSize)
	}
	t.Cleanup(func() { w.kill(w.nodes[1], w.nodes[2]) })
	w.more = func(n *crashNode, s *Start) { s.Volumes[0].Backing, s.Checkpoint = g.backing(n), g.checkpoint }
	w.start(g.active)
	w.start(g.standby)
	w.promote(g.active, false)
	w.awaitInSync()
	return g
}

func newTableRig(t *testing.T, w *crashWorld) *powerRig {
	g := newPowerRig(t, w, 512<<20)
	g.scribble(g.active, "table", 0, tableSize)
	g.scribble(g.active, "log", 0, 300_000)
	g.restart(func() {})
	noErr(t, os.Mkdir(g.active.base+"/mnt/misc", 0o755))
	return g
}

func (g *powerRig) backing(n *crashNode) string { return g.disks[n].Dir + "/back" }

// restart stops both servers gracefully, which ends with a checkpoint.
func (g *powerRig) restart(meanwhile func()) {
	g.commit()
	g.settle()
	g.kill(g.active) // an active server cannot be stopped
	g.start(g.active)
	for _, n := range g.nodes[1:] {
		g.mu.Lock()
		srv := n.srv
		n.srv = nil
		g.mu.Unlock()
		noErr(g.t, srv.Stop(g.t.Context()))
	}
	meanwhile()
	g.start(g.active)
	g.start(g.standby)
	g.promote(g.active, false)
	g.awaitInSync()
}

// settle waits until the standby has applied everything.
func (g *powerRig) settle() {
	g.t.Helper()
	g.awaitInSync()
	for end := boottime().Add(sitesWait); g.statusOf(g.standby).Applied != g.statusOf(g.active).Pos.Seq; pause() {
		if boottime() > end {
			g.t.Fatalf("the standby does not catch up:\n%s", &g.standby.log)
		}
	}
}

// commit writes data that must survive every power cut.
func (g *powerRig) commit() {
	g.synced = fmt.Sprint("commit ", g.r.Uint64())
	noErr(g.t, os.WriteFile(g.active.base+"/mnt/ledger", []byte(g.synced), 0o600))
	noErr(g.t, syncThrough(g.active.base+"/mnt"))
}

// write changes content and names in every way, without a sync. Neither size nor mtime of the table shows that it has changed.
func (g *powerRig) write(w *crashWorld, n *crashNode) {
	dir := n.base + "/mnt/"
	place := func() int64 { return []int64{4 << 20, 12 << 20}[g.r.IntN(2)] + g.r.Int64N(900)*4096 }
	noErr(g.t, os.MkdirAll(dir+"misc", 0o755))
	noErr(g.t, scramble(g.r, dir+"misc", 15))
	w.scribble(n, "table", place()+g.r.Int64N(4096), 1+g.r.Int64N(100_000))
	noErr(g.t, os.Truncate(dir+"log", g.r.Int64N(300_000)))
	noErr(g.t, os.Truncate(dir+"log", 300_000))
	w.scribble(n, "log", g.r.Int64N(300_000), 50_000)

	link := fmt.Sprint(dir, "link-", g.r.Uint64())
	noErr(g.t, os.Link(dir+"table", link))
	f, err := os.OpenFile(link, os.O_RDWR, 0)
	noErr(g.t, errors.Join(err, os.Remove(link)))
	defer f.Close()
	noErr(g.t, unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, place()+100, 20_000))
	if mapped, err := unix.Mmap(int(f.Fd()), place(), 4096, unix.PROT_WRITE, unix.MAP_SHARED); err == nil { // older kernels may refuse it
		copy(mapped, link)
		noErr(g.t, unix.Munmap(mapped))
	}
	noErr(g.t, os.Chtimes(dir+"table", time.Unix(1e9, 0), time.Unix(1e9, 0)))
}

// cut kills servers and cuts their power. The kernel has written back files of the tree, but nothing of the journal.
func (g *powerRig) cut(nodes ...*crashNode) {
	g.kill(nodes...)
	for _, n := range nodes {
		filepath.WalkDir(g.backing(n)+"/tree", func(path string, e fs.DirEntry, err error) error {
			if err == nil && (e.IsDir() || e.Type().IsRegular()) && g.r.Float64() < g.writeBack {
				noErr(g.t, syncThrough(path))
			}
			return nil
		})
		g.disks[n].Cut(func(string) bool { return false }, false)
		g.disks[n].Reboot()
		n.boot++
		n.log.reset()
	}
}

func (t *tail) reset() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.b = nil
}

// loseActive cuts the power of the active node after writes that the standby never gets, if the mode allows such writes. The standby is running afterwards.
func (g *powerRig) loseActive(standbyToo bool) {
	g.commit()
	g.write(g.crashWorld, g.active)
	if g.settle(); standbyToo {
		g.cut(g.standby)
	} else {
		g.kill(g.standby)
	}
	if g.mode != "sync" {
		g.write(g.crashWorld, g.active)
		g.scribble(g.active, "table", int64(g.active.no-1)<<24+100_000, 100) // in an extent that only this node's log has
	}
	g.cut(g.active)
	g.start(g.standby)
}

func (g *powerRig) failOver() {
	g.active, g.standby = g.standby, g.active
	g.promote(g.active, false)
	g.write(g.crashWorld, g.active)
}

func (g *powerRig) loseStandby() {
	g.commit()
	g.write(g.crashWorld, g.active)
	g.settle()
	g.cut(g.standby)
	g.degrade(g.standby.no)
	g.write(g.crashWorld, g.active)
}

// loseBoth promotes the former active node. Its files then have writes that no journal has.
func (g *powerRig) loseBoth() {
	g.loseActive(true)
	g.kill(g.standby)
	g.start(g.active)
	g.promote(g.active, false)
}

// cutDuringResync starts the standby, and cuts its power again as soon as it has begun to change its files.
func (g *powerRig) cutDuringResync() {
	g.mu.Lock()
	g.way = 1 << 20
	g.mu.Unlock()
	g.start(g.standby)
	g.await("the resync begins", func() bool {
		st, _ := journal.LoadState(disk.OS{}, g.backing(g.standby), g.ca)
		return st.Inconsistent || g.svc.InSync.Has(g.standby.no)
	})
	time.Sleep(time.Duration(g.r.IntN(30)) * time.Millisecond) // a random instant
	g.mu.Lock()
	g.way = 0
	g.mu.Unlock()
	g.cut(g.standby)
	g.degrade(g.standby.no)
}

// checkpointAlone runs a node without a source until it has made a checkpoint.
func (g *powerRig) checkpointAlone(n *crashNode) {
	defer func(d time.Duration) { g.checkpoint = d }(g.checkpoint)
	g.checkpoint = 5 * time.Millisecond
	g.start(n)
	time.Sleep(100 * time.Millisecond) // without a checkpoint the test is weaker, but passes
}

func (g *powerRig) changeState(n *crashNode, change func(*journal.State)) {
	st, err := journal.LoadState(disk.OS{}, g.backing(n), g.ca)
	noErr(g.t, err)
	change(&st)
	noErr(g.t, journal.StoreState(disk.OS{}, g.backing(n), st))
}

var comparedBytes = regexp.MustCompile(`resync scan finished.* compared_bytes=(\d+)`)

// compared returns how much content the resyncs since the last power cut have compared.
func compared(n *crashNode) (bytes int64) {
	for _, m := range comparedBytes.FindAllStringSubmatch(n.log.String(), -1) {
		v, _ := strconv.ParseInt(m[1], 10, 64)
		bytes += v
	}
	return bytes
}

func wasBounded(n *crashNode) bool { return strings.Contains(n.log.String(), "recently written") }

// wasInterrupted reports whether a resync had to start again, with a full comparison. On a stalled machine, a second connection can replace the first.
func wasInterrupted(n *crashNode) bool {
	return strings.Contains(n.log.String(), "the resync of this replica was interrupted")
}

func requireEqual(t *testing.T, source, replica *crashNode) {
	t.Helper()
	want, err := pictureOf(source.base + "/mnt")
	noErr(t, err)
	have, err := pictureOf(replica.base + "/mnt")
	noErr(t, err)
	if have != want {
		t.Fatalf("the replicas differ. Source:\n%s\nReplica:\n%s\n%s", want, have, &replica.log)
	}
}

// rejoin starts the standby, and checks the result of its resync.
func (g *powerRig) rejoin() {
	g.t.Helper()
	g.start(g.standby)
	g.settle()
	requireEqual(g.t, g.active, g.standby)
	if b, err := os.ReadFile(g.standby.base + "/mnt/ledger"); string(b) != g.synced {
		g.t.Fatalf("synced data was lost: want %q, have %q, %v", g.synced, b, err)
	}
}

// powerFailure ends with an active node, and a standby that has lost power and is not running.
type powerFailure struct {
	name string
	want string // "bounded", "full", or "" if that depends on timing
	run  func(*powerRig)
}

func failedOver(then func(*powerRig)) func(*powerRig) {
	return func(g *powerRig) {
		g.loseActive(false)
		g.failOver()
		then(g)
	}
}

var powerFailures = []powerFailure{
	{"the active node", "bounded", failedOver(func(*powerRig) {})},
	{"the standby", "bounded", (*powerRig).loseStandby},
	{"both nodes", "bounded", (*powerRig).loseBoth},
	{"again before the resync", "bounded", func(g *powerRig) {
		g.loseActive(false)
		g.checkpointAlone(g.active)
		g.cut(g.active)
		g.failOver()
	}},
	{"again during the resync", "", failedOver((*powerRig).cutDuringResync)},
	{"both nodes, and the new active node restarts", "full", func(g *powerRig) {
		g.loseBoth()
		g.kill(g.active)
		g.start(g.active)
		g.promote(g.active, false)
	}},
	{"a damaged log", "full", failedOver(func(g *powerRig) {
		f, err := os.OpenFile(g.backing(g.standby)+"/journal/intent", os.O_WRONLY, 0)
		noErr(g.t, err)
		_, err = f.WriteAt([]byte{0, 0, 0, 0, 0, 0, 0, 0, 0}, 4)
		noErr(g.t, errors.Join(err, f.Close()))
	})},
	{"an older version ran last", "full", failedOver(func(g *powerRig) {
		g.changeState(g.standby, func(st *journal.State) { st.IntentID, st.Suspect, st.ExactFrom = "", false, 0 })
	})},
	{"a full comparison was requested", "full", failedOver(func(g *powerRig) {
		g.changeState(g.standby, func(st *journal.State) { st.Boot = "" })
	})},
	{"the source's journal has moved on", "bounded", failedOver(func(g *powerRig) {
		for range 40 { // more than the journal can hold
			g.scribble(g.active, "busy", 0, 2<<20)
		}
	})},
}

func (g *powerRig) survive(f powerFailure) (small bool) {
	g.t.Helper()
	g.t.Log("power failure:", f.name)
	f.run(g)
	g.rejoin()
	if bounded := wasBounded(g.standby); f.want == "bounded" && !bounded && !wasInterrupted(g.standby) || f.want == "full" && (bounded || compared(g.standby) < tableSize) {
		g.t.Fatalf("the resync should have been %s:\n%s\n%s", f.want, &g.standby.log, &g.active.log)
	}
	return compared(g.standby) < tableSize || wasInterrupted(g.standby)
}

// After each kind of power failure the replicas are equal, and have all synced data. Only a replica in doubt compares all content.
func TestResyncAfterAPowerFailure(t *testing.T) {
	g := newTableRig(t, newStoppedWorld(t, seed.Choose(t, *crashSeed), "sync-on-fsync"))
	failures, small := powerFailures, 0
	if *powerCuts == 0 {
		failures = failures[:3]
	}
	for _, f := range failures {
		if g.survive(f) {
			small++
		}
	}
	if small == 0 { // a stalled disk makes single resyncs larger
		t.Error("every resync has compared the whole table")
	}
}

func TestRandomPowerCuts(t *testing.T) {
	if *powerCuts == 0 {
		t.Skip("run by make test-crash-power")
	}
	seed := seed.Choose(t, *crashSeed)
	for _, mode := range []string{"sync", "sync-on-fsync"} {
		t.Run(mode, func(t *testing.T) {
			t.Logf("seed: make test-crash-power KILLS=%d SEED=%d", *powerCuts, seed)
			g, small := newTableRig(t, newStoppedWorld(t, seed, mode)), 0
			for range *powerCuts {
				g.checkpoint, g.writeBack = []time.Duration{3 * time.Millisecond, 30 * time.Millisecond, time.Hour}[g.r.IntN(3)], []float64{0, 0.5, 1, 1}[g.r.IntN(4)]
				if g.survive(powerFailures[g.r.IntN(len(powerFailures))]) {
					small++
				}
				noErr(t, os.RemoveAll(g.backing(g.standby)+"/divergent")) // the sets of a long run would fill the disk
			}
			t.Logf("%d of %d resyncs compared less than the table, or were interrupted", small, *powerCuts)
		})
	}
}

// Both nodes of a site lose power with writes that the other site never got. Some of them are in the journals, and some only in the files.
func TestFailbackAfterAPowerFailure(t *testing.T) {
	if *powerCuts == 0 {
		t.Skip("run by make test-crash-power")
	}
	paris, lyon, line := newSites(t, seed.Choose(t, *crashSeed))
	lyon.idle = true
	g := newTableRig(t, paris)
	a, b, c := paris.nodes[1], paris.nodes[2], lyon.nodes[1]
	paris.awaitGuests(a)
	line.down.Store(true)
	g.write(paris, a)
	g.commit()
	g.write(paris, a)
	g.settle()
	g.cut(a, b)
	lyon.take(c)
	g.write(lyon, c)
	const written = 3 << 20
	lyon.scribble(c, "table", 20<<20, written)
	line.bytes.Store(0)
	line.down.Store(false)
	paris.start(a)
	paris.start(b)
	lyon.awaitGuests(c)
	t.Logf("%d bytes crossed the WAN link", line.bytes.Load())
	if !strings.Contains(a.log.String()+b.log.String(), "is catching up from this replica") {
		t.Log("both nodes were served over the WAN link") // the first was done before the second connected
	}
	for _, n := range []*crashNode{a, b} {
		requireEqual(t, c, n)
		if !wasBounded(n) && !wasInterrupted(n) {
			t.Errorf("%s has compared all content:\n%s", n.name, &n.log)
		}
		t.Logf("%s compared %d bytes", n.name, compared(n))
	}
}
