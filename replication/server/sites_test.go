package server

import (
	"crypto/sha256"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/seed"
	"github.com/hanode/hanode/replication/resync"
)

var failbackMiB = flag.Int64("failback-mib", 80, "how much TestFailbackSendsWhatWasWritten writes while the first site is dead")

const sitesWait = 2 * time.Minute

func pause() { time.Sleep(10 * time.Millisecond) }

// scribble writes random bytes to a file of a node's mount.
func (w *crashWorld) scribble(n *crashNode, name string, off, size int64) {
	w.t.Helper()
	f, err := os.OpenFile(n.base+"/mnt/"+name, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		w.t.Fatal(err)
	}
	defer f.Close()
	random := rand.NewChaCha8(sha256.Sum256(fmt.Append(nil, w.r.Uint64())))
	if _, err := io.CopyN(io.NewOffsetWriter(f, off), random, size); err != nil {
		w.t.Fatal(err)
	}
}

// The first site dies with a tail applied. The second writes more than its journal's size into the
// same file, and loses its active. Both nodes of the first site return, and the line breaks once.
func TestFailbackSendsWhatWasWritten(t *testing.T) {
	paris, lyon, line := newSites(t, 1)
	paris.idle, lyon.idle = true, true
	a, b, c, d := paris.nodes[1], paris.nodes[2], lyon.nodes[1], lyon.nodes[2]
	paris.promote(a, false)
	paris.awaitInSync()
	paris.scribble(a, "table", 0, 4<<20)
	paris.scribble(a, "removed", 0, 5000)
	paris.awaitGuests(a)

	line.down.Store(true)
	paris.scribble(a, "table", 1<<20, 100_000)
	paris.scribble(a, "table", 0, 100)
	paris.scribble(a, "new", 0, 100)
	if err := os.Remove(a.base + "/mnt/removed"); err != nil {
		t.Fatal(err)
	}
	tail := paris.statusOf(a).Pos.Seq - lyon.statusOf(c).Pos.Seq
	paris.kill(a, b)
	for _, n := range []*crashNode{a, b, c, d} {
		n.log.mu.Lock()
		n.log.b = nil
		n.log.mu.Unlock()
	}
	lyon.take(c)
	lyon.awaitInSync()
	written := *failbackMiB << 20
	lyon.scribble(c, "table", 1<<20, written)
	lyon.scribble(c, "new", 0, 200)
	if fi, err := os.Stat(c.base + "/mnt/new"); err != nil || fi.Sys().(*syscall.Stat_t).Ino>>46 != 1 {
		t.Errorf("a file id of term 1: %+v, %v", fi, err)
	}
	lyon.kill(c)
	lyon.promote(d, false)

	line.bytes.Store(0)
	line.breakAt.Store(written / 2)
	line.down.Store(false)
	paris.start(a)
	paris.start(b)
	lyon.awaitGuests(d)
	lyon.handOver(d, b)
	paris.awaitInSync()
	sent := line.bytes.Load()
	t.Logf("%d MiB were written, and %.3f times as much crossed the line", *failbackMiB, float64(sent)/float64(written))
	if sent < written || sent > written*11/10 {
		t.Errorf("%d bytes crossed the line for %d", sent, written)
	}
	for _, n := range []*crashNode{a, b, d} {
		if strings.Contains(n.log.String(), "resync scan finished") {
			t.Errorf("a tree was walked:\n%s", &n.log)
		}
	}
	within(t, "d has redone its journal", func() bool { return lyon.statusOf(d).Applied == paris.statusOf(b).Pos.Seq })
	for _, n := range []*crashNode{a, b} {
		lyon.alike(d, n)
		sets, err := resync.Sets(n.base + "/back/divergent")
		if err != nil || len(sets) != 1 || uint64(sets[0].Operations)+1 < tail || len(sets[0].Files) != 3 { // a Forget may have been in flight
			t.Errorf("%s had %d operations alone, and has set aside %+v, %v", n.name, tail, sets, err)
		}
	}
}

// The service moves between two sites, by plan and by the death of a site, while clients work and
// returning servers are killed. A planned move loses nothing, and all four copies become equal.
func TestCrashThroughTheMountAtTwoSites(t *testing.T) {
	mostlyWaits(t)
	seed := seed.Choose(t, *crashSeed)
	t.Logf("seed: go test ./replication/server -run AtTwoSites -crash-seed=%d -kills=%d", seed, *kills)
	here, there, line := newSites(t, seed)
	r, active := rand.New(rand.NewPCG(seed, 9)), here.nodes[1]
	here.promote(active, false)
	for round := range max(*kills/4, 2) {
		here.awaitInSync()
		here.busy()
		next := there.nodes[1+r.IntN(2)]
		if round%3 == 1 {
			here.handOver(active, next)
		} else {
			here.dieWithATail(active)
			there.take(next)
			there.scribble(next, "bulk", 0, int64(r.IntN(3))*5<<20) // enough for a detour, or not
			there.busy()
			line.breakAt.Store(line.bytes.Load() + 1<<r.IntN(23))
			line.down.Store(false)
			here.start(here.nodes[1])
			here.start(here.nodes[2])
			next = there.botherGuests(next)
		}
		here, there, active = there, here, next
		here.awaitInSync()
		here.allAlike(active)
		line.breakAt.Store(0)
		here.employ(active)
	}
}

