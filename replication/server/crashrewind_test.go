package server

import (
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/base/page"
	"github.com/hanode/hanode/internal/test/seed"
	"github.com/hanode/hanode/internal/test/tier"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/archive"
	"github.com/hanode/hanode/replication/delta"
	"github.com/hanode/hanode/replication/recorder"
)

var rewindKills = flag.Int("rewind-kills", 0, "how many rewinds TestInterruptedRewinds interrupts; 0: one in each mode")

// rewindWorld is a crashWorld whose nodes have disks that can lose power. Only a keeps an archive.
type rewindWorld struct {
	*crashWorld
	a, b     *crashNode
	disks    map[*crashNode]*crashDisk
	sockets  string
	recorder *exec.Cmd
	control  *os.File
	number   uint64
	took     time.Duration // by the last rewind that was not interrupted
	counts   map[string]int
}

func newRewindWorld(t *testing.T, w *crashWorld) *rewindWorld {
	r := &rewindWorld{crashWorld: w, a: w.nodes[1], b: w.nodes[2], disks: map[*crashNode]*crashDisk{}, sockets: t.TempDir(), took: 100 * time.Millisecond, counts: map[string]int{}}
	w.idle = true
	w.kill(r.a, r.b)
	for _, n := range w.nodes[1:] {
		r.disks[n] = newCrashDisk(t)
	}
	t.Cleanup(func() {
		w.kill(r.a, r.b)
		r.killRecorder()
	})
	w.more = func(n *crashNode, s *Start) {
		s.Volumes[0].Backing, s.Facts.Archived = r.disks[n].dir+"/back", true
		if n == r.a {
			s.Feed, s.Recorder = r.sockets+"/feed", r.client().Socket
		}
	}
	w.start(r.a)
	w.start(r.b)
	r.startRecorder()
	w.promote(r.a, false)
	r.settle(r.a, r.b)
	return r
}

func (r *rewindWorld) client() recorder.Client {
	return recorder.Client{Socket: r.sockets + "/recorder"}
}

func (r *rewindWorld) startRecorder() {
	theirs, ours, err := os.Pipe()
	r.must(err)
	defer theirs.Close()
	r.recorder, r.control = exec.Command("/proc/self/exe", recorder.Subcommand, "db"), ours
	r.recorder.ExtraFiles, r.recorder.Stderr = []*os.File{theirs}, &r.a.log
	r.must(r.recorder.Start())
	r.must(json.NewEncoder(ours).Encode(recorder.Config{Service: "db", Dir: r.disks[r.a].dir + "/archive", Socket: r.client().Socket, Feed: r.sockets + "/feed",
		Mounts: r.sockets + "/mounts", Boot: fmt.Sprint("boot", r.a.boot), Volumes: []cluster.VolumeSpec{{Name: "data"}}, Limits: archive.Limits{Keep: time.Hour, MaxSize: 1 << 30, MinFree: 1 << 20}}))
}

func (r *rewindWorld) killRecorder() {
	if r.recorder != nil {
		r.recorder.Process.Kill()
		r.recorder.Wait()
		r.control.Close()
		r.recorder = nil
	}
}

func (r *rewindWorld) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatalf("%v\na:\n%s\nb:\n%s", err, &r.a.log, &r.b.log)
	}
}

// eventually polls something that takes the world's lock itself.
func (r *rewindWorld) eventually(what string, ok func() bool) {
	r.t.Helper()
	for began := time.Now(); !ok(); time.Sleep(min(10*time.Millisecond+time.Since(began)/4, 200*time.Millisecond)) {
		if time.Since(began) > tier.Hang {
			r.must(fmt.Errorf("not in time: %s\na: %+v\nb: %+v", what, r.statusOf(r.a), r.statusOf(r.b)))
		}
	}
}

// settle waits until the standby has applied everything and the recorder is recording.
func (r *rewindWorld) settle(active, standby *crashNode) {
	r.t.Helper()
	r.eventually("the standby catches up", func() bool {
		want, have := r.statusOf(active), r.statusOf(standby)
		return have.Pos == want.Pos && have.Applied == want.Pos.Seq && have.Inconsistent == "" && !have.Unverified && (r.mode == "async" || r.inSync(standby))
	})
	r.eventually("the recorder catches up", func() bool {
		st, err := r.client().Status(r.t.Context())
		return err == nil && st.Phase == archive.Recording && st.Pos.Seq >= r.statusOf(active).Pos.Seq
	})
}

func (r *rewindWorld) inSync(n *crashNode) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.svc.InSync.Has(n.no)
}

