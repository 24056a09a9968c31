package memory_test

import (
	"context"
	"encoding/binary"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/page"
	"github.com/hanode/hanode/internal/test/tier"
	"github.com/hanode/hanode/replication/insync"
	"github.com/hanode/hanode/replication/memory"
	"github.com/hanode/hanode/replication/memory/region"
)

// member is one node's server with what its daemon would tell it.
type member struct {
	*memory.Server
	no     cluster.MemberNo
	dir    string
	sock   string
	page   *page.Writer
	stop   context.CancelFunc
	done   chan error
	caught chan cluster.MemberNo
	higher chan cluster.Epoch
	files  atomic.Uint64
	dial   chan struct{} // a connection has ended
	conns  []net.Conn
}

// tmp is a directory in memory where there is one.
func tmp(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("/dev/shm", "hanode-test-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// logWriter gives a server's log to the test.
type logWriter struct{ t testing.TB }

func (w logWriter) Write(b []byte) (int, error) {
	defer func() { _ = recover() }() // after the test's end
	w.t.Logf("%s", b)
	return len(b), nil
}

func start(t testing.TB, no cluster.MemberNo, dir string, change ...func(*memory.Config)) *member {
	t.Helper()
	m := &member{no: no, dir: dir, sock: filepath.Join(dir, "memory.sock"), done: make(chan error, 1), caught: make(chan cluster.MemberNo, 100), higher: make(chan cluster.Epoch, 100), dial: make(chan struct{}, 100)}
	m.files.Store(1 << 40)
	var err error
	if m.page, err = page.Create("db"); err != nil {
		t.Fatal(err)
	}
	cfg := memory.Config{Cluster: "c", Service: "db", Self: runOf(no), Dir: filepath.Join(dir, "images"), Socket: m.sock, Regions: specs, Page: m.page.File(),
		FileSeq: func() uint64 { return 7 }, FilesHeld: m.files.Load,
		Log: slog.New(slog.NewTextHandler(logWriter{t}, nil)),
		Events: memory.Events{CaughtUp: func(r insync.Run, _ cluster.Epoch, _ cluster.Generation) { m.caught <- r.Member }, HigherEpoch: func(e cluster.Epoch) { m.higher <- e },
			Dial: func(cluster.MemberNo) { m.dial <- struct{}{} }}}
	for _, f := range change {
		f(&cfg)
	}
	m.Server, err = memory.NewServer(cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	m.stop = stop
	go func() { m.done <- m.Serve(ctx) }()
	t.Cleanup(func() { m.end(t) })
	return m
}

func (m *member) end(t testing.TB) {
	t.Helper()
	m.stop()
	select {
	case err := <-m.done:
		if err != nil {
			t.Error(err)
		}
		m.done <- nil
	case <-time.After(tier.Timeout(10 * time.Second)):
		t.Error("the server does not end")
	}
	m.page.Close()
}

// connect lays a connection between two members.
func connect(t testing.TB, a, b *member) {
	t.Helper()
	x, y := ends(t)
	a.conns = append(a.conns, x)
	a.AddConn(b.no, x)
	b.AddConn(a.no, y)
}

// ends are those of a TCP connection, as the volume server makes them.
func ends(t testing.TB) (x, y net.Conn) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	if x, err = net.Dial("tcp", ln.Addr().String()); err != nil {
		t.Fatal(err)
	}
	if y, err = ln.Accept(); err != nil {
		t.Fatal(err)
	}
	return quick(x), quick(y)
}

// cut breaks the connection and lays another.
func cut(t testing.TB, a, b *member) {
	t.Helper()
	a.conns[len(a.conns)-1].Close()
	<-a.dial
	<-b.dial
	connect(t, a, b)
}

// log is what the log says: everybody is told.
type log struct {
	epoch  cluster.Epoch
	grant  cluster.Epoch // of the present tenure
	gen    cluster.Generation
	holder cluster.MemberNo
	inSync cluster.MemberSet
	second cluster.MemberSet // members that are in their second run
	sticky bool
	alone  cluster.Generation
}

func (l *log) tell(members ...*member) {
	for _, m := range members {
		m.SetFacts(l.facts())
	}
}

func (l *log) facts() insync.Facts {
	return insync.Facts{Epoch: l.epoch, Grant: l.grant, Gen: l.gen, Holder: l.run(l.holder), InSync: l.inSync, Sticky: l.sticky, Alone: l.alone,
		Peers: []cluster.Peer{{Run: l.run(1)}, {Run: l.run(2)}, {Run: l.run(3)}}}
}

// run is the one of a member that the log has admitted.
func (l *log) run(m cluster.MemberNo) insync.Run {
	r := runOf(m)
	if l.second.Has(m) {
		r.Inc++
	}
	return r
}

// runOf is the first run of a member.
func runOf(m cluster.MemberNo) insync.Run { return insync.Run{Member: m, Inc: 1} }

func (l *log) lead(t testing.TB, m *member, others ...*member) memory.Led {
	t.Helper()
	l.epoch++
	l.gen++
	l.grant, l.holder, l.inSync = l.epoch, m.no, cluster.SetOf(m.no)
	for _, o := range others {
		o.page.Set(l.epoch, 0, page.Standby) // as its daemon does before anybody else may lead
	}
	l.tell(others...)
	l.tell(m)
	m.page.Set(l.epoch, 1<<62, page.Active)
	led, err := m.Lead(l.epoch)
	if err != nil {
		t.Fatal(err)
	}
	return led
}

// inSyncNow waits until the active proposes the standby, and commits it.
func (l *log) inSyncNow(t testing.TB, a, b *member) {
	t.Helper()
	within(t, "the standby is caught up", func() bool {
		select {
		case n := <-a.caught:
			return n == b.no
		default:
			return false
		}
	})
	l.inSync = l.inSync.With(b.no)
	l.tell(a, b)
}

func within(t testing.TB, what string, ok func() bool) {
	t.Helper()
	for deadline := time.Now().Add(tier.Timeout(20 * time.Second)); !ok(); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timed out: %s", what)
		}
	}
}

func dial(t testing.TB, m *member) *region.App {
	t.Helper()
	a, err := region.Dial(m.sock)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { a.Close() })
	return a
}

func open(t testing.TB, a *region.App, name string, opt region.Options) *region.Region {
	t.Helper()
	r, err := a.Open(name, opt)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func put(r *region.Region, off int, v uint64) {
	r.Update(func(b []byte) { binary.LittleEndian.PutUint64(b[off:], v) })
}

func get(r *region.Region, off int) uint64 { return binary.LittleEndian.Uint64(r.Bytes()[off:]) }

func ctx(t testing.TB) context.Context {
	c, cancel := context.WithTimeout(context.Background(), tier.Timeout(20*time.Second))
	t.Cleanup(cancel)
	return c
}

func pair(t testing.TB, change ...func(*memory.Config)) (l *log, a, b *member) {
	l = &log{}
	a, b = start(t, 1, tmp(t), change...), start(t, 2, tmp(t), change...)
	l.lead(t, a, b)
	connect(t, a, b)
	l.inSyncNow(t, a, b)
	return l, a, b
}
