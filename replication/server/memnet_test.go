package server

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing/synctest"

	"github.com/hanode/hanode/internal/base/sockets"
)

// memConn is a connection for a synctest bubble. Unlike a net.Pipe, it buffers writes: the clock cannot advance while
// a goroutine waits for a mutex that a blocked writer holds.
type memConn struct {
	net.Conn // for reading
	peer     *memConn
	from     netip.Addr
	lossy    atomic.Bool // writes are discarded

	mu     sync.Mutex
	out    chan []byte
	closed bool
}

func memPipe() (a, b *memConn) {
	a, b = new(memConn), new(memConn)
	a.peer, b.peer = b, a
	for _, c := range []*memConn{a, b} {
		r, w := net.Pipe()
		c.peer.Conn, c.out, c.from = r, make(chan []byte, 256), netip.MustParseAddr("127.0.0.1")
		go func() {
			defer w.Close()
			for data := range c.out {
				w.Write(data)
			}
		}()
	}
	return a, b
}

func (c *memConn) Write(data []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return 0, net.ErrClosed
	}
	if !c.lossy.Load() {
		c.out <- slices.Clone(data)
	}
	return len(data), nil
}

func (c *memConn) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return net.ErrClosed
	}
	c.closed = true
	close(c.out)
	return c.Conn.Close()
}

func (c *memConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: c.from.AsSlice()} }

func (c *memConn) peerClosed() bool {
	synctest.Wait()
	c.peer.mu.Lock()
	defer c.peer.mu.Unlock()
	return c.peer.closed
}

// memNetwork provides the Unix sockets of the feed and the recorder.
type memNetwork struct {
	sockets.Network
	listeners sync.Map
}

type memListener struct {
	net.Listener
	backlog chan net.Conn
	life    context.Context
	end     func()
}

func (n *memNetwork) Listen(path string) (net.Listener, error) {
	l := &memListener{backlog: make(chan net.Conn)}
	l.life, l.end = context.WithCancel(context.Background())
	if old, ok := n.listeners.Swap(path, l); ok && old.(*memListener).life.Err() == nil {
		return nil, syscall.EADDRINUSE
	}
	return l, nil
}

func (n *memNetwork) Dial(_ context.Context, _ net.Dialer, path string) (net.Conn, error) {
	if l, ok := n.listeners.Load(path); ok {
		ours, theirs := memPipe()
		select {
		case l.(*memListener).backlog <- theirs:
			return ours, nil
		case <-l.(*memListener).life.Done():
			ours.Close()
			theirs.Close()
		}
	}
	return nil, syscall.ECONNREFUSED
}

func (l *memListener) Close() error { l.end(); return nil }

func (l *memListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.backlog:
		return c, nil
	case <-l.life.Done():
		return nil, net.ErrClosed
	}
}
