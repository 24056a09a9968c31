package server_test

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/base/boottime"
	"github.com/hanode/hanode/internal/sandbox/sim"
	"github.com/hanode/hanode/internal/test/tier"
	"github.com/hanode/hanode/replication/server"
)

var (
	seamSeeds  = flag.Int("seam-seeds", tier.Size(8, 20), "how many seeds TestDecidingAndDataTogether runs")
	seamFirst  = flag.Bool("seam-stop", false, "stop at the first violation")
	seamIgnore = flag.String("seam-ignore", "", "a kind of violation to ignore, to see what else a planted bug leads to")
	seamSeed   = flag.Uint64("seam-seed", 0, "run this seed only")
	seamShow   = flag.String("seam-show", "", "a directory for the transcripts of seeds that fail")
)

// seam is two nodes whose cores live in the simulator, and whose runners, replicas, pages, volume servers, journals and files are real.
type seam struct {
	ca    string
	nodes [2]*seamNode
	begin time.Time
	pace  time.Duration
	acked [seamWriters]acked

	memory        bool          // the service has a region too
	checkpoint    atomic.Uint64 // the newest one that was acknowledged
	imagesChecked atomic.Int64  // by a program that started after a checkpoint
	finished      atomic.Bool   // the programs write no more

	mu             sync.Mutex
	said           []word
	urgent         int // how many at the head of said are urgent
	news           chan struct{}
	errs           map[string]error // the first of each kind
	notes          []string
	last           time.Time // a write was acknowledged
	lastCheckpoint time.Time
	linked         bool
	lost           atomic.Bool // by two faults at once: a disk broke the only copy that counts, and nobody but an operator could go on with the other one
	cables         []*seamCable
	refusal        []refusedWrite
	stacks         []byte // of a run that a violation has ended
}

// word is what a run of a node's daemon says to its loop.
type word struct {
	r *seamRun
	e decide.Event
}

// refusedWrite is something that may happen only in a tenure that is about to end.
type refusedWrite struct {
	r      *seamRun
	tenure uint64
	at     time.Time
	what   string
}

func (s *seam) now() time.Duration { return time.Since(s.begin) }

// say queues an event for the core of a run. An urgent one goes first.
func (s *seam) say(r *seamRun, e decide.Event, urgent bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	at := len(s.said)
	if at == 0 {
		close(s.news)
		s.news = make(chan struct{})
	}
	if urgent {
		at = s.urgent
		s.urgent++
	}
	s.said = slices.Insert(s.said, at, word{r, e})
}

func (s *seam) note(format string, a ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.notes = append(s.notes, fmt.Sprintf("%12.3f ms %s", float64(s.now())/1e6, fmt.Sprintf(format, a...)))
}

// violated keeps the first thing of a kind that must not be. The run goes on: another kind may follow.
func (s *seam) violated(kind, format string, a ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.errs[kind] == nil && kind != *seamIgnore {
		s.errs[kind] = fmt.Errorf("%s: at %v: %s", kind, s.now(), fmt.Sprintf(format, a...))
	}
}

func (s *seam) Wait(until time.Duration) (time.Duration, int, decide.Event) {
	for {
		s.mu.Lock()
		for len(s.said) > 0 {
			w := s.said[0]
			s.said, s.urgent = s.said[1:], max(0, s.urgent-1)
			if w.r.ctx.Err() == nil {
				s.mu.Unlock()
				return s.now(), w.r.n.i, w.e
			}
		}
		news := s.news
		s.mu.Unlock()
		left := until - s.now()
		if left <= 0 {
			return until, 0, nil
		}
		t := time.NewTimer(left)
		select {
		case <-t.C:
		case <-news:
		}
		t.Stop()
	}
}

func (s *seam) Start(node int, inc cluster.Incarnation) { s.nodes[node].start(inc) }
func (s *seam) End(node int)                            { s.nodes[node].run.Load().crash() }
func (s *seam) Do(node int, a decide.Action)            { s.nodes[node].run.Load().do(a) }

// Link has connections stand still while the nodes do not reach each other. After a while they are given up.
func (s *seam) Link(up bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.linked = up
	for _, c := range s.cables {
		c.hold(!up)
	}
	if up {
		return
	}
	cables := s.cables
	time.AfterFunc(500*time.Millisecond, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if !s.linked {
			for _, c := range cables {
				c.end()
			}
		}
	})
}

func (s *seam) hangUp() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.cables {
		c.end()
	}
	s.cables = nil
}

// connect gives both volume servers an end of a connection, as their daemons do.
func (s *seam) connect(r *seamRun, to int, ch link.Channel) {
	far := s.nodes[to].run.Load()
	if far == nil || far == r {
		return
	}
	s.mu.Lock()
	linked := s.linked
	s.mu.Unlock()
	a, b := r.server.Load(), far.server.Load()
	if a == nil || b == nil || !linked {
		return
	}
	c, x, y := newCable(r.n.i, to, 150*time.Microsecond, false)
	s.mu.Lock()
	s.cables = append(s.cables, c)
	s.mu.Unlock()
	go a.AddConn(far.n.no, x, ch)
	go b.AddConn(r.n.no, y, ch)
}