// beginPromotion grants the service, and returns the result of the promotion when that ends. In mode async any consistent replica may be chosen.
func (w *crashWorld) beginPromotion(n *crashNode) <-chan error {
	w.t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	g := lock.Grant{Epoch: w.svc.Epoch, To: lock.Holder{Node: n.no, Inc: 1}, TTL: time.Second, Promises: []lock.Promise{{Node: 1, Inc: 1}, {Node: 2, Inc: 1}}}
	var result lock.Result
	if w.mode == "async" {
		result = w.svc.Force(&w.grp, lock.ForceGrant{Grant: g, Off: true})
	} else {
		result = w.svc.Grant(&w.grp, g)
	}
	if result != lock.Accepted {
		w.t.Fatalf("no grant to %s: %v", n.name, result)
	}
	e, srv, ended := w.svc.Epoch, n.srv, make(chan error, 1)
	if w.grant = e; w.rewind.Pending().Number != 0 {
		w.rewind.Granted(e, n.no, false)
	}
	n.page.Set(e, boottime().Add(longLease), page.Active)
	w.spread()
	go func() {
		_, err := srv.Lead(w.t.Context(), e)
		ended <- err
	}()
	return ended
}

// release ends a tenure as a planned move does.
func (r *rewindWorld) release(n *crashNode) {
	r.must(n.srv.Drain(r.t.Context()))
	r.kill(n)
	r.start(n)
}

// request releases the service on a, and begins its rewind to a bookmark.
func (r *rewindWorld) request(bookmark string) <-chan error {
	r.t.Helper()
	point, err := r.client().Resolve(r.t.Context(), delta.When{Bookmark: bookmark})
	r.must(err)
	r.release(r.a)
	r.number++
	r.mu.Lock()
	r.rewind = &state.RewindRecord{Request: state.RewindRequest{Number: r.number, Node: r.a.no, ToEpoch: point.Pos.Epoch, ToGen: point.Pos.Gen, ToSeq: point.Pos.Seq}}
	r.mu.Unlock()
	return r.beginPromotion(r.a)
}

func (r *rewindWorld) result() cluster.RewindResult {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.rewind.Result
}

// prepare writes a restore point and then other changes. It returns the bookmark, and both states.
func (r *rewindWorld) prepare() (bookmark, wanted, old string) {
	r.t.Helper()
	dir := r.a.base + "/mnt"
	r.must(scramble(r.r, dir, 40))
	bookmark, wanted = fmt.Sprint("point-", r.number), r.picture(r.a)
	answer, err := r.a.srv.Order(r.t.Context(), Order{What: OrderBookmark, Args: fmt.Appendf(nil, "%q", bookmark)})
	r.must(err)
	var mark Bookmarked
	r.must(json.Unmarshal(answer, &mark))
	r.must(r.client().WaitFor(r.t.Context(), mark.Pos))
	for old = wanted; old == wanted; old = r.picture(r.a) {
		r.must(scramble(r.r, dir, 60))
	}
	r.must(syncThrough(dir)) // a power failure may take back what was not synced
	r.settle(r.a, r.b)
	for _, d := range r.disks {
		r.must(d.sync())
	}
	return bookmark, wanted, old
}

func (r *rewindWorld) picture(n *crashNode) string {
	r.t.Helper()
	text, err := pictureOf(n.base + "/mnt")
	r.must(err)
	return text
}

// interrupt waits for a random instant of a promotion. Most are chosen from the commit on, which is the shorter part.
func (r *rewindWorld) interrupt(n *crashNode, ended <-chan error) {
	wait, name := r.took, []string{"", "patch", "patch"}[r.r.IntN(3)]
	if name != "" {
		wait /= 6
	}
	for len(ended) == 0 {
		if _, err := os.Lstat(filepath.Join(r.disks[n].dir, "back/tree", replication.RewindDir, name)); err == nil {
			break
		}
		time.Sleep(100 * time.Microsecond)
	}
	time.Sleep(time.Duration(r.r.Float64() * r.r.Float64() * float64(wait)))
}

// phase says what a node that is down has in its files.
func (r *rewindWorld) phase(n *crashNode) string {
	for _, name := range []string{"patch", "done", ""} {
		if _, err := os.Lstat(filepath.Join(r.disks[n].dir, "back/tree", replication.RewindDir, name)); err == nil {
			return "with " + cmp.Or(name, "a staging directory")
		}
	}
	return "without a staging directory"
}

