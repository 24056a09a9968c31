package api

import (
	"errors"
	"net"
	"os"
	"sync"
	"time"
)

// socketCheckEvery is how soon a deleted control socket is noticed.
const socketCheckEvery = 2 * time.Second

// controlSocket is a listener that creates its socket again if the file is deleted. Open connections are not affected.
type controlSocket struct {
	server *Server

	mu      sync.Mutex
	current *net.UnixListener
	closed  bool
}

func (c *controlSocket) Addr() net.Addr { return &net.UnixAddr{Name: c.server.cfg.Socket, Net: "unix"} }

func (c *controlSocket) Accept() (net.Conn, error) {
	for {
		c.mu.Lock()
		ln := c.current
		c.mu.Unlock()
		_ = ln.SetDeadline(time.Now().Add(socketCheckEvery)) // it fails only after Close, which Accept reports
		if conn, err := ln.Accept(); !errors.Is(err, os.ErrDeadlineExceeded) {
			return conn, err
		}
		c.recreateIfDeleted()
	}
}

func (c *controlSocket) recreateIfDeleted() {
	c.mu.Lock()
	defer c.mu.Unlock()
	cfg := &c.server.cfg
	if _, err := os.Lstat(cfg.Socket); c.closed || !errors.Is(err, os.ErrNotExist) {
		return
	}
	next, err := c.server.createSocket()
	if err != nil {
		cfg.Log.Warn("the control socket was deleted and cannot be created again", "path", cfg.Socket, "why", err)
		return
	}
	cfg.Log.Warn("the control socket was deleted and has been created again", "path", cfg.Socket)
	c.current.Close()
	c.current = next
}

func (c *controlSocket) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	return c.current.Close()
}
