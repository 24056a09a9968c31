package server

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/internal/base/page"
	"github.com/hanode/hanode/internal/test/tier"
	"github.com/hanode/hanode/replication/memory/region"
)

var bumps = flag.Int("bumps", 20, "how many Bumps TestBumpsInterruptNothing has")

// A Bump is the same tenure in the next epoch: while processes write to a volume and make checkpoints of a region, no call fails, whoever's log is quicker.
func TestBumpsInterruptNothing(t *testing.T) {
	w := newCrashWorld(t, 1, "sync")
	a, b := w.nodes[1], w.nodes[2]
	w.idle = true
	w.kill(a, b)
	images, err := os.MkdirTemp("/dev/shm", "hanode-test-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(images) })
	socket := func(n *crashNode) string { return filepath.Join(images, n.name, "db.sock") }
	w.more = func(n *crashNode, s *Start) {
		s.Memory = &Memory{Regions: []cluster.MemorySpec{{Name: "calls", Size: 64 << 10, Checkpoint: "sync"}}, Images: filepath.Join(images, n.name, "db"), Socket: socket(n), Users: []uint32{uint32(os.Geteuid())}}
	}
	w.start(a)
	w.start(b)
	w.promote(a, false)
	w.awaitInSync()

	var wg sync.WaitGroup
	var stop atomic.Bool
	halt := func() {
		stop.Store(true)
		if t.Failed() { // whoever waits for an answer gets none
			w.kill(a, b)
		}
		wg.Wait()
	}
	defer halt()
	var lines [4]atomic.Int64
	var images64 atomic.Uint64
	for i := range lines {
		wg.Go(func() {
			f, err := os.OpenFile(fmt.Sprintf("%s/mnt/log%d", a.base, i), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
			for n := 0; err == nil && !stop.Load(); n++ {
				if _, err = fmt.Fprintf(f, "%08d\n", n); err == nil {
					lines[i].Add(1)
				}
				if err == nil && n%64 == 0 {
					err = f.Sync()
				}
			}
			if err = errors.Join(err, f.Close()); err != nil {
				t.Errorf("a write in epoch %d: %v", w.svc.Epoch, err)
			}
		})
	}
	calls := openCalls(t, socket(a))
	wg.Go(func() {
		for n := uint64(1); !stop.Load(); n++ {
			calls.Update(func(b []byte) { binary.LittleEndian.PutUint64(b, n) })
			if err := calls.Checkpoint(); err != nil {
				t.Errorf("a checkpoint in epoch %d: %v", w.svc.Epoch, err)
				return
			}
			images64.Store(n)
		}
	})
	for i := range *bumps {
		from, image := lines[i%4].Load(), images64.Load()
		w.bump(a, b, i%2 == 0)
		within(t, "all go on", func() bool { return t.Failed() || lines[i%4].Load() > from+5 && images64.Load() > image+5 })
	}
	if halt(); t.Failed() {
		return
	}
	out, err := b.srv.Order(t.Context(), Order{What: OrderVerify, Volume: "data"})
	var v Verified
	if err = errors.Join(err, json.Unmarshal(out, &v)); err != nil || len(v.Differences) > 0 || w.svc.InSync != cluster.SetOf(1, 2) {
		t.Errorf("the copies differ: %+v, %v; in sync are %v", v.Differences, err, w.svc.InSync.List())
	}
	if err := a.srv.Drain(soon(t)); err != nil {
		t.Errorf("a planned move: %v", err)
	}
	w.kill(a)
	w.promote(b, false)
	for i := range lines {
		got, err := os.ReadFile(fmt.Sprintf("%s/mnt/log%d", b.base, i))
		if n := int64(strings.Count(string(got), "\n")); err != nil || n != lines[i].Load() {
			t.Errorf("log%d has %d lines on the new active, and %d were written: %v", i, n, lines[i].Load(), err)
		}
	}
	if got := binary.LittleEndian.Uint64(openCalls(t, socket(b)).Bytes()); got != images64.Load() {
		t.Errorf("the region has image %d on the new active, and %d was acknowledged", got, images64.Load())
	}
}

// openCalls opens the region as the active.
func openCalls(t *testing.T, socket string) *region.Region {
	t.Helper()
	app, err := region.Dial(socket)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { app.Close() })
	r, err := app.Open("calls", region.Options{Size: 4096})
	if err == nil {
		_, err = app.WaitActive(soon(t))
	}
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// The facts may say the next epoch for as long as they like before the page does: the deadline there is the same tenure's.
func TestWhatIsInFlightAtABumpIsCarriedOutOnBothCopies(t *testing.T) {
	w, a, b := quietWorld(t)
	if err := os.WriteFile(a.base+"/mnt/f", []byte("f"), 0o600); err != nil {
		t.Fatal(err)
	}
	b.suspend(t) // a standby that answers a little late
	removed := make(chan error, 1)
	go func() { removed <- os.Remove(a.base + "/mnt/f") }()
	within(t, "it is on its way", func() bool {
		st, err := a.srv.Status(t.Context())
		return err == nil && st.Pos.Seq > st.Applied
	})
	w.mu.Lock()
	if r := w.svc.Bump(lock.Bump{Epoch: w.svc.Epoch, Holder: w.svc.Holder, TTL: time.Second}); r != lock.Accepted {
		t.Fatal(r)
	}
	w.spread()
	w.mu.Unlock()
	syscall.Kill(b.srv.Pid(), syscall.SIGCONT)
	if err := <-removed; err != nil {
		t.Errorf("what was in flight: %v", err)
	}
	for _, n := range []*crashNode{a, b} {
		within(t, "it is gone on "+n.name, func() bool { _, err := os.Lstat(n.base + "/back/tree/f"); return errors.Is(err, os.ErrNotExist) })
	}
}

// Callers were told that the tenure is over. Whatever was accepted by then is in the files; nothing comes after it, whatever the page says later.
func TestAServerThatSawItsLeaseEndActsNoMoreInThatTenure(t *testing.T) {
	w, a, b := quietWorld(t)
	made := 0
	for ; made < 20; made++ {
		if err := os.WriteFile(fmt.Sprintf("%s/mnt/f%d", a.base, made), []byte("f"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	a.page.Set(w.svc.Epoch, boottime(), page.Active)
	if err := os.WriteFile(a.base+"/mnt/late", nil, 0o600); !errors.Is(err, syscall.EIO) {
		t.Errorf("after the lease: %v", err)
	}
	a.page.Set(w.svc.Epoch, boottime().Add(longLease), page.Active)
	if err := os.WriteFile(a.base+"/mnt/later", nil, 0o600); !errors.Is(err, syscall.EIO) {
		t.Errorf("after a deadline that was written too late: %v", err)
	}
	w.kill(a)
	w.promote(b, false)
	if l, err := os.ReadDir(b.base + "/mnt"); err != nil || len(l) != made {
		t.Errorf("the new active has %d files, and %d were made: %v", len(l), made, err)
	}
}

// A move asks whoever is there to drain, also a server that has just taken the place of one that led.
func TestACopyThatLeadsNothingIsDrainedAtOnce(t *testing.T) {
	w, a, _ := quietWorld(t)
	if err := os.WriteFile(a.base+"/mnt/f", []byte("f"), 0o600); err != nil {
		t.Fatal(err)
	}
	w.kill(a)
	w.start(a)
	led, err := a.srv.Lead(t.Context(), w.svc.Epoch)
	if err == nil || !led.Spent {
		t.Errorf("a second process leads in the same tenure, or does not say that it needs another one: %+v, %v", led, err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), tier.Timeout(5*time.Second))
	defer cancel()
	if err := a.srv.Drain(ctx); err != nil {
		t.Error(err)
	}
}

// Whoever names cluster and service is handed over by the daemon, and may then say nothing.
func TestSilentConnectionsKeepNoMemberOut(t *testing.T) {
	ca := authority(t)
	dirA, idA := member(t, ca, "a")
	dirB, idB := member(t, ca, "b")
	facts := cluster.Facts{Peers: []cluster.Peer{{Run: cluster.Run{Member: 1, Inc: 1}, ID: idA, Name: "a"}, {Run: cluster.Run{Member: 2, Inc: 1}, ID: idB, Name: "b"}}}
	begin := func(dir string, self cluster.Run) *rig {
		k := newRig(t, Start{Service: "db", No: 7, PKI: dir, Cluster: ca.ClusterID, Self: self, Facts: facts}, Events{})
		if _, err := k.s.begin(soon(t)); err != nil {
			t.Fatal(err)
		}
		return k
	}
	a, b := begin(dirA, cluster.Run{Member: 1, Inc: 1}), begin(dirB, cluster.Run{Member: 2, Inc: 1})
	give := func(s *Server, c Conn, conn *net.TCPConn) {
		if err := s.Give(c, conn); err != nil {
			t.Fatal(err)
		}
	}
	for range 3 * maxHandshakes {
		silent, acc := tcpPair(t)
		defer silent.Close()
		give(b.s, Conn{Incoming: true}, acc)
	}
	d, acc := tcpPair(t)
	give(b.s, Conn{Incoming: true}, acc)
	give(a.s, Conn{ID: 42, Peer: 2}, d)
	select {
	case <-b.twin.peers:
	case <-time.After(tier.Timeout(handshakeTimeout / 2)):
		t.Error("the other node's connection finds no place")
	}
}

// suspend returns when the volume server has stopped. After the signal alone, its threads can run for a while.
func (n *crashNode) suspend(t *testing.T) {
	noErr(t, syscall.Kill(n.srv.Pid(), syscall.SIGSTOP))
	noErr(t, unix.Waitid(unix.P_PID, n.srv.Pid(), new(unix.Siginfo), unix.WSTOPPED|unix.WNOWAIT, nil))
}