func (s *seam) Fault(rng *rand.Rand, d time.Duration) string {
	n := s.nodes[rng.IntN(2)]
	d = min(d, 3*time.Second)
	switch what := rng.IntN(8); what {
	case 6, 7:
		if n.run.Load().facts.InSync.Len() < len(s.nodes) { // the only copy that counts
			return ""
		}
		n.fails(d, what == 7)
		return fmt.Sprintf("the disk of %s fails for %v (it hangs: %v)", n.name, d, what == 7)
	case 5:
		for _, n := range s.nodes {
			if r := n.run.Load(); r.active.Load() {
				r.recreate.Store(true)
				r.Reconcile()
				return "the service is made anew on " + n.name
			}
		}
		return ""
	case 4:
		n.fill(d)
		return fmt.Sprintf("the disk of %s is full for %v", n.name, d)
	case 0:
		if srv := n.run.Load().server.Load(); srv != nil {
			srv.Kill()
		}
		return "the volume server of " + n.name + " ends"
	case 1:
		s.hangUp()
		return "the connections of the data are cut"
	default:
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, c := range s.cables {
			c.hold(true)
			time.AfterFunc(d, func() { c.hold(false) })
		}
		return fmt.Sprintf("the connections of the data stand still for %v", d)
	}
}

func (s *seam) Heal() {
	for _, n := range s.nodes {
		n.free()
		n.broken.Store(0)
		n.hangs.Store(0)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.cables {
		c.hold(false)
	}
}

// settles is after how long a tenure that has not ended goes on.
const settles = time.Second

func (s *seam) Check() error {
	s.mu.Lock()
	due := s.refusal
	s.refusal = nil
	s.mu.Unlock()
	for len(due) > 0 && time.Since(due[0].at) > settles {
		x := due[0]
		due = due[1:]
		if x.r.ctx.Err() == nil && x.r.active.Load() && x.r.tenure.Load() == x.tenure && x.r.hurt.Load() != x.tenure {
			s.violated("tenure", "%s on %s %v ago, and the tenure goes on", x.what, x.r.n.name, time.Since(x.at))
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refusal = append(due, s.refusal...)
	if *seamFirst {
		return errors.Join(slices.Collect(maps.Values(s.errs))...)
	}
	return nil
}

// refused takes note of a request that failed.
func (s *seam) refused(r *seamRun, what string, st fuse.Status) {
	s.note("%s: %s: %v", r.n.name, what, st)
	if st == fuse.EIO {
		s.failed(r, what)
	}
}

// failed takes note of a request that failed. While the lease lasts, only a broken disk is a reason for that.
func (s *seam) failed(r *seamRun, what string) {
	if r.mayAct() {
		s.mustEnd(r, what+" failed")
	}
}

// mustEnd is a violation unless the current tenure of r ends soon.
func (s *seam) mustEnd(r *seamRun, because string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refusal = append(s.refusal, refusedWrite{r, r.tenure.Load(), time.Now(), because})
}

// served takes note of an acknowledgement.
func (s *seam) served(r *seamRun) {
	if other := s.nodes[1-r.n.i].run.Load(); other != nil && other.mayAct() && r.mayAct() {
		s.violated("one active", "%s and %s may act at one instant", r.n.name, other.n.name)
	}
	s.mu.Lock()
	s.last = time.Now()
	s.mu.Unlock()
}

// started checks the files of an active before its program writes to them.
func (s *seam) started(r *seamRun) {
	s.note("%s starts the program", r.n.name)
	if err := s.lacks(filepath.Join(r.n.base, "back", "tree")); err != nil && r.mayAct() {
		s.violated("acknowledged", "%s has taken over: %v", r.n.name, err)
	}
}

// alike is the end: the service is served, and both copies are the same.
func (s *seam) alike() {
	if ago := time.Since(s.last); ago > time.Second {
		s.violated("liveness", "nothing was acknowledged for %v", ago)
		return
	}
	if ago := time.Since(s.lastCheckpoint); s.memory && ago > time.Second {
		s.violated("liveness", "no checkpoint was acknowledged for %v", ago)
		return
	}
	s.finished.Store(true)
	time.Sleep(time.Second)
	if err := differs(filepath.Join(s.nodes[0].base, "back", "tree"), filepath.Join(s.nodes[1].base, "back", "tree")); err != nil {
		s.violated("in sync", "the copies differ: %v", err)
	}
}

// runSeam simulates one seed.
func runSeam(t *testing.T, seed uint64, ca string, ids [2]cluster.NodeID, pki [2]string, trace bool) (res sim.Result, s *seam) {
	for range 2 { // what pools keep of an earlier bubble must not be met in this one
		runtime.GC()
	}
	dir := t.TempDir()
	if err := unix.Mount("seam", dir, "tmpfs", 0, seamDisk); err != nil { // for state directories and images
		t.Fatal(err)
	}
	defer unix.Unmount(dir, unix.MNT_DETACH)
	synctest.Test(t, func(t *testing.T) {
		s = &seam{errs: map[string]error{}, ca: ca, begin: time.Now(), news: make(chan struct{}), pace: 25 * time.Millisecond, memory: seed%2 == 0}
		defer boottime.Simulate(func() cluster.Instant { return sim.ClockBegin.Add(s.now()) })()
		defer server.SleepInSimulatedTime()()
		for i := range s.nodes {
			n := &seamNode{s: s, i: i, no: cluster.MemberNo(i + 1), name: string('a' + rune(i)), base: filepath.Join(dir, string('a'+rune(i))), pki: pki[i], id: ids[i]}
			if err := n.mountDisk(); err != nil {
				t.Fatal(err)
			}
			defer unix.Unmount(n.base, unix.MNT_DETACH)
			s.nodes[i] = n
		}
		res = sim.Run(sim.Options{Seed: seed, Faults: 15 * time.Second, Calm: 20 * time.Second, Machines: s, Trace: trace})
		if s.lost.Load() {
			res.Err = nil
		} else if res.Err == nil {
			s.alike()
		} else if trace {
			s.stacks = make([]byte, 1<<20)
			s.stacks = s.stacks[:runtime.Stack(s.stacks, true)]
		}
		for _, n := range s.nodes {
			n.run.Load().crash()
		}
		for _, n := range s.nodes {
			<-n.run.Load().done
		}
	})
	return res, s
}

// The daemon's code between the core and the data runs on two nodes while a seed injects faults: internal/daemon/dispatch,
// service.Runner, data.Copy, the deadline page, and the volume server with its journal, stream and files. With even
// seeds the service also has a sync region, served by the memory server. The witness, Raft, the network and the kernel's
// gate are simulated (internal/sandbox/sim). Processes are goroutines, and sockets are queues.
//
// Faults and orders follow from the seed. Goroutines do not always come to their turns in the same order, so that a seed may have to be run more than once to show a fault again.
//
// TestFaultsBetweenDecidingAndDataAreFound plants faults that it must find.
func TestDecidingAndDataTogether(t *testing.T) {
	mayMount(t)
	ca := server.Authority(t)
	var ids [2]cluster.NodeID
	var pki [2]string
	for i := range pki {
		pki[i], ids[i] = server.Member(t, ca, string('a'+rune(i)))
	}
	first, n := uint64(1), *seamSeeds
	if *seamSeed != 0 {
		first, n = *seamSeed, 1
	}
	began := time.Now()
	var sum seamWork
	for seed := first; seed < first+uint64(n); seed++ {
		res, s := runSeam(t, seed, ca.ClusterID, ids, pki, *seamShow != "")
		err := errors.Join(append(slices.Collect(maps.Values(s.errs)), res.Err)...)
		t.Logf("seed %d: %d bumps, %d grants, %d faults, %d records, %d checkpoints, lost %v, after %v", seed, res.Bumps, res.Grants, res.Faults, s.acked[0].records,
			s.checkpoint.Load(), s.lost.Load(), time.Since(began).Round(time.Millisecond))
		sum.add(res, s)
		if *seamShow != "" && (err != nil || s.lost.Load()) {
			s.show(t, filepath.Join(*seamShow, fmt.Sprint("seed-", seed)), res.Transcript, err)
		}
		if err == nil {
			continue
		}
		t.Errorf("seed %d: %v\nreplay: go test ./replication/server -run TestDecidingAndDataTogether -seam-seed=%d -seam-show=DIRECTORY", seed, err, seed)
		if *seamFirst {
			return
		}
	}
	if n > 1 {
		sum.check(t, n)
	}
}

// seamWork is what the seeds have done together.
type seamWork struct{ completed, bumps, moves, faults, records, checkpoints, images int }

func (w *seamWork) add(res sim.Result, s *seam) {
	if !s.lost.Load() {
		w.completed++
	}
	w.bumps, w.moves, w.faults = w.bumps+res.Bumps, w.moves+res.Moves, w.faults+res.Faults
	w.records, w.checkpoints, w.images = w.records+s.acked[0].records, w.checkpoints+int(s.checkpoint.Load()), w.images+int(s.imagesChecked.Load())
}

// check fails if the seeds did much less than they usually do. The simulated time makes this independent of the machine's load.
func (w *seamWork) check(t *testing.T, seeds int) {
	t.Logf("%d seeds: %+v", seeds, *w)
	if w.completed < seeds/2 || w.bumps < 4*seeds || w.moves < seeds || w.faults < 4*seeds || w.records < 400*seeds || w.checkpoints < 150*seeds || w.images < seeds {
		t.Errorf("%d seeds did too little work: %+v", seeds, *w)
	}
}

// show writes down what happened.
func (s *seam) show(t *testing.T, name string, transcript []string, err error) {
	lines := append(transcript, s.notes...)
	slices.SortStableFunc(lines, func(a, b string) int { return cmp.Compare(a[:min(12, len(a))], b[:min(12, len(b))]) })
	text := strings.Join(lines, "\n") + fmt.Sprintf("\n%v\n%s\n%s\n%s", err, &s.nodes[0].log, &s.nodes[1].log, s.stacks)
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Error(err)
	}
}
