package memory_test

import (
	"encoding/binary"
	"io"
	"net"
	"sync/atomic"
	"testing"

	"github.com/hanode/hanode/replication/memory/wire"
)

// lateAsk is a connection whose reader stalls after it has received the active node's request to follow.
type lateAsk struct {
	net.Conn
	received, resume chan struct{}
}

// Read returns one frame.
func (c *lateAsk) Read(b []byte) (int, error) {
	if _, err := io.ReadFull(c.Conn, b[:wire.FrameHeader]); err != nil {
		return 0, err
	}
	n, err := io.ReadFull(c.Conn, b[wire.FrameHeader:binary.LittleEndian.Uint32(b[4:])])
	if wire.FrameKind(b[13]) == wire.PeerAsk {
		close(c.received)
		<-c.resume
	}
	return wire.FrameHeader + n, err
}

type watchedConn struct {
	net.Conn
	closed atomic.Bool
}

func (c *watchedConn) Close() error {
	c.closed.Store(true)
	return c.Conn.Close()
}

func TestAReplacedConnectionDoesNotCloseItsSuccessor(t *testing.T) {
	l, a, b := &log{}, start(t, 1, tmp(t)), start(t, 2, tmp(t))
	l.lead(t, a, b)
	x, y := ends(t)
	old := &lateAsk{y, make(chan struct{}), make(chan struct{})}
	a.AddConn(b.no, x)
	b.AddConn(a.no, old)
	<-old.received

	x, y = ends(t)
	current := &watchedConn{Conn: y}
	a.AddConn(b.no, x)
	b.AddConn(a.no, current)
	l.inSyncNow(t, a, b)

	close(old.resume)
	<-b.dial
	if current.closed.Load() {
		t.Error("a request on the old connection closed the new one")
	}
}
