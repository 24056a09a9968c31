package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"
)

// ErrMoved is returned by reads and writes on a connection that was closed because the service left
// its node. The server may or may not have processed a request that was in progress.
var ErrMoved = errors.New("the service has moved to another node; reconnect")

// DialContext connects to the active node on the port in address; the host in address is ignored.
// It retries, including during a failover, until ctx is done. Its signature matches the dial
// functions of [net/http.Transport] and most database drivers.
func (c *Client) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	_, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	if _, err := net.DefaultResolver.LookupPort(ctx, network, port); err != nil {
		return nil, err
	}
	for {
		place, tenure, err := c.Serving(ctx)
		if err != nil {
			return nil, err
		}
		conn, err := dialPlace(ctx, tenure, network, place, port)
		if err == nil {
			return &tenureConn{conn, c.life, tenure, context.AfterFunc(tenure, func() { abort(conn) })}, nil
		}
		select {
		case <-ctx.Done():
			return nil, fmt.Errorf("cannot connect to %s on %s: %w: %w", c.service, place.Node, err, ctx.Err())
		case <-tenure.Done():
		case <-time.After(dialAgain):
		}
	}
}

func dialPlace(ctx, tenure context.Context, network string, place Place, port string) (conn net.Conn, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(tenure, cancel)()
	dialer := net.Dialer{Timeout: dialWithin}
	for _, host := range place.Addresses {
		if conn, err = dialer.DialContext(ctx, network, net.JoinHostPort(host, port)); err == nil {
			break
		}
	}
	return conn, err
}

// abort also drops unsent data, which the kernel would deliver to the old site when that returns.
func abort(conn net.Conn) {
	if tcp, ok := conn.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0)
	}
	conn.Close()
}

// tenureConn is a connection that ends with the tenure in which it was made.
type tenureConn struct {
	net.Conn
	life, tenure context.Context
	forget       func() bool
}

func (c *tenureConn) Read(b []byte) (int, error)  { return c.explain(c.Conn.Read(b)) }
func (c *tenureConn) Write(b []byte) (int, error) { return c.explain(c.Conn.Write(b)) }

func (c *tenureConn) Close() error {
	c.forget()
	return c.Conn.Close()
}

func (c *tenureConn) explain(n int, err error) (int, error) {
	if errors.Is(err, net.ErrClosed) && c.tenure.Err() != nil && c.life.Err() == nil {
		err = fmt.Errorf("%w: %w", ErrMoved, err)
	}
	return n, err
}
