package memory_test

import (
	"errors"
	"net"
	"os"
	"os/exec"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/hanode/hanode/replication/memory/region"
	"github.com/hanode/hanode/replication/memory/wire"
)

// beforeAck calls a function before the acknowledgment of an image is written.
type beforeAck struct {
	net.Conn
	call func()
}

func (c beforeAck) Write(frame []byte) (int, error) {
	const kindAt = 13
	if len(frame) > kindAt && frame[kindAt] == byte(wire.PeerAck) {
		c.call()
	}
	return c.Conn.Write(frame)
}

// connectUntilKilled connects a standby. Once armed is set, it copies the standby's files just before the next image is acknowledged.
// restart replaces the standby with one that starts from that copy, as if it had been killed there.
func connectUntilKilled(t *testing.T, l *log, active, standby *member, armed *atomic.Bool) (restart func() *member) {
	running, killed, copied := standby.dir, tmp(t), make(chan error, 1)
	x, y := ends(t)
	active.AddConn(standby.no, x)
	standby.AddConn(active.no, beforeAck{y, func() {
		if armed.Swap(false) {
			copied <- exec.Command("cp", "-a", running+"/images", killed).Run()
			y.Close()
		}
	}})
	return func() *member {
		within(t, "an image is acknowledged", func() bool { return len(copied) > 0 })
		if err := <-copied; err != nil {
			t.Fatal(err)
		}
		standby.end(t)
		next := start(t, standby.no, killed)
		l.tell(next)
		connect(t, active, next)
		return next
	}
}

func mustAppend(t *testing.T, r *region.Region, records ...string) {
	t.Helper()
	for _, record := range records {
		if err := r.Append([]byte(record)); err != nil {
			t.Fatal(err)
		}
	}
}

func wantRecords(t *testing.T, m *member, want ...string) {
	t.Helper()
	var got []string
	err := open(t, dial(t, m), "calls", region.Options{Size: 4096}).Replay(func(record []byte) error { got = append(got, string(record)); return nil })
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("the records are %q, want %q: %v", got, want, err)
	}
}

func TestAStandbyThatIsKilledWhileARegionIsDiscardedDropsItsRecords(t *testing.T) {
	l, a, b := new(log), start(t, 1, tmp(t)), start(t, 2, tmp(t))
	l.lead(t, a, b)
	var armed atomic.Bool
	restart := connectUntilKilled(t, l, a, b, &armed)
	l.inSyncNow(t, a, b)
	app := dial(t, a)
	r := open(t, app, "calls", region.Options{Size: 4096})
	mustAppend(t, r, "old", "old")
	if err := r.Close(); err != nil {
		t.Fatal(err)
	}
	armed.Store(true)
	r = open(t, app, "calls", region.Options{Size: 4096, Discard: true})
	b = restart()
	mustAppend(t, r, "new")
	a.end(t)
	l.lead(t, b)
	wantRecords(t, b, "new")
}

func TestAFormerActiveThatIsKilledWhileItCatchesUpStoresLaterRecords(t *testing.T) {
	t.Run("current image file", func(t *testing.T) { killFormerActiveWhileItCatchesUp(t, false) })
	t.Run("released image file", func(t *testing.T) { killFormerActiveWhileItCatchesUp(t, true) })
}

// clearLogTenure gives an image file the format of the releases that do not record the tenure of a message log.
func clearLogTenure(t *testing.T, path string) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt(make([]byte, 8), 520); err != nil {
		t.Fatal(err)
	}
}

func killFormerActiveWhileItCatchesUp(t *testing.T, released bool) {
	l, a, b := pair(t)
	app := dial(t, a)
	r := open(t, app, "calls", region.Options{Size: 4096})
	mustAppend(t, r, "first")
	b.end(t)
	_, err1 := r.StartAppend([]byte("unacknowledged"))
	_, err2 := r.StartAppend([]byte("unacknowledged"))
	put(r, 0, 1)
	_, err3 := app.Start(r)
	if err := errors.Join(err1, err2, err3); err != nil {
		t.Fatal(err)
	}
	within(t, "the image covers the records", func() bool { return a.Status().Regions[0].Image.LogSeq == 3 })
	a.end(t)
	if released {
		clearLogTenure(t, a.dir+"/images/calls.image")
	}

	b = start(t, 2, b.dir)
	l.lead(t, b)
	r = open(t, dial(t, b), "calls", region.Options{Size: 4096})
	put(r, 0, 2)
	if err := r.Checkpoint(); err != nil {
		t.Fatal(err)
	}
	a = start(t, 1, a.dir)
	l.tell(a)
	var armed atomic.Bool
	armed.Store(true)
	a = connectUntilKilled(t, l, b, a, &armed)()
	l.inSyncNow(t, b, a)
	mustAppend(t, r, "x", "y", "z")
	b.end(t)
	l.lead(t, a)
	wantRecords(t, a, "x", "y", "z")
}
