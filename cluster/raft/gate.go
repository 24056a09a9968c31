package raft

import (
	"fmt"
	"maps"
	"net"
	"sync"
	"sync/atomic"
	"time"

	hraft "github.com/hashicorp/raft"
)

// gate is the stream layer of one Raft instance: it lends the caller's stream to the instance and takes it away at once,
// with every connection, when the instance must neither vote nor write any more. A dial to oneself, which only Kick
// makes, never leaves the process.
type gate struct {
	stream hraft.StreamLayer
	self   string
	wait   func() (call, dial time.Duration)
	in     chan net.Conn
	closed chan struct{}

	mu    sync.Mutex
	conns map[*gateConn]struct{} // nil once closed
}

func newGate(stream hraft.StreamLayer, self string, wait func() (call, dial time.Duration)) *gate {
	return &gate{stream: stream, self: self, wait: wait, in: make(chan net.Conn), closed: make(chan struct{}), conns: map[*gateConn]struct{}{}}
}

// gateConn leaves the gate's books when it is closed. Whoever calls over it waits as long as the gate says, and longer for each byte that has to go over the line first:
// hashicorp/raft has one time-out for a heartbeat and for 64 entries of 1 MiB.
type gateConn struct {
	net.Conn
	g     *gate
	extra time.Duration // beside what the gate says
	until time.Time     // of the call at hand; zero: there is none
}

// slowest is the line that a call must still succeed on, in bytes a second: half a Mbit/s.
const slowest = 64 << 10

// SetDeadline begins a call.
func (c *gateConn) SetDeadline(time.Time) error {
	call, _ := c.g.wait()
	c.until = time.Now().Add(call + c.extra)
	return c.Conn.SetDeadline(c.until)
}

func (c *gateConn) Write(b []byte) (int, error) {
	if !c.until.IsZero() {
		c.until = c.until.Add(time.Duration(len(b)) * time.Second / slowest)
		if err := c.Conn.SetDeadline(c.until); err != nil {
			return 0, err
		}
	}
	return c.Conn.Write(b)
}

func (c *gateConn) Close() error {
	c.g.mu.Lock()
	delete(c.g.conns, c)
	c.g.mu.Unlock()
	return c.Conn.Close()
}

func (g *gate) enter(c net.Conn, extra time.Duration) (net.Conn, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.conns == nil {
		c.Close()
		return nil, net.ErrClosed
	}
	gc := &gateConn{Conn: c, g: g, extra: extra}
	g.conns[gc] = struct{}{}
	return gc, nil
}

// calledConn is a connection on which calls arrive. hashicorp/raft reads a call, writes the answer, and only then reads again.
type calledConn struct {
	net.Conn
	turn atomic.Uint64 // odd while it waits for a call; it grows with each change
}

func (c *calledConn) Read(b []byte) (int, error) {
	c.turn.Add(1)
	defer c.turn.Add(1)
	return c.Conn.Read(b)
}

// finishAnswers returns when the calls that have arrived by now are answered, or after d.
func (g *gate) finishAnswers(d time.Duration) {
	answering := map[*gateConn]uint64{}
	g.mu.Lock()
	for c := range g.conns {
		if called, ok := c.Conn.(*calledConn); ok {
			if turn := called.turn.Load(); turn%2 == 0 {
				answering[c] = turn
			}
		}
	}
	g.mu.Unlock()
	for end := time.Now().Add(d); len(answering) > 0 && time.Now().Before(end); time.Sleep(time.Millisecond) {
		g.mu.Lock()
		maps.DeleteFunc(answering, func(c *gateConn, turn uint64) bool {
			_, open := g.conns[c]
			return !open || c.Conn.(*calledConn).turn.Load() != turn
		})
		g.mu.Unlock()
	}
}

// offer hands an accepted connection to the instance, or closes it when there is none.
func (g *gate) offer(c net.Conn) {
	select {
	case g.in <- c:
	case <-g.closed:
		c.Close()
	}
}

func (g *gate) Accept() (net.Conn, error) {
	select {
	case c := <-g.in:
		return g.enter(&calledConn{Conn: c}, 0)
	case <-g.closed:
		return nil, net.ErrClosed
	}
}

func (g *gate) Dial(to hraft.ServerAddress, _ time.Duration) (net.Conn, error) { return g.dial(to, 0) }

func (g *gate) dial(to hraft.ServerAddress, extra time.Duration) (net.Conn, error) {
	_, timeout := g.wait()
	if string(to) == g.self {
		near, far := net.Pipe()
		wait := time.NewTimer(timeout)
		defer wait.Stop()
		select {
		case g.in <- far:
			return g.enter(near, extra)
		case <-g.closed:
			return nil, net.ErrClosed
		case <-wait.C:
			return nil, fmt.Errorf("the Raft server on %s did not accept a local connection", g.self)
		}
	}
	select {
	case <-g.closed:
		return nil, net.ErrClosed
	default:
	}
	c, err := g.stream.Dial(to, timeout)
	if err != nil {
		return nil, err
	}
	return g.enter(c, extra)
}

// Close cuts the instance off. It leaves the caller's stream open for the next instance.
func (g *gate) Close() error {
	g.mu.Lock()
	conns := g.conns
	g.conns = nil
	g.mu.Unlock()
	if conns == nil {
		return nil
	}
	close(g.closed)
	for c := range conns {
		c.Conn.Close()
	}
	return nil
}

// Addr is the ServerID: members are found by it alone, wherever they are.
func (g *gate) Addr() net.Addr { return serverAddr(g.self) }

type serverAddr string

func (serverAddr) Network() string  { return "hanode" }
func (a serverAddr) String() string { return string(a) }

// snapshots is the stream of a transport that only sends snapshots. Whoever gets one writes it to disk and replaces its state before it answers.
type snapshots struct{ *gate }

const snapshotTakes = 10 * time.Second

func (s snapshots) Dial(to hraft.ServerAddress, _ time.Duration) (net.Conn, error) {
	return s.dial(to, snapshotTakes)
}

// Accept never does: calls are the other transport's.
func (s snapshots) Accept() (net.Conn, error) {
	<-s.closed
	return nil, net.ErrClosed
}
