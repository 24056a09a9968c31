package memory_test

import (
	"errors"
	"net"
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

func TestAStandbyThatIsKilledWhileARegionIsDiscardedDropsItsRecords(t *testing.T) {
	l, a, b := new(log), start(t, 1, tmp(t)), start(t, 2, tmp(t))
	l.lead(t, a, b)
	var armed atomic.Bool
	running, killed, copied := b.dir, tmp(t), make(chan error, 1)
	x, y := ends(t)
	a.AddConn(b.no, x)
	b.AddConn(a.no, beforeAck{y, func() {
		if armed.Swap(false) {
			copied <- exec.Command("cp", "-a", running+"/images", killed).Run()
		}
	}})
	l.inSyncNow(t, a, b)
	app := dial(t, a)
	r := open(t, app, "calls", region.Options{Size: 4096})
	if err := errors.Join(r.Append([]byte("old")), r.Append([]byte("old")), r.Close()); err != nil {
		t.Fatal(err)
	}
	armed.Store(true)
	r = open(t, app, "calls", region.Options{Size: 4096, Discard: true})
	if err := <-copied; err != nil {
		t.Fatal(err)
	}
	b.end(t)
	b = start(t, 2, killed)
	l.tell(b)
	connect(t, a, b)
	if err := r.Append([]byte("new")); err != nil {
		t.Fatal(err)
	}
	a.end(t)
	l.lead(t, b)
	var got []string
	err := open(t, dial(t, b), "calls", region.Options{Size: 4096}).Replay(func(record []byte) error { got = append(got, string(record)); return nil })
	if err != nil || !slices.Equal(got, []string{"new"}) {
		t.Errorf("the records are %q: %v", got, err)
	}
}
