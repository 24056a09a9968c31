// Package socketstest runs links in simulated time, on a network in memory without partitions.
//
// It is for the tests of packages that internal/test/bubble imports. The seams are global, so a test must not be parallel.
package socketstest

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link/linktest"
	"github.com/hanode/hanode/internal/base/boottime"
	"github.com/hanode/hanode/internal/base/sockets"
	"github.com/hanode/hanode/internal/test/faketime"
)

// Delay is how long a datagram takes. Streams have no delay.
const Delay = 100 * time.Microsecond

// Run calls f in a new bubble. A goroutine that outlives the test's cleanups by a minute fails the test.
func Run(t *testing.T, f func(*testing.T)) {
	t.Helper()
	faketime.Test(t, func(t *testing.T) {
		boot := time.Now().Add(-time.Hour)
		t.Cleanup(boottime.Simulate(func() cluster.Instant { return cluster.Instant(time.Since(boot)) }))
		t.Cleanup(sockets.Simulate(new(network)))
		t.Cleanup(func() { time.Sleep(time.Minute) })
		f(t)
	})
}

// Dialed returns how many connections have been made, and how many of them the caller has not closed.
func Dialed() (total, open int) {
	n := sockets.Simulated().(*network)
	n.dialed.Range(func(_, isOpen any) bool {
		if total++; isOpen.(bool) {
			open++
		}
		return true
	})
	return total, open
}

type network struct {
	streams   ports[net.Conn]
	datagrams ports[datagram]
	dialed    sync.Map // whether each *conn is open
}

// ports has a queue for each address that is bound.
type ports[T any] struct {
	mu     sync.Mutex
	queues map[netip.AddrPort]chan T
}

func (p *ports[T]) bind(address netip.AddrPort) (queue chan T, unbind func(), err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.queues == nil {
		p.queues = map[netip.AddrPort]chan T{}
	}
	if p.queues[address] != nil {
		return nil, nil, syscall.EADDRINUSE
	}
	p.queues[address] = make(chan T, 256)
	return p.queues[address], sync.OnceFunc(func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		close(p.queues[address])
		delete(p.queues, address)
	}), nil
}

func (p *ports[T]) deliver(to netip.AddrPort, v T) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	select {
	case p.queues[to] <- v:
		return true
	default:
		return false
	}
}

func (n *network) Listen(address string) (net.Listener, error) {
	at := netip.MustParseAddrPort(address)
	backlog, unbind, err := n.streams.bind(at)
	return &listener{at, backlog, unbind}, err
}

func (n *network) Dial(_ context.Context, d net.Dialer, address string) (net.Conn, error) {
	to, from := netip.MustParseAddrPort(address), d.LocalAddr
	if from == nil {
		from = &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}
	}
	near, far := linktest.Pipe()
	client := &conn{near, n, from, net.TCPAddrFromAddrPort(to)}
	if !n.streams.deliver(to, &conn{far, n, client.remote, from}) {
		return nil, syscall.ECONNREFUSED
	}
	n.dialed.Store(client, true)
	return client, nil
}

type listener struct {
	address netip.AddrPort
	backlog chan net.Conn
	unbind  func()
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.address) }

func (l *listener) Accept() (net.Conn, error) {
	if c, ok := <-l.backlog; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (l *listener) Close() error {
	l.unbind()
	for c := range l.backlog {
		c.Close()
	}
	return nil
}

type conn struct {
	net.Conn
	n             *network
	local, remote net.Addr
}

func (c *conn) LocalAddr() net.Addr  { return c.local }
func (c *conn) RemoteAddr() net.Addr { return c.remote }

func (c *conn) Close() error {
	c.n.dialed.CompareAndSwap(c, true, false)
	return c.Conn.Close()
}

type datagram struct {
	data []byte
	from netip.AddrPort
	due  time.Time
}

type datagramSocket struct {
	n       *network
	address netip.AddrPort
	queue   chan datagram
	unbind  func()
}

func (n *network) ListenDatagrams(address netip.AddrPort) (sockets.Datagrams, error) {
	queue, unbind, err := n.datagrams.bind(address)
	return &datagramSocket{n, address, queue, unbind}, err
}

func (s *datagramSocket) Send(b []byte, to netip.AddrPort) {
	s.n.datagrams.deliver(to, datagram{slices.Clone(b), s.address, time.Now().Add(Delay)})
}

func (s *datagramSocket) Receive(f func([]byte, netip.AddrPort)) {
	for d := range s.queue {
		time.Sleep(time.Until(d.due))
		f(d.data, d.from)
	}
}

func (s *datagramSocket) Close() { s.unbind() }
