package bubble

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/sockets"
)

// delay is how long a datagram takes. Streams have no delay, and their writes never block: a goroutine that waits
// for the network with a mutex held would stop the clock as soon as another one wants that mutex.
const delay = 100 * time.Microsecond

// A host is the /24 that has all addresses of one machine. The zero value stands for a Unix socket or an unknown caller.
type host = netip.Prefix

func hostOf(a netip.Addr) host { return netip.PrefixFrom(a, 24).Masked() }

// network implements sockets.Network. Across a partition, datagrams are lost and streams stall.
type network struct {
	mu        sync.Mutex
	listeners map[string]*listener
	ports     map[netip.AddrPort]*port
	conns     map[*conn]bool
	cut       map[[2]host]bool
	off       map[host]bool
	noConnect map[[2]host]bool
}

func newNetwork() *network {
	return &network{listeners: map[string]*listener{}, ports: map[netip.AddrPort]*port{},
		conns: map[*conn]bool{}, cut: map[[2]host]bool{}, off: map[host]bool{}, noConnect: map[[2]host]bool{}}
}

// BlockConnections drops new TCP connections in one direction, like a stateful firewall, until unblock is called.
func (w *World) BlockConnections(from, to *Machine) (unblock func()) {
	pair := [2]host{hostOf(from.Addr), hostOf(to.Addr)}
	w.net.change(func() { w.net.noConnect[pair] = true })
	return func() { w.net.change(func() { delete(w.net.noConnect, pair) }) }
}

// Gateway is the only address that responds to a ping.
const Gateway = "127.2.0.1"

// SetGateway sets whether this machine reaches the Gateway. Partitions between machines do not affect that.
func (m *Machine) SetGateway(reachable bool) { m.w.locked(func() { m.gatewayLost = !reachable }) }

// Ping implements sockets.Pinger.
func (n *network) Ping(ctx context.Context, to netip.Addr) error {
	m, lost := machineOf(ctx), false
	if m.w.locked(func() { lost = m.gatewayLost }); lost || to.String() != Gateway {
		<-ctx.Done()
		return os.ErrDeadlineExceeded
	}
	return nil
}

// passes requires mu.
func (n *network) passes(from, to host) bool {
	return !to.IsValid() || !n.off[from] && !n.off[to] && !n.cut[[2]host{from, to}]
}

// change calls f with mu held, and wakes all readers.
func (n *network) change(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
	for c := range n.conns {
		c.ready.Broadcast()
	}
}

// powerOff breaks the connections of a host. Its peers notice that when it is on again.
func (n *network) powerOff(h host) {
	n.change(func() {
		n.off[h] = true
		for c := range n.conns {
			if hostOf(c.local.Addr()) == h {
				c.closed, c.peer.unread, c.peer.eof = true, nil, true
			}
		}
	})
}

func (n *network) Listen(address string) (net.Listener, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.listeners[address] != nil {
		return nil, syscall.EADDRINUSE
	}
	n.listeners[address] = &listener{n: n, address: address, backlog: make(chan *conn, 128)}
	return n.listeners[address], nil
}

func (n *network) Dial(ctx context.Context, d net.Dialer, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(d.Timeout, time.Minute))
	defer cancel()
	var from netip.Addr
	to, notIP := netip.ParseAddrPort(address)
	if local, ok := d.LocalAddr.(*net.TCPAddr); ok {
		from = local.AddrPort().Addr().Unmap()
	} else if m := machineOf(ctx); m != nil && notIP == nil {
		from = m.Addr
	}
	for ctx.Err() == nil {
		if c, err := n.connect(netip.AddrPortFrom(from, 50000), to, address); err != syscall.ETIMEDOUT {
			return c, err
		}
		select {
		case <-ctx.Done():
		case <-time.After(time.Second): // TCP repeats its SYN
		}
	}
	return nil, fmt.Errorf("dial %s: %w", address, ctx.Err())
}

func (n *network) connect(from, to netip.AddrPort, address string) (net.Conn, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.listeners[address]
	if pair := [2]host{hostOf(from.Addr()), hostOf(to.Addr())}; !n.passes(pair[0], pair[1]) || n.noConnect[pair] {
		return nil, syscall.ETIMEDOUT
	}
	if l == nil || len(l.backlog) == cap(l.backlog) {
		return nil, syscall.ECONNREFUSED
	}
	client, server := n.pipe(from, to)
	l.backlog <- server
	return client, nil
}

// pipe requires mu.
func (n *network) pipe(from, to netip.AddrPort) (a, b *conn) {
	a, b = &conn{n: n, local: from}, &conn{n: n, local: to}
	a.peer, b.peer, a.ready.L, b.ready.L = b, a, &n.mu, &n.mu
	n.conns[a], n.conns[b] = true, true
	return a, b
}

func (n *network) socketPair() (a, b *conn) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.pipe(netip.AddrPort{}, netip.AddrPort{})
}

type listener struct {
	n       *network
	address string
	backlog chan *conn
}

func (l *listener) Addr() net.Addr { return &net.UnixAddr{Name: l.address} }

