package server

import (
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/base/page"
	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/seed"
	"github.com/hanode/hanode/internal/test/tier"
	"github.com/hanode/hanode/replication/image"
	"github.com/hanode/hanode/replication/recorder"
)

var (
	kills     = flag.Int("kills", tier.Size(4, 8), "how many times TestCrashThroughTheMount kills something, in each mode a part")
	crashSeed = flag.Uint64("crash-seed", 0, "seed of the crash tests; 0: see HANODE_SEED")
)

func TestMain(m *testing.M) {
	if len(os.Args) > 1 {
		switch os.Args[1] {
		case launch.Subcommand:
			fmt.Fprintln(os.Stderr, launch.Child(os.Args[2:]))
			os.Exit(1)
		case Subcommand:
			os.Exit(Main(os.Args[2:]))
		case recorder.Subcommand: // at normal priority, or every round would wait for it on a busy machine
			fmt.Fprintln(os.Stderr, "the recorder has stopped:", recorder.Serve(os.NewFile(3, "control"), slog.Default()))
			os.Exit(0)
		}
	}
	if lane, err := strconv.Atoi(os.Getenv(clientLane)); err == nil {
		b, err := openBoard(os.Getenv(clientBoard))
		if err == nil {
			err = work(lane, os.Args[1], b)
		}
		if err != nil {
			fmt.Println(err) // how an active that is gone looks to its clients
		}
		os.Exit(0)
	}
	nstest.PrivateMounts()
	os.Exit(m.Run())
}

// copyOf is one node's volume server, with what its daemon would have.
type crashNode struct {
	no   cluster.MemberNo
	name string
	base string // mnt and back are in it
	pki  string
	id   cluster.NodeID
	boot int
	page *page.Writer
	srv  *Server
	log  tail
	call atomic.Uint64 // its connection to the other site

	ready Ready
}

// tail keeps the end of what a volume server says.
type tail struct {
	mu sync.Mutex
	b  []byte
}

func (t *tail) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.b = append(t.b, p...)
	t.b = t.b[max(0, len(t.b)-12000):]
	return len(p), nil
}

func (t *tail) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return string(t.b)
}

// crashWorld is the log, two daemons and the clients round two volume servers that are killed.
type crashWorld struct {
	bulkScale int

	t        *testing.T
	r        *rand.Rand
	mode     string
	ca       string
	board    *board
	path     string                    // of the board
	way      int64                     // bytes/s that a connection carries; 0: what it can
	lag      time.Duration             // max_lag
	idle     bool                      // no clients
	terms    func(*cluster.VolumeSpec) // further keys of the volume; may be nil
	more     func(*crashNode, *Start)  // what else a volume server is started with; may be nil
	wait     time.Duration
	diskHung time.Duration // Facts.DiskHung
	led      Led           // the last promotion
	nodes    [3]*crashNode
	signs    *pki.Authority

	keepInSync atomic.Bool // the log commits no Degrade that a server requests

	mu     sync.Mutex
	moved  chan struct{} // closed and replaced at each change
	svc    lock.Service
	grp    lock.Group
	grant  cluster.Epoch
	rewind *state.RewindRecord
	conns  uint64
	cables []*cable
	failed []string
	site   *crashSite // nil: there is no other site

	clients []*exec.Cmd
	said    []*strings.Builder
	known   known

	mayForce bool        // a replica that is not in sync may be promoted
	loops    [][2]string // see noteLoop
}

func (w *crashWorld) changed() {
	close(w.moved)
	w.moved = make(chan struct{})
}

