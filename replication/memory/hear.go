package memory

import (
	"net"
	"time"

	"github.com/hanode/hanode/internal/base/boottime"
	"github.com/hanode/hanode/replication/memory/socket"
	"github.com/hanode/hanode/replication/memory/wire"
)

// Waiting is how many goroutines of a server usually wait in system calls, and are in a hurry when one returns: those of an application's two connections and of another member's, and one to spare.
const Waiting = 4

const (
	// quick is how soon an acknowledgement comes that is worth being waited for by the thread that sent the image.
	quick = 200 * time.Microsecond
	// hearRest is how long the reader of a connection leaves it to those threads, before it looks whether they still read.
	hearRest = 20 * time.Millisecond
	// hearNext is how long he stays when they have waited in vain.
	hearNext = 5 * time.Millisecond
)

// Who reads what the other member says. An application that waits for its checkpoint has nothing else to ask: the thread that took its question sends the image, reads the acknowledgement
// and answers, where otherwise two threads would have to be woken up. Whatever else the other member says is left to the connection's reader.

// eagerOf is the socket below a connection, if it can look without waiting.
func eagerOf(c net.Conn) *socket.Eager {
	for {
		switch x := c.(type) {
		case *socket.Eager:
			return x
		case interface{ NetConn() net.Conn }:
			c = x.NetConn()
		default:
			return nil
		}
	}
}

// read serves frames until the connection ends.
func (p *peer) read() error {
	for {
		p.rest()
		p.turn.Lock()
		err := p.next()
		p.turn.Unlock()
		if err != nil {
			return err
		}
	}
}

// rest leaves the reading to others, until they have not done so for a while or call.
func (p *peer) rest() {
	for {
		p.mu.Lock()
		left := p.others.Sub(boottime.Now())
		p.mu.Unlock()
		if left <= 0 {
			return
		}
		select {
		case <-p.call:
		case <-time.After(left):
		}
	}
}

// acked: an acknowledgement that somebody waited for came, so long after its question was sent. If none is missing now, and those who wait would read for themselves, the reader need not. One that
// nobody waited for says nothing of the next.
func (p *peer) acked(after time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now := boottime.Now(); p.heard && after < quick && len(p.sent) == 0 && p.stays < now {
		p.others = now.Add(hearRest)
	}
}

// back calls the reader if something is missing; he then stays for a while, because others come and go. would says whether they would read at all.
func (p *peer) back(would bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.heard = would
	if len(p.sent) > 0 {
		p.recall()
	}
}

// recall has the reader read (mu is held).
func (p *peer) recall() {
	if now := boottime.Now(); p.others > now {
		p.others, p.stays = 0, now.Add(hearNext)
		select {
		case p.call <- struct{}{}:
		default:
		}
	}
}

// hear reads the acknowledgement for a question of this application, as long as the application says nothing else and it comes at once.
func (c *session) hear(f *flight) {
	s := c.s
	s.mu.Lock()
	peers := make([]*peer, 0, 4)
	for _, p := range s.peers {
		peers = append(peers, p)
	}
	s.mu.Unlock()
	for _, p := range peers {
		app, ok := c.conn.(*socket.Eager)
		would := ok && len(peers) == 1 && p.eager != nil
		if would && p.turn.TryLock() {
			p.hear(f, app)
			p.turn.Unlock()
		}
		p.back(would)
	}
}

// hear see above (the turn is held).
func (p *peer) hear(f *flight, beside *socket.Eager) {
	p.eager.Hurry(beside.Conn)
	defer p.eager.Rest()
	for !f.over.Load() {
		if b, err := p.in.Peek(wire.FrameHeader); err != nil || !wire.Acknowledges(b) {
			return // nothing came yet, or it is the reader's
		}
		if p.next() != nil {
			p.conn.Close()
			return
		}
	}
}
