package stream

import (
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
)

// The window of a channel bounds what one side has sent and the other has not consumed, so the connection's reader never waits for the resync.
//
// The sender sizes it from the credits that it receives: leastWindow plus twice the bandwidth-delay product. That fills a long link, and records on the same
// connection queue behind at most leastWindow and one round trip of resync data. It also keeps the receiver's buffer small if its disk is the bottleneck.
//
// Each credit states in its generation field how much the receiver can buffer. Older versions send 0 and ignore the field; they buffer leastWindow.
const (
	leastWindow = 1 << 20
	creditEvery = leastWindow / 4
)

// fullChunk is the payload of a chunk that is a whole number of TLS records together with its head.
const fullChunk = maxChunk - frameHead

// spareChunks holds buffers for full chunks, which make up nearly all of a large transfer.
var spareChunks = sync.Pool{New: func() any { return new([fullChunk]byte) }}

// sentChunk is a chunk that has not been credited completely.
type sentChunk struct {
	end      uint64 // the value of channel.sent after it
	inFlight uint64 // including the chunk, when it was sent
	at       time.Time
}

// channel is the resync's part of a connection.
type channel struct {
	w    *wire
	mu   sync.Mutex
	cond sync.Cond

	in           [][]byte // chunks that were received and not read
	taken        int      // bytes of the first one that were read
	buffered     int      // unread bytes in them
	ended        bool     // the other side has said that its walk is over
	lost         bool     // the connection has ended
	end          uint64
	err          error
	sent         uint64
	credited     uint64 // of what was sent
	read         uint64
	readCredited uint64 // of what was read

	window     uint64
	uncredited []sentChunk
	roundTrip  time.Duration // the shortest time from a chunk to its credit; 0: unknown
}

func newChannel(w *wire) *channel {
	c := &channel{w: w, window: leastWindow}
	c.cond.L = &c.mu
	return c
}

// Write sends p in chunks, as far as the other side has room.
func (c *channel) Write(p []byte) (n int, err error) {
	b := make([]byte, frameHead, frameHead+min(len(p), maxChunk))
	for len(p) > 0 {
		k := min(len(p), fullChunk)
		c.mu.Lock()
		for c.err == nil && !c.ended && c.sent-c.credited+uint64(k) > c.window {
			c.cond.Wait()
		}
		err := c.err
		if err == nil && c.sent-c.credited+uint64(k) > c.window {
			err = io.ErrClosedPipe // nobody reads any more
		}
		if err != nil {
			c.mu.Unlock()
			return n, err
		}
		c.sent += uint64(k)
		c.uncredited = append(c.uncredited, sentChunk{c.sent, c.sent - c.credited, time.Now()})
		c.mu.Unlock()
		head{typ: frameChunk, n: k}.put(b[:frameHead])
		b = append(b[:frameHead], p[:k]...)
		if err := c.w.write(b); err != nil {
			return n, err
		}
		n += k
		p = p[k:]
	}
	return n, nil
}

// Read waits for something; io.EOF after the end of the walk.
func (c *channel) Read(p []byte) (int, error) {
	c.mu.Lock()
	for c.err == nil && len(c.in) == 0 && !c.ended {
		c.cond.Wait()
	}
	switch {
	case len(c.in) > 0:
	case c.err != nil:
		defer c.mu.Unlock()
		return 0, c.err
	default:
		c.mu.Unlock()
		return 0, io.EOF
	}
	n := copy(p, c.in[0][c.taken:])
	if c.taken += n; c.taken == len(c.in[0]) {
		if c.taken == fullChunk {
			spareChunks.Put((*[fullChunk]byte)(c.in[0]))
		}
		c.in[0], c.in, c.taken = nil, c.in[1:], 0
	}
	c.buffered -= n
	c.read += uint64(n)
	tell := uint64(0)
	if c.read-c.readCredited >= creditEvery || c.readCredited == 0 { // the first credit measures the round trip before a queue builds up
		c.readCredited, tell = c.read, c.read
	}
	c.mu.Unlock()
	if tell > 0 {
		if err := c.w.frame(head{typ: frameCredit, gen: cluster.Generation(mostWindow), seq: tell}); err != nil {
			return n, err
		}
	}
	return n, nil
}

// receive is given the frames of the channel by the connection's reader.
func (c *channel) receive(w *wire, h head) error {
	if c == nil {
		return fmt.Errorf("%w: received resync data, but no resync is running", errFrame)
	}
	var b []byte
	if h.typ == frameChunk {
		c.mu.Lock()
		room := mostWindow - c.buffered
		c.mu.Unlock()
		if w.plainLen(h) > room {
			return fmt.Errorf("%w: the resync data exceeds the receive window", errFrame)
		}
		if w.plainLen(h) == fullChunk {
			b = spareChunks.Get().(*[fullChunk]byte)[:]
		}
		var err error
		if b, err = w.payload(h, b); err != nil {
			return err
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch h.typ {
	case frameChunk:
		if len(b) > 0 && c.err == nil { // after Close, nobody reads it
			c.in, c.buffered = append(c.in, b), c.buffered+len(b)
		}
	case frameCredit:
		if h.seq > c.sent || h.seq < c.credited {
			return fmt.Errorf("%w: received credit for data that was not sent", errFrame)
		}
		c.creditLocked(h.seq, uint64(h.gen))
	case frameEnd:
		c.ended, c.end = true, h.seq
	}
	c.cond.Broadcast()
	return nil
}

// creditLocked notes that the other side has consumed the bytes up to an offset and can buffer limit bytes, and adjusts the window.
func (c *channel) creditLocked(upTo, limit uint64) {
	if upTo == c.credited {
		return
	}
	c.credited = upTo
	for c.uncredited[0].end < upTo {
		c.uncredited = c.uncredited[1:]
	}
	chunk := c.uncredited[0]
	took := max(time.Since(chunk.at), 1)
	if c.roundTrip == 0 || took < c.roundTrip {
		c.roundTrip = took
	}
	product := float64(chunk.inFlight) / took.Seconds() * c.roundTrip.Seconds()
	c.window = max(leastWindow, min(leastWindow+uint64(2*product), limit, mostWindow))
}

// awaitEnd drops what comes until the source's walk has ended, and returns what it may have seen.
func (c *channel) awaitEnd() (uint64, error) {
	b := make([]byte, 4096)
	for {
		if _, err := c.Read(b); err == io.EOF {
			c.mu.Lock()
			defer c.mu.Unlock()
			return c.end, nil
		} else if err != nil {
			return 0, err
		}
	}
}

// rewind makes ready for another walk.
func (c *channel) rewind() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.in, c.taken, c.buffered, c.ended = nil, 0, 0, false
}

// awaitOther waits until the other side has ended too, or the connection has, whatever is still on its way.
func (c *channel) awaitOther() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for !c.ended && !c.lost {
		c.cond.Wait()
	}
	if !c.ended {
		return io.ErrUnexpectedEOF
	}
	return nil
}

// Close gives the channel up from this side: Read and Write return. A resync ends with an error, and with it the connection; a verification only itself.
func (c *channel) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.giveUp(io.ErrClosedPipe)
	return nil
}

// close is the end of the connection.
func (c *channel) close(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lost = true
	c.giveUp(err)
}

func (c *channel) giveUp(err error) {
	if c.err == nil {
		c.err = err
	}
	c.cond.Broadcast()
}