func (w *crashWorld) await(what string, ok func() bool) {
	w.t.Helper()
	late := time.After(max(w.wait, tier.Hang))
	tick := time.NewTicker(2 * time.Millisecond) // the board tells nobody
	defer tick.Stop()
	for {
		w.mu.Lock()
		done, moved, failed := ok(), w.moved, w.failed
		state := fmt.Sprintf("epoch %d, generation %d, in sync %v", w.svc.Epoch, w.svc.Gen, w.svc.InSync.List())
		w.mu.Unlock()
		if len(failed) > 0 {
			w.t.Fatalf("%s; while waiting: %s", strings.Join(failed, "; "), what)
		}
		if done {
			return
		}
		select {
		case <-moved:
		case <-tick.C:
		case <-late:
			for _, n := range w.nodes[1:] {
				st := Status{}
				if n.srv != nil {
					st, _ = n.srv.Status(w.t.Context())
				}
				w.t.Logf("%s: %+v\n%s", n.name, st, &n.log)
			}
			w.t.Fatalf("not in time: %s; %s; clients said: %s", what, state, w.heard())
		}
	}
}

// facts are told to everybody. mu is held.
func (w *crashWorld) facts() cluster.Facts {
	f := cluster.Facts{MaxLag: w.lag, Epoch: w.svc.Epoch, Grant: w.grant, Gen: w.svc.Gen, Holder: cluster.Run{Member: w.svc.Holder.Node, Inc: w.svc.Holder.Inc}, InSync: w.svc.InSync, Bulk: true}
	f.Compress = !w.idle && (uint64(f.Epoch)+uint64(f.Gen))%2 == 1 // it changes all the time
	for _, n := range w.nodes[1:] {
		f.Peers = append(f.Peers, cluster.Peer{Run: cluster.Run{Member: n.no, Inc: 1}, ID: n.id, Name: n.name})
	}
	f.Rewind, f.Forced = w.rewind.Pending(), w.svc.Forced
	f.DiskHung = w.diskHung
	w.site.addFacts(&f)
	return f
}

func (w *crashWorld) spread() {
	for _, n := range w.nodes[1:] {
		if n.srv != nil {
			n.srv.SetFacts(w.factsFor(n))
		}
	}
	w.site.tellGuests()
	w.changed()
}

func (w *crashWorld) degrade(no cluster.MemberNo) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.svc.Degrade(lock.Degrade{Epoch: w.svc.Epoch, Gen: w.svc.Gen, Out: cluster.SetOf(no)}) == lock.Accepted {
		w.spread()
	}
}

// start starts a node's volume server as standby.
func (w *crashWorld) start(n *crashNode) {
	w.t.Helper()
	w.mu.Lock()
	f := w.factsFor(n)
	w.mu.Unlock()
	vol := cluster.VolumeSpec{Name: "data", Path: n.base + "/mnt", Backing: n.base + "/back", Mode: w.mode, JournalSize: 32 << 20}
	if w.terms != nil {
		w.terms(&vol)
	}
	start := Start{Cluster: w.ca, Data: w.ca, Service: "db", No: 1, Self: cluster.Run{Member: n.no, Inc: 1}, Name: n.name, PKI: n.pki, Boot: fmt.Sprint("boot", n.boot), AloneDisk: true, Make: true,
		Volumes: []cluster.VolumeSpec{vol}, Facts: f, BulkScale: max(w.bulkScale, *bulkScale)}
	if w.more != nil {
		w.more(n, &start)
	}
	srv, ready, err := Launch(w.t.Context(), Config{Page: n.page.File(), Log: slog.New(slog.NewTextHandler(&n.log, nil)), Start: start, Events: w.events(n)})
	if err != nil {
		w.t.Fatalf("the volume server of %s: %v", n.name, err)
	}
	w.mu.Lock()
	n.srv = srv
	n.call.Store(0)
	srv.SetFacts(w.factsFor(n))
	w.mu.Unlock()
	n.ready = ready
}

