// Package sockets lets a test in simulated time replace the sockets of the daemon with a network in memory.
// A goroutine that waits on a real socket would keep the clock of a testing/synctest bubble from advancing.
//
// It also has a listener that recreates a deleted Unix socket.
package sockets

import (
	"context"
	"net"
	"net/netip"
	"sync/atomic"
)

// Network replaces the kernel's sockets. A stream address is IP:PORT or the path of a Unix socket.
type Network interface {
	Listen(address string) (net.Listener, error)
	Dial(ctx context.Context, d net.Dialer, address string) (net.Conn, error)
	ListenDatagrams(address netip.AddrPort) (Datagrams, error)
}

// Pinger is a Network that also replaces ICMP echo requests.
type Pinger interface {
	Ping(ctx context.Context, to netip.Addr) error
}

// Datagrams replaces a UDP socket.
type Datagrams interface {
	Send(b []byte, to netip.AddrPort)
	// Receive calls f for each datagram until Close is called.
	Receive(f func(b []byte, from netip.AddrPort))
	Close()
}

var simulated atomic.Pointer[Network]

// Simulate makes the whole process use n until restore is called.
func Simulate(n Network) (restore func()) {
	simulated.Store(&n)
	return func() { simulated.Store(nil) }
}

// Simulated returns the network that was passed to Simulate. It is nil in production.
func Simulated() Network {
	if n := simulated.Load(); n != nil {
		return *n
	}
	return nil
}

// DialTCP connects to an address with d.
func DialTCP(ctx context.Context, d net.Dialer, address string) (net.Conn, error) {
	return Dial(ctx, d, "tcp", address)
}

// Dial is DialTCP for any network. A simulated connection is always a stream.
func Dial(ctx context.Context, d net.Dialer, network, address string) (net.Conn, error) {
	if n := Simulated(); n != nil {
		return n.Dial(ctx, d, address)
	}
	return d.DialContext(ctx, network, address)
}

// ResetOnClose makes Close discard the unsent data of a TCP connection and reset it.
func ResetOnClose(c net.Conn) {
	if tcp, ok := c.(interface{ SetLinger(int) error }); ok {
		_ = tcp.SetLinger(0) // fails only if it is closed already
	}
}

// ListenTCP listens on an address.
func ListenTCP(address string) (net.Listener, error) {
	if n := Simulated(); n != nil {
		return n.Listen(address)
	}
	return net.Listen("tcp", address)
}
