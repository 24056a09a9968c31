package server_test

import (
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// seamCable is a TCP connection between two hosts. What was sent is never lost while it stands; it arrives later while the link is down.
type seamCable struct {
	way   [2]seamWay
	nodes [2]int
}

// seamWay is one direction.
type seamWay struct {
	mu    sync.Mutex
	q     []parcel
	last  time.Time
	ended bool
	fin   bool // its writer has closed it: what is under way arrives still
	held  bool // nothing arrives
	limit time.Time
	moved chan struct{}
}

type parcel struct {
	at time.Time
	b  []byte
}

// cableEnd is what one host has of it.
type cableEnd struct {
	c       *seamCable
	in, out *seamWay
	delay   time.Duration
}

func newCable(from, to int, delay time.Duration, held bool) (c *seamCable, a, b *cableEnd) {
	c = &seamCable{nodes: [2]int{from, to}}
	for i := range c.way {
		c.way[i].moved, c.way[i].held = make(chan struct{}), held
	}
	return c, &cableEnd{c, &c.way[0], &c.way[1], delay}, &cableEnd{c, &c.way[1], &c.way[0], delay}
}

func (w *seamWay) change(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
	close(w.moved)
	w.moved = make(chan struct{})
}

func (c *seamCable) hold(held bool) {
	for i := range c.way {
		c.way[i].change(func() { c.way[i].held = held })
	}
}

func (c *seamCable) end() {
	for i := range c.way {
		c.way[i].change(func() { c.way[i].ended = true })
	}
}

// Write never waits: who writes holds locks, and time does not pass in a bubble while somebody waits for a lock. The stream bounds what is under way.
func (e *cableEnd) Write(b []byte) (int, error) {
	w := e.out
	w.mu.Lock()
	ended := w.ended || w.fin
	w.mu.Unlock()
	if ended {
		return 0, syscall.EPIPE
	}
	w.change(func() {
		at := time.Now().Add(e.delay)
		if at.Before(w.last) {
			at = w.last
		}
		w.last = at
		w.q = append(w.q, parcel{at, append([]byte(nil), b...)})
	})
	return len(b), nil
}

func (e *cableEnd) Read(b []byte) (int, error) {
	w := e.in
	for {
		w.mu.Lock()
		now := time.Now()
		wait := time.Hour
		switch {
		case w.ended:
			w.mu.Unlock()
			return 0, io.EOF
		case !w.held && w.fin && len(w.q) == 0:
			w.mu.Unlock()
			return 0, io.EOF
		case !w.limit.IsZero() && !now.Before(w.limit):
			w.mu.Unlock()
			return 0, os.ErrDeadlineExceeded
		case !w.held && len(w.q) > 0 && !now.Before(w.q[0].at):
			n := copy(b, w.q[0].b)
			if w.q[0].b = w.q[0].b[n:]; len(w.q[0].b) == 0 {
				w.q = w.q[1:]
			}
			w.mu.Unlock()
			return n, nil
		case !w.held && len(w.q) > 0:
			wait = w.q[0].at.Sub(now)
		}
		if !w.limit.IsZero() {
			wait = min(wait, w.limit.Sub(now))
		}
		moved := w.moved
		w.mu.Unlock()
		t := time.NewTimer(wait)
		select {
		case <-moved:
		case <-t.C:
		}
		t.Stop()
	}
}

func (e *cableEnd) Close() error {
	e.out.change(func() { e.out.fin = true })
	e.in.change(func() { e.in.ended = true })
	return nil
}
func (e *cableEnd) LocalAddr() net.Addr              { return &net.TCPAddr{} }
func (e *cableEnd) RemoteAddr() net.Addr             { return &net.TCPAddr{} }
func (e *cableEnd) SetDeadline(t time.Time) error    { return e.SetReadDeadline(t) }
func (e *cableEnd) SetWriteDeadline(time.Time) error { return nil }
func (e *cableEnd) SetReadDeadline(t time.Time) error {
	e.in.change(func() { e.in.limit = t })
	return nil
}