func (w *crashWorld) events(n *crashNode) Events {
	return Events{
		CaughtUp: func(c cluster.CaughtUp) {
			w.mu.Lock()
			defer w.mu.Unlock()
			repeated := w.svc.InSync.Has(c.Member) // it must not overwrite the facts that a test has set since
			if !c.Part && w.svc.AddInSync(&w.grp, lock.InSync{Epoch: c.Epoch, Gen: c.Gen, Node: lock.Holder{Node: c.Member, Inc: c.Inc}}) == lock.Accepted && !repeated {
				w.spread()
			}
		},
		Replica: func(r cluster.Copy) {
			if r.Member == n.no || r.Failed == "" || w.keepInSync.Load() {
				return
			}
			w.mu.Lock()
			killed := n.srv == nil // of two servers that die at one instant, the second can see the first exit
			w.mu.Unlock()
			if !killed {
				w.degrade(r.Member)
			}
		},
		Dial: func(m cluster.MemberNo, ch link.Channel) {
			if ch == link.Site {
				go w.callHost(n)
			} else if int(m) < len(w.nodes) {
				go w.connect(n, w.nodes[m], ch)
			}
		},
		Rewound: func(r cluster.RewindResult) {
			w.mu.Lock()
			defer w.mu.Unlock()
			if w.rewind.Report(&r) {
				w.spread()
			}
		},
		Closed: func(id uint64) { n.call.CompareAndSwap(id, 0) },
		Failed: func(text string) {
			w.mu.Lock()
			defer w.mu.Unlock()
			if n.srv != nil {
				w.failed = append(w.failed, n.name+": "+text)
				w.changed()
			}
		},
	}
}

// kill ends volume servers at one instant, and takes away what the kernel has left of their mounts.
func (w *crashWorld) kill(nodes ...*crashNode) {
	w.t.Helper()
	var dead []*Server
	w.mu.Lock()
	w.cables = slices.DeleteFunc(w.cables, func(k *cable) bool {
		dead := slices.Contains(nodes, k.nodes[0]) || slices.Contains(nodes, k.nodes[1])
		if dead {
			k.cut.Store(true)
		}
		return dead
	})
	for _, n := range nodes {
		if n.srv != nil {
			n.srv.Kill()
			dead = append(dead, n.srv)
			n.srv = nil
		}
	}
	w.mu.Unlock()
	for _, s := range dead {
		s.Wait()
	}
	for _, n := range nodes {
		w.unmountLeft(n)
	}
}

// unmountLeft takes away what a server that has ended left mounted, as the daemon does before it starts the next one.
func (w *crashWorld) unmountLeft(n *crashNode) {
	w.t.Helper()
	if err := image.RemoveStale(n.base + "/mnt"); err != nil {
		w.t.Fatal(err)
	}
	if err := unix.Unmount(n.base+"/mnt", unix.MNT_DETACH); err != nil && err != unix.EINVAL && err != unix.ENOENT {
		w.t.Fatalf("unmount what is left of %s: %v", n.name, err)
	}
}

const longLease = time.Hour

// promote grants the service to a node that the log allows, and has it lead. early: it is killed meanwhile.
func (w *crashWorld) promote(n *crashNode, early bool) bool {
	w.t.Helper()
	e, srv := w.grantTo(n), n.srv
	if early {
		go srv.Lead(w.t.Context(), e)
		time.Sleep(time.Duration(w.r.IntN(6000+60_000*int(get(&w.board.Image)))) * time.Microsecond)
		w.kill(n)
		return false
	}
	led, err := srv.Lead(w.t.Context(), e)
	if err != nil {
		w.t.Fatalf("%s does not lead epoch %d: %v", n.name, e, err)
	}
	w.led = led
	if w.idle {
		return true
	}
	w.check(n)
	w.employ(n)
	return true
}

// employ starts the clients on a node's mount.
func (w *crashWorld) employ(n *crashNode) {
	w.t.Helper()
	set(&w.board.Epoch, int64(w.svc.Epoch))
	set(&w.board.Stop, 0)
	for lane := range lanes {
		c := exec.Command("/proc/self/exe", n.base+"/mnt")
		c.Env = append(os.Environ(), fmt.Sprintf("%s=%d", clientLane, lane), clientBoard+"="+w.path)
		said := &strings.Builder{}
		c.Stdout, c.Stderr = said, said
		c.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		if err := c.Start(); err != nil {
			w.t.Fatal(err)
		}
		w.clients, w.said = append(w.clients, c), append(w.said, said)
	}
}

