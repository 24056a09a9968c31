package server

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	bootclock "github.com/hanode/hanode/internal/base/boottime"
	"github.com/hanode/hanode/internal/base/page"
	"github.com/hanode/hanode/internal/base/sockets"
	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/journal/disk"
	"github.com/hanode/hanode/replication/tree"
	"github.com/hanode/hanode/replication/volume"
)

// testbed runs the real engines of two nodes in simulated time, without FUSE, TLS or processes.
// It plays the daemons and the cluster log, but only while the test waits in until.
type testbed struct {
	*testing.T
	dir   string
	a, b  *testNode
	facts cluster.Facts
	links map[link.Channel]*memConn // the end of the node that has dialed
	exits atomic.Int32

	partitioned bool
	mountErr    error
}

// testNode is one node. The engine and the events are those of its latest volume server.
type testNode struct {
	*works
	bed    *testbed
	spec   Start
	lease  *page.Writer
	fs     testDisk
	image  diskImage // of the first volume
	sent   *sentEvents
	ready  Ready
	output tail
}

// sentEvents is the daemon's end of the control socket.
type sentEvents struct {
	packets
	mu      sync.Mutex
	all     []message
	handled int
	closed  atomic.Bool
}

func (s *sentEvents) Close() error { s.closed.Store(true); return nil }

func (s *sentEvents) WriteMsgUnix(data, _ []byte, _ *net.UnixAddr) (int, int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.all = append(s.all, message{})
	return len(data), 0, json.Unmarshal(data, &s.all[len(s.all)-1])
}

func (s *sentEvents) list() []message {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.all)
}

func (s *sentEvents) of(kind string) []message {
	return slices.DeleteFunc(s.list(), func(m message) bool { return m.Kind != kind })
}

func (s *sentEvents) text(kind string) (all string) {
	for _, m := range s.of(kind) {
		all += m.Text
	}
	return all
}

// testDisk holds the journal and the state. It keeps segments sparse, and can fail the calls of any goroutine.
type testDisk struct {
	disk.OS
	broken atomic.Pointer[regexp.Regexp]
}

type testFile struct {
	disk.File
	on   *testDisk
	name string
}

// fail fails the calls "write PATH" and "fsync PATH" that match.
func (d *testDisk) fail(pattern string) { d.broken.Store(regexp.MustCompile(pattern)) }

func (d *testDisk) Create(name string) (disk.File, error) { return d.wrap(d.OS.Create, name) }
func (d *testDisk) Open(name string) (disk.File, error)   { return d.wrap(d.OS.Open, name) }

func (d *testDisk) wrap(open func(string) (disk.File, error), name string) (disk.File, error) {
	f, err := open(name)
	if err != nil {
		return nil, err
	}
	return testFile{f, d, name}, nil
}

func (f testFile) fault(call string) error {
	if p := f.on.broken.Load(); p != nil && p.MatchString(call+" "+f.name) {
		return errInjected
	}
	return nil
}

func (f testFile) Sync() error               { return cmp.Or(f.fault("fsync"), f.File.Sync()) }
func (f testFile) Allocate(size int64) error { return os.Truncate(f.name, size) }

func (f testFile) WriteVec(v [][]byte, off int64) error {
	fillsSegment := len(v) == 1 && len(v[0]) >= 64<<10 && bytes.Count(v[0], []byte{0}) == len(v[0])
	if err := f.fault("write"); err != nil || fillsSegment {
		return err
	}
	return f.File.WriteVec(v, off)
}

// testKernel replaces the kernel's side of a mount.
type testKernel struct {
	seamKernel
	bed *testbed
}

func (k *testKernel) Unmount() error { return cmp.Or(k.seamKernel.Unmount(), k.bed.mountErr) }

