package sockets

import (
	"errors"
	"log/slog"
	"net"
	"os"
	"sync"
	"time"
)

// checkEvery is how soon a deleted socket is noticed.
const checkEvery = 2 * time.Second

// Recreating listens on the Unix socket that create makes at path, and calls create again if the file is deleted,
// as by a cleanup job. Open connections are not affected. Accept returns a *net.UnixConn.
func Recreating(path string, log *slog.Logger, create func() (*net.UnixListener, error)) (net.Listener, error) {
	ln, err := create()
	if err != nil {
		return nil, err
	}
	return &recreating{addr: net.UnixAddr{Name: path, Net: ln.Addr().Network()}, log: log, create: create, current: ln}, nil
}

type recreating struct {
	addr   net.UnixAddr
	log    *slog.Logger
	create func() (*net.UnixListener, error)

	mu      sync.Mutex
	current *net.UnixListener
	closed  bool
	failing bool // the last failure has been logged
}

func (r *recreating) Addr() net.Addr { return &r.addr }

func (r *recreating) Accept() (net.Conn, error) {
	for {
		r.mu.Lock()
		ln := r.current
		r.mu.Unlock()
		_ = ln.SetDeadline(time.Now().Add(checkEvery)) // it fails only after Close, which Accept reports
		if conn, err := ln.Accept(); !errors.Is(err, os.ErrDeadlineExceeded) {
			return conn, err
		}
		r.recreateIfDeleted()
	}
}

func (r *recreating) recreateIfDeleted() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, err := os.Lstat(r.addr.Name); r.closed || !errors.Is(err, os.ErrNotExist) {
		return
	}
	next, err := r.create()
	if err != nil && !r.failing {
		r.log.Warn("a socket was deleted and cannot be recreated", "path", r.addr.Name, "why", err)
	}
	if r.failing = err != nil; r.failing {
		return
	}
	r.log.Warn("a socket was deleted and has been recreated", "path", r.addr.Name)
	r.current.SetUnlinkOnClose(false) // the file belongs to the new listener
	r.current.Close()
	r.current = next
}

func (r *recreating) Close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed = true
	return r.current.Close()
}