// dismiss waits until the clients of an active that is gone have ended: then the board is final.
func (w *crashWorld) dismiss() {
	set(&w.board.Stop, 1)
	for _, c := range w.clients {
		timer := time.AfterFunc(tier.Timeout(20*time.Second), func() {
			w.mu.Lock()
			w.failed = append(w.failed, "a client hangs on a mount whose server is gone")
			w.mu.Unlock()
			c.Process.Kill()
		})
		c.Wait()
		timer.Stop()
	}
	w.clients = nil
}

func (w *crashWorld) heard() (s string) {
	w.dismissAtOnce()
	for i, b := range w.said {
		if i >= len(w.said)-lanes {
			s += "\n" + strings.TrimSpace(b.String())
		}
	}
	return s
}

func (w *crashWorld) dismissAtOnce() {
	for _, c := range w.clients {
		c.Process.Kill()
		c.Wait()
	}
	w.clients = nil
}

// busy waits until the clients have got on by a random number of operations: the random instant.
func (w *crashWorld) busy() {
	w.t.Helper()
	sum := func() (n int64) {
		for i := range w.board.Acked {
			n += get(&w.board.Acked[i])
		}
		return n
	}
	from, more := sum(), int64(1+w.r.IntN(400))
	w.await("the clients get on", func() bool { return sum() >= from+more })
	time.Sleep(time.Duration(w.r.IntN(1000)) * time.Microsecond)
}

func (w *crashWorld) awaitInSync() {
	w.t.Helper()
	if w.mode == "async" { // no standby is ever in sync
		within(w.t, "the replicas are level", func() bool {
			a, b := w.statusOf(w.nodes[1]), w.statusOf(w.nodes[2])
			return a.Pos == b.Pos && a.Inconsistent+b.Inconsistent == ""
		})
		return
	}
	w.await("both are in sync", func() bool { return w.svc.InSync == cluster.SetOf(1, 2) })
}

func newStoppedWorld(t *testing.T, seed uint64, mode string) *crashWorld {
	if os.Getuid() != 0 {
		t.Skip("needs root: mounts")
	}
	if f, err := os.OpenFile("/dev/fuse", os.O_RDWR, 0); err != nil {
		t.Skipf("needs /dev/fuse: %v", err)
	} else {
		f.Close()
	}
	ca := authority(t)
	w := &crashWorld{t: t, r: rand.New(rand.NewPCG(seed, 5)), mode: mode, ca: ca.ClusterID, signs: ca, moved: make(chan struct{}), path: filepath.Join(t.TempDir(), "board")}
	w.diskHung = tier.Timed(0, tier.Hang) // other tests can stall the machine's disk
	var err error
	if w.board, err = openBoard(w.path); err != nil {
		t.Fatal(err)
	}
	for no := cluster.MemberNo(1); no <= 3; no++ {
		w.grp.Join(no, 1, cluster.BootID{1})
	}
	w.grp.SetVoters(cluster.SetOf(1, 2, 3))
	w.svc.Data, w.svc.InSync, w.svc.Eligible = true, cluster.SetOf(1), cluster.SetOf(1, 2)
	for no := cluster.MemberNo(1); no <= 2; no++ {
		n := &crashNode{no: no, name: string('a' + rune(no-1)), base: t.TempDir()}
		n.pki, n.id = member(t, ca, n.name)
		if n.page, err = page.Create("db"); err != nil {
			t.Fatal(err)
		}
		n.page.SetTTL(time.Second)
		w.nodes[no] = n
	}
	t.Cleanup(func() {
		w.kill(w.nodes[1], w.nodes[2])
		w.dismissAtOnce()
		for _, n := range w.nodes[1:] {
			mutable(n.base + "/mnt")
			n.page.Close()
		}
	})
	return w
}

// mutable takes the immutable flag off a mount point, so that it can be removed.
func mutable(dir string) {
	f, err := os.Open(dir)
	if err != nil {
		return
	}
	defer f.Close()
	if flags, err := unix.IoctlGetUint32(int(f.Fd()), unix.FS_IOC_GETFLAGS); err == nil {
		unix.IoctlSetPointerInt(int(f.Fd()), unix.FS_IOC_SETFLAGS, int(flags&^0x10))
	}
}