// simulate runs a test with two stopped nodes. It replaces globals, so the test must not be parallel.
func simulate(t *testing.T, test func(*testbed)) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root: trees keep trusted attributes")
	}
	emptyPools := func() { runtime.GC(); runtime.GC() } // the stream pools channels, which belong to one bubble
	emptyPools()
	defer emptyPools()
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	defer func() { exitProcess = os.Exit }()
	dir := nstest.MemoryDir(t)
	synctest.Test(t, func(t *testing.T) {
		b := &testbed{T: t, dir: dir, links: map[link.Channel]*memConn{}}
		boot := time.Now().Add(-time.Hour)
		defer bootclock.Simulate(func() cluster.Instant { return cluster.Instant(time.Since(boot)) })()
		defer sockets.Simulate(new(memNetwork))()
		defer volume.Simulate(func(_ fuse.RawFileSystem, path string, _ *fuse.MountOptions) (volume.Kernel, error) {
			return &testKernel{seamKernel{gone: make(chan struct{})}, b}, cmp.Or(tree.Mutable(path), b.mountErr)
		})()
		exitProcess = func(int) { b.exits.Add(1) }
		b.a, b.b = b.newNode(1, "a"), b.newNode(2, "b")
		defer func() {
			b.a.kill()
			b.b.kill()
			if t.Failed() {
				t.Logf("a:\n%s\nb:\n%s", &b.a.output, &b.b.output)
			}
		}()
		test(b)
	})
}

func (b *testbed) newNode(no cluster.MemberNo, name string) *testNode {
	n := &testNode{bed: b, lease: deadlinePage(b.T), spec: Start{Cluster: "c", Data: "c", Service: "db", No: 1,
		Self: cluster.Run{Member: no, Inc: 1}, Name: name, Boot: "first", Make: true}}
	n.lease.SetTTL(time.Second)
	n.setVolumes("data")
	b.facts.Peers = append(b.facts.Peers, cluster.Peer{Run: n.spec.Self, Name: name})
	return n
}

func (b *testbed) must(err error) {
	b.Helper()
	noErr(b.T, err)
}

func (n *testNode) path(name string) string { return filepath.Join(n.bed.dir, n.spec.Name, name) }

// setVolumes takes effect at the next start. A volume's backing directory is n.path(name).
func (n *testNode) setVolumes(names ...string) {
	n.spec.Volumes = nil
	for _, name := range names {
		n.spec.Volumes = append(n.spec.Volumes,
			cluster.VolumeSpec{Name: name, Path: n.path("mnt-" + name), Backing: n.path(name), Mode: "sync", JournalSize: 16 << 20})
	}
}

// tryOpen replaces the node's volume server with a new standby.
func (n *testNode) tryOpen() error {
	n.kill()
	reader, err := page.OpenFD(int(n.lease.File().Fd()))
	n.bed.must(err)
	n.bed.Cleanup(func() { reader.Close() })
	n.sent = new(sentEvents)
	h := &host{wire: &wire{conn: n.sent}, page: reader, file: n.lease.File(), start: n.spec, conns: new(conns),
		log: slog.New(slog.NewTextHandler(&n.output, nil)), embedded: true}
	h.ctx, h.stop = context.WithCancel(context.Background())
	h.eng, err = engineFor(h, n.spec)
	n.bed.must(err)
	if n.works, _ = h.eng.(*works); h.both != nil {
		n.works = h.both.works
	}
	n.state.FS, n.images[0] = &n.fs, n.image
	if n.ready, err = h.eng.Open(h.ctx); err != nil {
		n.kill()
		return err
	}
	n.bed.publish()
	return nil
}

func (n *testNode) open() *testNode {
	n.bed.Helper()
	n.bed.must(n.tryOpen())
	synctest.Wait()
	return n
}

// kill ends the volume server without a checkpoint.
func (n *testNode) kill() {
	if n.works == nil {
		return
	}
	n.h.end("killed")
	n.h.stop()
	n.h.wg.Wait()
	if n.stream == nil { // after a failed start, the exit of the process closes these
		n.mine.Close()
		if n.journal != nil {
			n.journal.Close()
		}
		for _, t := range n.trees {
			t.Close()
		}
	}
	n.works = nil
	n.fs.broken.Store(nil)
}

