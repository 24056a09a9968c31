package stream

import (
	"errors"
	"fmt"
	"io"
	"time"
)

// hearRest is how long the goroutine of a session leaves the reading to those who wait for an acknowledgement, before it looks whether they still do.
const hearRest = 20 * time.Millisecond

// errTurn tells a waiter that it is his turn to read.
var errTurn = errors.New("read")

// hear reads what the follower says, as long as nobody waits for it: whoever does, reads for himself, and goes on in the same thread when his
// acknowledgement comes, where otherwise two threads would have to be woken.
func (fs *followers) hear(f *follower) error {
	for {
		fs.mu.Lock()
		switch {
		case f.broken != nil:
			defer fs.mu.Unlock()
			return f.broken
		case f.reading || f.heard:
			f.heard = false
			fs.mu.Unlock()
			time.Sleep(hearRest)
			continue
		}
		f.reading = true
		fs.mu.Unlock()
		err := fs.hearOne(f)
		fs.mu.Lock()
		f.reading = false
		if err != nil {
			f.broken = err // nobody reads on after it
		}
		fs.passReadingLocked(f)
		fs.mu.Unlock()
		if err != nil {
			return err
		}
	}
}

// hasLocked says whether the follower has acknowledged what w waits for.
func (f *follower) hasLocked(w *waiter) bool {
	if w.kind == waitSync {
		return f.acked.durable >= w.seq
	}
	return f.acked.accepted >= w.seq
}

// takesTurnLocked gives w the reading of the connection on which his acknowledgement will come, if that is one only and nobody reads it. Who does not need this
// follower may be let go any moment without its word, and would have to end the connection.
func (fs *followers) takesTurnLocked(w *waiter) bool {
	if w.kind != waitAck && w.kind != waitSync {
		return false
	}
	f := fs.nearLocked()
	if f == nil || f.reading || f.broken != nil || f.ended || !f.streaming || f.hasLocked(w) || !fs.active.Needed(f.run.Member) {
		return false
	}
	f.reading, w.reads = true, f
	return true
}

// passReadingLocked gives the reading to somebody who waits.
func (fs *followers) passReadingLocked(f *follower) {
	if f.ended {
		f.more.Broadcast()
		return
	}
	for _, w := range fs.log.waiters {
		if w.reads == nil && fs.takesTurnLocked(w) {
			w.ch <- errTurn
			return
		}
	}
}

// readFor reads until w need not wait for this follower any more.
func (fs *followers) readFor(w *waiter) {
	f := w.reads
	for {
		fs.mu.Lock()
		if f.broken != nil || len(w.ch) > 0 || f.hasLocked(w) {
			w.reads, f.reading, f.heard = nil, false, true
			fs.passReadingLocked(f)
			fs.mu.Unlock()
			return
		}
		fs.mu.Unlock()
		if err := fs.hearOne(f); err != nil {
			f.conn.Close()
			fs.mu.Lock()
			f.broken = err
			fs.mu.Unlock()
		}
	}
}

// hearOne reads a frame of the follower.
func (fs *followers) hearOne(f *follower) error {
	h, err := f.next()
	if err != nil {
		return err
	}
	switch h.typ {
	case frameAck:
		if _, err := io.ReadFull(f.r, f.body[:]); err != nil {
			return err
		}
		a, err := parseAck(h, f.body[:])
		if err != nil {
			return err
		}
		return fs.acknowledged(f, a)
	case frameBeat:
	case frameRefuse:
		return fs.refusedBy(f.wire, h)
	case frameChunk, frameCredit, frameEnd:
		return f.mux.receive(f.wire, h)
	case frameVerify:
		return fs.serveCompare(f, h)
	case frameClock:
		return fs.clockFrom(f, h)
	case frameAgain:
		fs.mu.Lock()
		f.again++
		f.more.Broadcast()
		fs.mu.Unlock()
	default:
		return fmt.Errorf("%w: unexpected type %d from the replica", errFrame, h.typ)
	}
	return nil
}

func (fs *followers) acknowledged(f *follower, a ack) error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if a.accepted > f.sent && !f.busy || a.accepted > fs.log.last || a.consumed > f.bytesSent || a.durable > a.accepted {
		return fmt.Errorf("%w: the replica acknowledged operation %d, but the last one sent was %d", errFrame, a.accepted, f.sent)
	}
	full := f.bytesSent-f.acked.consumed >= uint64(fs.cfg.Window)/2
	// Two goroutines of the standby acknowledge, and the later word may come first.
	f.acked.consumed, f.acked.accepted, f.acked.durable, f.acked.applied = max(f.acked.consumed, a.consumed), max(f.acked.accepted, a.accepted), max(f.acked.durable, a.durable), a.applied
	fs.whole.performLocked(fs.active.Ack(fs.lately(), f.run.Member, f.session, a.epoch, a.accepted, a.durable, a.whole))
	if fs.log.wakeWaitersLocked() && fs.nearLocked() == f {
		f.heard = true
	}
	if f.remote != nil {
		f.acked.whole = f.acked.whole || a.whole
		fs.far.note(f.run.Member, f.acked)
		fs.log.quiet.Broadcast() // HandTo may wait
	}
	if full && f.parked {
		f.more.Broadcast()
	}
	return nil
}