// Processes append, rename, punch holes, store through mappings and sync on the mount of the active, while volume servers are killed: whoever is
// promoted has every acknowledged operation, and a tree that is a prefix of what was done.
func TestCrashThroughTheMount(t *testing.T) {
	mostlyWaits(t)
	seed := seed.Choose(t, *crashSeed)
	for i, mode := range []string{"sync", "sync-on-fsync"} {
		n := (*kills + 3) / 4
		if mode == "sync" {
			n = *kills - n
		}
		t.Run(mode, func(t *testing.T) {
			t.Logf("seed: go test ./replication/server -run CrashThroughTheMount/%s$ -crash-seed=%d -kills=%d", mode, seed, *kills)
			crashThroughTheMount(t, seed+uint64(i), mode, n)
		})
	}
}

func crashThroughTheMount(t *testing.T, seed uint64, mode string, n int) {
	newCrashWorld(t, seed, mode).crash(n)
}

// crash kills so many volume servers while the clients work.
func (w *crashWorld) crash(n int) {
	t, active, standby := w.t, w.nodes[1], w.nodes[2]
	w.promote(active, false)
	w.awaitInSync()
	began, killed, total := time.Now(), map[string]int{}, 0
	count := func(what string) { killed[what]++; total++ }
	bumps := 0
	for total < n {
		w.busy()
		for range w.r.IntN(4) {
			bumps++
			w.bump(active, standby, w.r.IntN(2) == 0)
			w.busy()
		}
		switch k := w.r.IntN(12); {
		case k < 4:
			count("active")
			w.kill(active)
			w.dismiss()
			if w.r.IntN(3) == 0 {
				count("during promotion")
				w.promote(standby, true)
				w.start(standby)
			}
			w.promote(standby, false)
			w.start(active)
			active, standby = standby, active
		case k < 6:
			count("isolated")
			w.isolate(active, standby)
			active, standby = standby, active
		case k < 8:
			count("standby")
			w.kill(standby)
			w.degrade(standby.no)
			w.start(standby)
		case k < 10:
			count("both")
			active, standby = w.killBoth(active, standby)
		default:
			count("during resync")
			w.killInResync(active, standby)
		}
		w.awaitInSync()
	}
	w.alike(active, standby)
	t.Logf("killed %v in %v, with %d Bumps between: %d records and rounds acknowledged", killed, time.Since(began).Round(time.Second), bumps, w.known.all)
}

func (w *crashWorld) killBoth(active, standby *crashNode) (*crashNode, *crashNode) {
	w.t.Helper()
	switch w.r.IntN(3) {
	case 0:
		w.kill(active, standby)
	case 1:
		w.kill(standby, active)
	case 2: // the active goes on for a moment: what it journals then was never acknowledged
		w.kill(standby)
		time.Sleep(time.Duration(w.r.IntN(10_000)) * time.Microsecond)
		w.kill(active)
	}
	w.dismiss()
	w.start(active)
	w.start(standby)
	if w.r.IntN(3) > 0 {
		active, standby = standby, active
	}
	w.promote(active, false)
	return active, standby
}

// killInResync makes the standby compare everything, as after a reboot, and kills it or its source meanwhile.
func (w *crashWorld) killInResync(active, standby *crashNode) {
	w.t.Helper()
	w.kill(standby)
	w.degrade(standby.no)
	standby.boot++
	w.start(standby)
	time.Sleep(time.Duration(w.r.IntN(60_000)) * time.Microsecond)
	w.mu.Lock()
	done := w.svc.InSync.Has(standby.no)
	w.mu.Unlock()
	if done || w.r.IntN(2) == 0 {
		w.kill(standby)
		w.degrade(standby.no)
		w.start(standby)
		return
	}
	w.kill(active) // the copy that is in a resync must not lead: the log does not allow it
	w.dismiss()
	w.start(active)
	w.promote(active, false)
}