// fail stops nodes at once, with or without their power, and starts them again as standbys.
func (r *rewindWorld) fail(power bool, nodes ...*crashNode) {
	r.kill(nodes...)
	r.counts["killed "+r.phase(nodes[0])]++
	for _, n := range nodes {
		if power && n == r.a {
			r.killRecorder()
		}
		if power {
			r.counts["power cuts"]++
			r.must(r.disks[n].cut(r.r))
			n.boot++
		}
	}
	for _, n := range nodes {
		r.start(n)
	}
	if r.recorder == nil {
		r.startRecorder()
	}
}

// mayTake reports whether the log and the replica allow a promotion of the node that was the standby.
func (r *rewindWorld) mayTake(n *crashNode) bool {
	return r.statusOf(n).Promotable && (r.mode == "async" || r.inSync(n))
}

// survive injects faults into a promotion and its successors. It returns the node on which the service finally starts.
func (r *rewindWorld) survive(ended <-chan error) (active, standby *crashNode) {
	active, standby = r.a, r.b
	for faults := 1 + r.r.IntN(2); faults > 0; faults-- {
		r.interrupt(active, ended)
		swap, power := false, r.r.IntN(2) == 0
		switch r.r.IntN(5) {
		case 0: // the standby needs a resync in the middle of the rewind
			r.counts["standby"]++
			r.kill(standby)
			r.degrade(standby.no)
			r.fail(true, standby)
			continue
		case 1:
			r.counts["both"]++
			r.fail(power, active, standby)
			swap = r.mayTake(standby) && standby.ready.Pos.Compare(active.ready.Pos) > 0
		default:
			r.counts["active"]++
			r.fail(power, active)
			swap = r.mayTake(standby) && (power || r.r.IntN(4) > 0)
		}
		if <-ended; swap {
			active, standby = standby, active
		}
		ended = r.beginPromotion(active)
	}
	r.must(<-ended)
	return active, standby
}

// check fails unless a node serves one of the two states, and the one that the log names. It reports whether that is the wanted one.
func (r *rewindWorld) check(n *crashNode, wanted, old string) bool {
	r.t.Helper()
	got, result := r.picture(n), r.result()
	if got != wanted && got != old {
		r.must(fmt.Errorf("%s serves a mixture after %+v:\n%s\nthe old state:\n%s\nthe wanted state:\n%s", n.name, result, got, old, wanted))
	}
	if r.mode != "async" && (got == wanted) != (result.Outcome == cluster.Rewound) {
		r.must(fmt.Errorf("the log says %+v, but %s serves the other state", result, n.name))
	}
	return got == wanted
}

func (r *rewindWorld) round() {
	r.t.Helper()
	bookmark, wanted, old := r.prepare()
	active, standby := r.survive(r.request(bookmark))
	rewound := r.check(active, wanted, old)
	r.counts[fmt.Sprintf("rewound=%v on %s", rewound, active.name)]++
	if r.settle(active, standby); r.picture(standby) != r.picture(active) {
		r.must(errors.New("the replicas differ"))
	}
	if active != r.a {
		r.release(active)
		r.must(<-r.beginPromotion(r.a))
		r.settle(r.a, r.b)
	}
	// A rewind that took place is undone, and one that did not is repeated.
	if rewound {
		bookmark, wanted = cluster.UndoBookmark(r.number), old
	}
	r.must(<-r.request(bookmark))
	result := r.result()
	if got := r.picture(r.a); got != wanted || result.Outcome != cluster.Rewound {
		r.must(fmt.Errorf("the rewind to %s ended with %+v:\n%s\nwant\n%s", bookmark, result, got, wanted))
	}
	r.took = time.Duration(result.TookMs) * time.Millisecond
	r.settle(r.a, r.b)
}

func rewindSeed(t *testing.T) uint64 {
	seed := seed.Choose(t, *crashSeed)
	t.Logf("to repeat: make test-crash-rewind KILLS=%d SEED=%d", *rewindKills, seed)
	return seed
}

// Volume servers are killed, and disks lose power, at random instants of a rewind. The next active node has the old state or the wanted one.
func TestInterruptedRewinds(t *testing.T) {
	mostlyWaits(t)
	modes := []string{"sync", "sync-on-fsync", "async"}
	seed, worlds := rewindSeed(t), len(modes)*min(1+*rewindKills/30, 2)
	if tier.IsGate() && *rewindKills == 0 {
		worlds = 1
	}
	for i := range worlds {
		mode := modes[i%len(modes)]
		t.Run(mode, func(t *testing.T) {
			if *rewindKills > 0 {
				t.Parallel() // a round mostly waits for processes and mounts
			}
			r := newRewindWorld(t, newStoppedWorld(t, seed+uint64(i), mode))
			began, rounds := time.Now(), max(1, (*rewindKills+worlds-1-i)/worlds)
			for n := 1; n <= rounds; n++ {
				if r.round(); n%5 == 0 || n == rounds {
					t.Logf("%d of %d rewinds after %v: %v", n, rounds, time.Since(began).Round(time.Second), r.counts)
				}
			}
		})
	}
}