// allAlike ends the clients' work, and compares all four copies.
func (w *crashWorld) allAlike(active *crashNode) {
	w.t.Helper()
	w.dismiss()
	w.awaitGuests(active)
	for _, n := range []*crashNode{w.nodes[3-active.no], w.site.other.nodes[1], w.site.other.nodes[2]} {
		w.alike(active, n)
	}
	w.check(active)
}

// dieWithATail lets the clients work on without the line, and kills both nodes. The board says
// afterwards what the other site has.
func (w *crashWorld) dieWithATail(active *crashNode) {
	w.t.Helper()
	w.allAlike(active)
	w.site.line.down.Store(true)
	atFork := *w.board
	w.employ(active)
	w.busy()
	w.kill(w.nodes[1], w.nodes[2])
	w.dismiss()
	*w.board = atFork
}

// botherGuests kills guests that catch up, or their source. It returns the active.
func (w *crashWorld) botherGuests(active *crashNode) *crashNode {
	w.t.Helper()
	for range w.r.IntN(3) {
		time.Sleep(time.Duration(w.r.IntN(150)) * time.Millisecond) // the random instant
		if k := w.r.IntN(3); k > 0 {
			n := w.site.other.nodes[k]
			w.site.other.kill(n)
			n.boot += w.r.IntN(2)
			w.site.other.start(n)
			continue
		}
		w.awaitInSync()
		w.kill(active)
		w.dismiss()
		w.promote(w.nodes[3-active.no], false)
		w.start(active)
		active = w.nodes[3-active.no]
	}
	return active
}

func TestWritesWaitFromAnInstantOnUntilItIsMoved(t *testing.T) {
	w := newCrashWorld(t, 1, "sync")
	w.idle = true
	a := w.nodes[1]
	w.promote(a, false)
	w.awaitInSync()
	holdIn := func(d time.Duration) Status {
		w.mu.Lock()
		f := w.facts()
		w.mu.Unlock()
		f.HoldFrom = boottime().Add(d)
		a.srv.SetFacts(f)
		return w.statusOf(a) // facts go first
	}
	before, done := holdIn(0), make(chan error, 1)
	go func() { done <- os.Mkdir(a.base+"/mnt/held", 0o700) }()
	within(t, "it is held", func() bool { return w.statusOf(a).Suspended > 0 || len(done) > 0 })
	if len(done) > 0 || w.statusOf(a).Volumes[0].Acks.SumUs != before.Volumes[0].Acks.SumUs {
		t.Error("an operation was acknowledged after the instant")
	}
	holdIn(time.Hour)
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// The first site is built anew on empty disks, and counts its epochs from 1 again.
func TestACopyDoesNotFollowDataThatBeganElsewhere(t *testing.T) {
	mostlyWaits(t)
	paris, lyon, _ := newSites(t, 1)
	paris.idle = true
	a, c := paris.nodes[1], lyon.nodes[1]
	paris.kill(paris.nodes[2])
	anew := func(w *crashWorld, n *crashNode) {
		w.kill(n)
		if err := os.RemoveAll(n.base + "/back"); err != nil {
			t.Fatal(err)
		}
	}
	unused := paris.svc
	paris.promote(a, false)
	paris.scribble(a, "precious", 0, 100)
	paris.awaitGuests(a)
	anew(paris, a)
	paris.mu.Lock()
	paris.svc, paris.grant = unused, 0
	paris.mu.Unlock()
	paris.start(a)
	paris.promote(a, false)
	within(t, "both sites say why", func() bool {
		far := paris.statusOf(a).Remotes
		return len(far) == 2 && strings.Contains(far[0].Why, "does not originate from") && lyon.statusOf(c).Own.Why == far[0].Why
	})
	within(t, "the lag of the held replica is unknown, also after a restart", func() bool {
		stored, _ := filepath.Glob(c.base + "/*/" + completeFile)
		return lyon.statusOf(c).Own.AgeMs == -1 && len(stored) == 0
	})
	if _, err := os.Stat(c.base + "/mnt/precious"); err != nil || lyon.statusOf(c).Inconsistent != "" {
		t.Errorf("the copy was changed: %v", err)
	}
	for _, n := range lyon.nodes[1:] {
		anew(lyon, n)
		lyon.start(n)
	}
	paris.awaitGuests(a)
}
