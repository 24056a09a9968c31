package memory_test

import (
	"bytes"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/test/tier"
	"github.com/hanode/hanode/replication/memory"
	"github.com/hanode/hanode/replication/memory/region"
)

// small is a file system in memory of this size.
func small(t *testing.T, size string) string {
	t.Helper()
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size="+size); err != nil {
		t.Skip("mount a tmpfs:", err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	return dir
}

// fill takes what a file system has left, and returns what gives it back.
func fill(t *testing.T, dir string) func() {
	t.Helper()
	name := filepath.Join(dir, "others")
	f, err := os.Create(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for b := make([]byte, 4096); err == nil; {
		_, err = f.Write(b)
	}
	if !errors.Is(err, unix.ENOSPC) {
		t.Fatal(err)
	}
	return func() { os.Remove(name) }
}

func tellsOfRoom(t *testing.T, what string, err error) {
	t.Helper()
	for _, s := range []string{"region calls", "MiB more is needed in ", "remount", "reduce the size"} {
		if err == nil || !strings.Contains(err.Error(), s) {
			t.Errorf("%s: %v, which does not say %q", what, err, s)
			return
		}
	}
}

// Each of these ended the server, by SIGBUS, while memory was taken as it was written.
func TestAnActiveWhoseMemoryIsFullSaysSoAndGoesOn(t *testing.T) {
	dir := small(t, "20m")
	l := &log{}
	a := start(t, 1, dir, func(c *memory.Config) { c.Regions = []memory.Spec{{Name: "calls", Size: 64 << 20, Checkpoint: "sync"}} })
	l.lead(t, a)
	app := dial(t, a)
	_, err := app.Open("calls", region.Options{Size: 30 << 20, Layout: 1})
	tellsOfRoom(t, "a region that does not fit", err)
	r := open(t, app, "calls", region.Options{Size: 4 << 20, Layout: 1})
	tellsOfRoom(t, "growth that does not fit", r.Grow(40<<20))
	free := fill(t, dir)
	for i := range 4 << 20 / 4096 {
		put(r, i*4096, uint64(i+1))
	}
	if err := r.Checkpoint(); err != nil { // of all blocks
		t.Errorf("what was reserved is not there: %v", err)
	}
	if err := r.Append(make([]byte, 30<<10)); err == nil || !strings.Contains(err.Error(), "the message log") {
		t.Errorf("a record that does not fit: %v", err)
	}
	free()
	if err := errors.Join(r.Append(make([]byte, 30<<10)), r.Grow(5<<20), r.Checkpoint()); err != nil {
		t.Error(err)
	}
}

// The memory that growth had taken before it failed was given back, and with it the region's last block, if that was not full.
func TestGrowthThatDoesNotFitLeavesTheImageWhole(t *testing.T) {
	dir := small(t, "60m") // the buffer of the next image has room, and a part of the growth
	l := &log{}
	regions := func(c *memory.Config) { c.Regions = []memory.Spec{{Name: "calls", Size: 64 << 20, Checkpoint: "sync"}} }
	a := start(t, 1, dir, regions)
	l.lead(t, a)
	app := dial(t, a)
	r := open(t, app, "calls", region.Options{Size: 5000, Layout: 1})
	put(r, 4992, 42)
	if err := r.Checkpoint(); err != nil {
		t.Fatal(err)
	}
	tellsOfRoom(t, "growth that does not fit", r.Grow(40<<20))
	app.Close()
	a.end(t)
	a = start(t, 1, dir, regions)
	l.lead(t, a)
	if got := get(open(t, dial(t, a), "calls", region.Options{Size: 5000, Layout: 1}), 4992); got != 42 {
		t.Errorf("the region has %d after growth that did not fit", got)
	}
}

func TestAStandbyWithoutMemoryForARegionIsLeftOutUntilItHasIt(t *testing.T) {
	l := &log{}
	dir := small(t, "12m")
	a, b := start(t, 1, tmp(t)), start(t, 2, dir)
	l.lead(t, a, b)
	r := open(t, dial(t, a), "calls", region.Options{Size: 4 << 20})
	put(r, 0, 7)
	if err := r.Checkpoint(); err != nil {
		t.Fatal(err)
	}
	free := fill(t, dir)
	connect(t, a, b)
	within(t, "the active hears why", func() bool {
		p := a.Status().Peers
		return len(p) == 1 && p[0].State == "refused" && strings.Contains(p[0].Failed, "region calls") && strings.Contains(p[0].Failed, "remount")
	})
	if err := r.Checkpoint(); err != nil {
		t.Errorf("the active goes on alone: %v", err)
	}
	select {
	case m := <-a.caught:
		t.Errorf("member %d is proposed to be in sync", m)
	default:
	}
	free()
	reconnectUntilCaughtUp(t, a, b)
	l.inSync = cluster.SetOf(a.no).With(b.no)
	l.tell(a, b)
	l.lead(t, b, a)
	if r2 := open(t, dial(t, b), "calls", region.Options{Size: 4 << 20}); get(r2, 0) != 7 {
		t.Errorf("it has %d", get(r2, 0))
	}
}

// reconnectUntilCaughtUp replaces each connection that ends, until a proposes that b is in sync.
func reconnectUntilCaughtUp(t *testing.T, a, b *member) {
	t.Helper()
	for hang := time.After(tier.Hang); ; {
		select {
		case <-a.dial:
			<-b.dial
			connect(t, a, b)
		case m := <-a.caught:
			if m == b.no {
				return
			}
		case <-hang:
			t.Fatalf("the standby does not catch up: %+v", a.Status().Peers)
		}
	}
}

// onRefusal calls a function before a refusal for lack of memory is written or delivered.
type onRefusal struct {
	net.Conn
	call func()
}

func (c onRefusal) inspect(b []byte) {
	if bytes.Contains(b, []byte("more is needed")) {
		c.call()
	}
}

func (c onRefusal) Write(b []byte) (int, error) {
	c.inspect(b)
	return c.Conn.Write(b)
}

func (c onRefusal) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.inspect(b[:n])
	return n, err
}

func TestAStandbyCatchesUpWhenMemoryIsFreedWhileARefusedImageIsInTransit(t *testing.T) {
	dir := small(t, "12m") // enough for the region, but not for as much again
	a, b := start(t, 1, tmp(t)), start(t, 2, dir)
	new(log).lead(t, a, b)
	r := open(t, dial(t, a), "calls", region.Options{Size: 4 << 20})
	put(r, 0, 7)
	if err := r.Checkpoint(); err != nil {
		t.Fatal(err)
	}
	free := fill(t, dir)
	received := make(chan struct{})
	deliver := sync.OnceFunc(func() { close(received) })
	defer deliver()
	x, y := ends(t)
	a.AddConn(b.no, onRefusal{x, func() { <-received }})
	b.AddConn(a.no, onRefusal{y, free})
	within(t, "the standby has the image, or has disconnected", func() bool { return memory.Newest(b.Status().Regions).Seq > 0 || len(b.dial) > 0 })
	deliver()
	reconnectUntilCaughtUp(t, a, b)
}

func TestAStandbyCatchesUpWhenOnlyItsReceiveBufferWasTooSmall(t *testing.T) {
	dir := small(t, "12600k") // enough for the region and two buffers of its size, and little more
	a, b := start(t, 1, tmp(t)), start(t, 2, dir)
	new(log).lead(t, a, b)
	r := open(t, dial(t, a), "calls", region.Options{Size: 4 << 20})
	rewrite := func(v uint64) {
		for i := range 1024 {
			put(r, i*4096, v+uint64(i))
		}
		if err := r.Checkpoint(); err != nil {
			t.Fatal(err)
		}
	}
	rewrite(1)
	other := filepath.Join(dir, "other")
	if err := os.WriteFile(other, make([]byte, 3900<<10), 0o600); err != nil {
		t.Fatal(err)
	}
	var refusals atomic.Int32
	sent := make(chan struct{})
	deliver := sync.OnceFunc(func() { close(sent) })
	defer deliver()
	x, y := ends(t)
	a.AddConn(b.no, onRefusal{x, func() { <-sent }})
	b.AddConn(a.no, onRefusal{y, func() { os.Remove(other); refusals.Add(1) }})
	within(t, "the first image is refused, or its transfer times out", func() bool { return refusals.Load() > 0 || len(b.dial) > 0 })
	os.Remove(other)
	rewrite(5000) // the active does not know of the refusal yet
	deliver()
	reconnectUntilCaughtUp(t, a, b)
}

func TestAnImageThatIsGoneIsMissedUntilNobodyReliesOnIt(t *testing.T) {
	l, a, b := pair(t)
	r := open(t, dial(t, a), "calls", region.Options{Size: 4096})
	put(r, 0, 1)
	if err := r.Checkpoint(); err != nil {
		t.Fatal(err)
	}
	b.end(t)
	if err := os.Remove(filepath.Join(b.dir, "images", "calls.image")); err != nil { // and nothing else
		t.Fatal(err)
	}
	for range 2 { // the next process does not forget it
		b = start(t, 2, b.dir)
		if err := b.Whole(); err == nil || !strings.Contains(err.Error(), "the image of region calls is missing") || !strings.Contains(err.Error(), "hanode force db") {
			t.Fatalf("the image is not missed: %v", err)
		}
		b.end(t)
	}
	b = start(t, 2, b.dir)
	l.gen--
	l.inSync = cluster.SetOf(a.no)
	l.tell(b) // the log is read again from its beginning
	if b.Whole() == nil {
		t.Error("what was so before it came into sync has ended the loss")
	}
	l.gen += 2
	l.tell(a, b)
	if err := b.Whole(); err != nil {
		t.Error(err)
	}
	b.end(t)
	if b = start(t, 2, b.dir); b.Whole() != nil {
		t.Error("it is missed again")
	}
}

func TestWhoServesRegionsThatAreNewerThanTheFilesSaysSo(t *testing.T) {
	l, a, b := pair(t)
	r := open(t, dial(t, a), "calls", region.Options{Size: 4096})
	put(r, 0, 1)
	if err := r.Checkpoint(); err != nil {
		t.Fatal(err)
	}
	b.files.Store(3) // they are set back to where another active began; its images have not come when it dies, and an operator forces this copy
	if led := l.lead(t, b, a); len(led.Left) != 1 || !strings.Contains(led.Left[0], "region calls is newer than the volumes") {
		t.Errorf("it says %q", led.Left)
	}
}