// crashWith kills a node after it has journaled operations that it has not applied.
func (n *testNode) crashWith(ops ...replication.Op) {
	synctest.Wait()
	for _, op := range ops {
		pos := n.journal.Last()
		pos.Seq++
		record, err := replication.AppendRecord(nil, pos, &op)
		n.bed.must(errors.Join(err, n.journal.Append(pos, record)))
	}
	n.kill()
}

func createOp(number uint8, name string) replication.Op {
	return replication.Op{Kind: replication.Create, Volume: number, ID: 1000, Parent: replication.RootID, Name: name, Mode: unix.S_IFREG | 0o600}
}

// publish sends the facts to the running nodes.
func (b *testbed) publish() {
	for i, n := range []*testNode{b.a, b.b} {
		f := b.facts
		if own := f.Peers[i]; own.Remote {
			f = cluster.Facts{Away: true, Source: &cluster.Source{Cluster: "c", No: 1, Self: own.Run, Facts: f}}
		}
		if n.works != nil {
			n.h.setFacts(f)
		}
	}
}

// grant makes a node the holder, and the only one in sync.
func (n *testNode) grant() {
	f := &n.bed.facts
	f.Epoch, f.Grant, f.Gen = f.Epoch+1, f.Epoch+1, f.Gen+1
	f.Holder, f.InSync = n.spec.Self, cluster.SetOf(n.spec.Self.Member)
	n.renew(time.Hour)
	n.bed.publish()
}

func (n *testNode) renew(d time.Duration) {
	n.lease.Set(n.bed.facts.Epoch, boottime().Add(d), page.Active)
}

func (n *testNode) lead() (led Led, err error) {
	n.bed.Helper()
	epoch := n.bed.facts.Epoch
	err = n.bed.await(inBackground(func() (err error) { led, err = n.h.eng.Lead(n.h.ctx, epoch); return err }))
	return led, err
}

func (n *testNode) promote() Led {
	n.bed.Helper()
	n.grant()
	led, err := n.lead()
	n.bed.must(err)
	return led
}

// active starts and promotes a.
func (b *testbed) active() *testNode {
	b.Helper()
	b.a.open().promote()
	return b.a
}

// pair starts both nodes, and waits until b follows a.
func (b *testbed) pair() (active, standby *testNode) {
	b.Helper()
	b.b.open()
	b.active()
	b.settle()
	return b.a, b.b
}

// settle waits until both replicas are equal and connected.
func (b *testbed) settle() {
	b.Helper()
	b.until("the replicas are level", func() bool {
		x, y := b.a.stream.Status(), b.b.stream.Status()
		return x.Position == y.Position && x.Applied == y.Applied && !x.Inconsistent && !y.Inconsistent &&
			x.Source+y.Source != 0 && (b.facts.InSync == cluster.SetOf(1, 2) || b.facts.Peers[1].Remote)
	})
}

// partition discards all traffic from now on.
func (b *testbed) partition() {
	b.partitioned = true
	for _, c := range b.links {
		c.lossy.Store(true)
		c.peer.lossy.Store(true)
	}
}

func (b *testbed) until(what string, ok func() bool) {
	b.Helper()
	for began := time.Now(); ; time.Sleep(time.Millisecond + time.Since(began)/8) {
		synctest.Wait()
		b.handleEvents(b.a, b.b)
		b.handleEvents(b.b, b.a)
		if synctest.Wait(); ok() {
			return
		}
		if time.Since(began) > 45*time.Second {
			b.Fatal("timed out: ", what)
		}
	}
}

func (b *testbed) await(done <-chan error) error {
	b.Helper()
	b.until("the call returns", func() bool { return len(done) > 0 })
	return <-done
}

func (b *testbed) wantBlocked(done <-chan error) {
	b.Helper()
	if pass(20 * time.Millisecond); len(done) > 0 {
		b.Fatalf("the call did not wait, and returned: %v", <-done)
	}
}