// The other site has no archive, and its log knows nothing of the rewind.
func TestInterruptedRewindsAtTwoSites(t *testing.T) {
	if *rewindKills == 0 {
		t.Skip("run make test-crash-rewind")
	}
	seed := rewindSeed(t)
	for i := range max(2, *rewindKills/10) {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			t.Parallel()
			first, second, line := newSites(t, seed+uint64(2*i))
			second.idle = true
			second.kill(second.nodes[1], second.nodes[2])
			second.start(second.nodes[1])
			second.start(second.nodes[2])
			r := newRewindWorld(t, first)
			bookmark, wanted, old := r.prepare()
			first.awaitGuests(r.a)
			ended := r.request(bookmark)
			r.interrupt(r.a, ended)
			time.Sleep(time.Duration(r.r.Int64N(int64(r.took)))) // the other site is behind
			line.down.Store(true)
			first.kill(r.a, r.b)
			<-ended
			heir := second.nodes[1+r.r.IntN(2)]
			second.take(heir)
			got := r.picture(heir)
			if got != wanted && got != old {
				t.Fatalf("the other site serves a mixture:\n%s\nthe old state:\n%s\nthe wanted state:\n%s", got, old, wanted)
			}
			t.Logf("rewound=%v, with a patch to finish=%v", got == wanted, len(second.led.Rewinds) > 0)
		})
	}
}

// While a replica has a patch, nobody may read or release its files. A client can never make one.
func TestAPatchIsOutOfReach(t *testing.T) {
	w, a, b := quietWorld(t)
	staging := filepath.Join(a.base, "mnt", replication.RewindDir)
	file, dir := filepath.Join(a.base, "mnt/file"), filepath.Join(a.base, "mnt/dir")
	if err := errors.Join(os.WriteFile(file, nil, 0o600), os.MkdirAll(filepath.Join(dir, replication.RewindDir), 0o700)); err != nil {
		t.Fatal(err)
	}
	for what, err := range map[string]error{"mkdir": os.Mkdir(staging, 0o700), "rename": unix.Rename(dir, staging), "link": os.Link(file, staging), "symlink": os.Symlink(dir, staging)} {
		if !errors.Is(err, syscall.EPERM) {
			t.Errorf("%s: %v", what, err)
		}
	}
	within(t, "the standby has the files", func() bool { return w.statusOf(b).Applied == w.statusOf(a).Pos.Seq })

	// A patch that cannot be read, as if the stream had brought it.
	patch := filepath.Join(b.base, "back/tree/dir", replication.RewindDir, "patch")
	if err := os.WriteFile(filepath.Join(dir, replication.RewindDir, "patch"), []byte("damaged"), 0o600); err != nil {
		t.Fatal(err)
	}
	within(t, "the standby has it", func() bool { return w.statusOf(b).Applied == w.statusOf(a).Pos.Seq })
	w.kill(a)
	if err := os.Rename(filepath.Dir(patch), filepath.Join(b.base, "back/tree", replication.RewindDir)); err != nil {
		t.Fatal(err)
	}
	for range 2 { // the promotion can be tried again
		if _, err := os.ReadFile(b.base + "/mnt/file"); !errors.Is(err, syscall.EBUSY) || !w.statusOf(b).Patch {
			t.Errorf("a read on a replica with a patch: %v", err)
		}
		var err error
		if w.svc.Holder.Node == b.no {
			_, err = b.srv.Lead(t.Context(), w.svc.Epoch)
		} else {
			err = <-w.beginPromotion(b)
		}
		if err == nil || err.Error() != "the rewind cannot be completed: the patch file is damaged at record 0: EOF" {
			t.Errorf("the promotion: %v", err)
		}
	}
	w.kill(b)
	volumes := []cluster.VolumeSpec{{Name: "data", Path: b.base + "/mnt", Backing: b.base + "/back", JournalSize: 32 << 20}}
	if err := Finish(t.Context(), w.ca, "db", fmt.Sprint("boot", b.boot), volumes, nil); !errors.Is(err, errMidRewind) {
		t.Errorf("its release: %v", err)
	}
}
