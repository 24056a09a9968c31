// Package logpipe writes a daemon's log without ever waiting for whoever reads it.
//
// A log's reader can hang (journald waits for a slow disk) or end (a logger behind a pipe is restarted). A daemon that
// renews leases must notice neither. Write puts a line into a bounded queue and returns; one goroutine carries the queue
// to the reader. When the queue is full, new lines are left out, and the log says how many as soon as it is read again.
//
// A write to a closed pipe would end a Go program by SIGPIPE on descriptors 1 and 2; KeepAlive prevents that.
package logpipe

import (
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"
)

// MaxQueued is how many bytes wait for a reader that hangs: some 20,000 lines.
const MaxQueued = 4 << 20

// Pipe is an io.Writer whose Write never waits and never fails.
type Pipe struct {
	to io.Writer

	mu      sync.Mutex
	queue   []byte
	leftOut int
	closed  bool
	more    chan struct{} // holds at most one token
	done    chan struct{}
}

// New starts to carry lines to w. Close ends that.
func New(w io.Writer) *Pipe {
	p := &Pipe{to: w, more: make(chan struct{}, 1), done: make(chan struct{})}
	go p.carry()
	return p
}

// Write takes one line or several whole ones.
func (p *Pipe) Write(b []byte) (int, error) {
	p.mu.Lock()
	if p.closed || len(p.queue)+len(b) > MaxQueued {
		p.leftOut++
	} else {
		p.queue = append(p.queue, b...)
	}
	p.mu.Unlock()
	p.wake()
	return len(b), nil
}

func (p *Pipe) wake() {
	select {
	case p.more <- struct{}{}:
	default:
	}
}

// take returns what waits, and a remark on what was left out since the last time.
func (p *Pipe) take() (lines []byte, closed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	lines, p.queue = p.queue, nil
	if p.leftOut > 0 {
		lines = fmt.Appendf(lines, "time=%s level=WARN msg=\"dropped %d log lines because the log reader was too slow\"\n",
			time.Now().Format("2006-01-02T15:04:05.000Z07:00"), p.leftOut)
		p.leftOut = 0
	}
	return lines, p.closed
}

func (p *Pipe) carry() {
	defer close(p.done)
	for range p.more {
		lines, closed := p.take()
		if len(lines) > 0 {
			_, _ = p.to.Write(lines) // a reader that has gone: nobody is left who could be told
		}
		if closed {
			return
		}
	}
}

// Close gives the reader some time for what still waits. Lines that are written later are lost.
func (p *Pipe) Close(within time.Duration) {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	p.wake()
	t := time.NewTimer(within)
	defer t.Stop()
	select {
	case <-p.done:
	case <-t.C:
	}
}

// KeepAlive has writes to closed pipes fail instead of ending the process. Programs that the process starts get the
// ordinary SIGPIPE, which they would not if it were ignored.
func KeepAlive() { signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) }