func (b *testbed) handleEvents(n, other *testNode) {
	if n.works == nil {
		return
	}
	for _, m := range n.sent.list()[n.sent.handled:] {
		n.sent.handled++
		switch {
		case m.Kind == kindDial && other.works != nil && !b.partitioned && !b.facts.Remote(m.Member):
			b.connect(n, other, cmp.Or(m.Conn, &Conn{}).channel())
		case m.Kind == kindCaughtUp && !m.Caught.Part && m.Caught.Gen == b.facts.Gen:
			b.facts.InSync = b.facts.InSync.With(m.Caught.Member)
			b.publish()
		case m.Kind == kindRewound && m.Rewound.Outcome != cluster.RewindFailed:
			b.facts.Rewind = cluster.PendingRewind{}
			b.publish()
		}
	}
}

func (b *testbed) connect(from, to *testNode, ch link.Channel) {
	if old := b.links[ch]; old != nil && !old.peerClosed() {
		return
	}
	dialed, accepted := memPipe()
	b.links[ch] = dialed
	from.h.eng.AddConn(to.spec.Self.Member, dialed, ch)
	if ch == link.Site {
		ch = link.Stream
	}
	to.h.eng.AddConn(from.spec.Self.Member, accepted, ch)
}

// startWrite writes to a file of the first volume, with the requests that the kernel would send.
func (n *testNode) startWrite(name, content string) <-chan error {
	fs, root := n.mounts[0], fuse.InHeader{NodeId: fuse.FUSE_ROOT_ID}
	return inBackground(func() error {
		var f fuse.CreateOut
		var st fuse.Status
		if fs.Lookup(nil, &root, name, &f.EntryOut); f.NodeId != 0 {
			st = fs.Open(nil, &fuse.OpenIn{InHeader: fuse.InHeader{NodeId: f.NodeId}, Flags: unix.O_WRONLY}, &f.OpenOut)
		} else {
			st = fs.Create(nil, &fuse.CreateIn{InHeader: root, Flags: unix.O_WRONLY, Mode: 0o600}, name, &f)
		}
		if h := (fuse.InHeader{NodeId: f.NodeId}); st.Ok() {
			_, st = fs.Write(nil, &fuse.WriteIn{InHeader: h, Fh: f.Fh, Size: uint32(len(content))}, []byte(content))
			fs.Release(nil, &fuse.ReleaseIn{InHeader: h, Fh: f.Fh})
		}
		if !st.Ok() {
			return syscall.Errno(st)
		}
		return nil
	})
}

func (n *testNode) write(name, content string) {
	n.bed.Helper()
	n.bed.must(n.bed.await(n.startWrite(name, content)))
}

func (n *testNode) wantContent(path, want string) {
	n.bed.Helper()
	got, err := os.ReadFile(n.path(path))
	n.bed.must(err)
	wantEqual(n.bed, path, string(got), want)
}

// order runs an operation on the volume "data", and decodes its result unless result is nil.
func (n *testNode) order(what string, args, result any) error {
	n.bed.Helper()
	return n.bed.await(n.startOrder(what, args, result))
}

func (n *testNode) startOrder(what string, args, result any) <-chan error {
	raw, err := json.Marshal(args)
	n.bed.must(err)
	return inBackground(func() error {
		raw, err := n.Order(n.h.ctx, Order{What: what, Volume: "data", Args: raw})
		if err != nil || result == nil {
			return err
		}
		return json.Unmarshal(raw, result)
	})
}

func (n *testNode) stored() journal.State {
	n.bed.Helper()
	st, err := journal.LoadState(disk.OS{}, n.path("data"), "c")
	n.bed.must(err)
	return st
}

// editState kills the node and changes its state file.
func (n *testNode) editState(edit func(*journal.State)) {
	n.kill()
	st := n.stored()
	edit(&st)
	n.bed.must(journal.StoreState(disk.OS{}, n.path("data"), st))
}

// markAhead makes the files of a stopped volume claim an operation that the journal does not have.
func (n *testNode) markAhead(name string) {
	marker := n.path(name + "/limbo/marker")
	n.bed.must(os.WriteFile(marker, nil, 0o600))
	n.bed.must(unix.Setxattr(marker, "trusted.hanode.seq", binary.LittleEndian.AppendUint64(nil, 1000), 0))
}