func (l *listener) Accept() (net.Conn, error) {
	if c, ok := <-l.backlog; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (l *listener) Close() error {
	l.n.change(func() {
		if l.n.listeners[l.address] == l {
			delete(l.n.listeners, l.address)
			close(l.backlog)
		}
	})
	for c := range l.backlog {
		c.Close()
	}
	return nil
}

// conn is one end of a stream. A Read returns at most one Write, so it also serves as a packet socket.
type conn struct {
	n     *network
	local netip.AddrPort
	peer  *conn
	uid   uint32

	ready    sync.Cond // on n.mu, which guards the rest
	unread   [][]byte
	eof      bool // the peer writes no more
	closed   bool
	reset    bool // Close discards what a partition has held back
	deadline time.Time
	timer    *time.Timer
}

func (c *conn) connected() bool {
	a, b := hostOf(c.local.Addr()), hostOf(c.peer.local.Addr())
	return c.n.passes(a, b) && c.n.passes(b, a)
}

func (c *conn) Read(b []byte) (int, error) {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	for ; ; c.ready.Wait() {
		switch {
		case c.closed:
			return 0, net.ErrClosed
		case !c.deadline.IsZero() && !time.Now().Before(c.deadline):
			return 0, os.ErrDeadlineExceeded
		case !c.connected():
		case len(c.unread) > 0:
			n := copy(b, c.unread[0])
			if c.unread[0] = c.unread[0][n:]; len(c.unread[0]) == 0 {
				c.unread = c.unread[1:]
			}
			return n, nil
		case c.eof:
			return 0, io.EOF
		}
	}
}

func (c *conn) Write(b []byte) (int, error) {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	switch {
	case c.closed:
		return 0, net.ErrClosed
	case c.peer.closed && c.connected():
		return 0, syscall.EPIPE
	case len(b) > 0:
		c.peer.unread = append(c.peer.unread, slices.Clone(b))
		c.peer.ready.Broadcast()
	}
	return len(b), nil
}

// change calls f with the lock held, and wakes the readers of both ends.
func (c *conn) change(f func()) error {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	f()
	c.ready.Broadcast()
	c.peer.ready.Broadcast()
	return nil
}

func (c *conn) Close() error {
	return c.change(func() {
		if c.closed, c.peer.eof = true, true; c.reset && !c.connected() {
			c.peer.unread = nil
		}
		delete(c.n.conns, c)
	})
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	if c.deadline = t; c.timer != nil {
		c.timer.Stop()
	}
	if !t.IsZero() {
		c.timer = time.AfterFunc(time.Until(t), func() { c.change(func() {}) })
	}
	return nil
}

func (c *conn) CloseWrite() error                { return c.change(func() { c.peer.eof = true }) }
func (c *conn) SetLinger(sec int) error          { return c.change(func() { c.reset = sec == 0 }) }
func (c *conn) SetDeadline(t time.Time) error    { return c.SetReadDeadline(t) }
func (c *conn) SetWriteDeadline(time.Time) error { return nil }
func (c *conn) LocalAddr() net.Addr              { return net.TCPAddrFromAddrPort(c.local) }
func (c *conn) RemoteAddr() net.Addr             { return c.peer.LocalAddr() }

// PeerCredentials replaces SO_PEERCRED.
func (c *conn) PeerCredentials() *unix.Ucred { return &unix.Ucred{Uid: c.peer.uid, Gid: c.peer.uid} }

func (c *conn) ReadMsgUnix(b, _ []byte) (n, oobn, flags int, from *net.UnixAddr, err error) {
	n, err = c.Read(b)
	return n, 0, 0, nil, err
}

func (c *conn) WriteMsgUnix(b, oob []byte, _ *net.UnixAddr) (n, oobn int, err error) {
	if len(oob) > 0 {
		return 0, 0, errors.New("a simulated socket cannot pass file descriptors")
	}
	n, err = c.Write(b)
	return n, 0, err
}

// port is a UDP socket.
type port struct {
	n       *network
	address netip.AddrPort
	queue   chan datagram
}

type datagram struct {
	data []byte
	from netip.AddrPort
	due  time.Time
}

func (n *network) ListenDatagrams(address netip.AddrPort) (sockets.Datagrams, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.ports[address] = &port{n, address, make(chan datagram, 256)}
	return n.ports[address], nil
}

func (p *port) Send(b []byte, to netip.AddrPort) {
	p.n.mu.Lock()
	defer p.n.mu.Unlock()
	if q := p.n.ports[to]; q != nil && len(q.queue) < cap(q.queue) && p.n.passes(hostOf(p.address.Addr()), hostOf(to.Addr())) {
		q.queue <- datagram{slices.Clone(b), p.address, time.Now().Add(delay)}
	}
}

func (p *port) Receive(f func([]byte, netip.AddrPort)) {
	for d := range p.queue {
		time.Sleep(time.Until(d.due))
		f(d.data, d.from)
	}
}

func (p *port) Close() {
	p.n.change(func() {
		if p.n.ports[p.address] == p {
			delete(p.n.ports, p.address)
			close(p.queue)
		}
	})
}
