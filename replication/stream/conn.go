package stream

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanode/hanode/cluster"
)

// wire is one connection: writes may come from several goroutines, reads from one.
type wire struct {
	conn    net.Conn
	r       *bufio.Reader
	head    [frameHead]byte
	now     func() cluster.Instant
	wmu     sync.Mutex
	writeBy cluster.Instant // the deadline that the connection has for writing
	readBy  cluster.Instant // ... and for reading
	spare   atomic.Bool     // nothing is acknowledged by the other side's word: it may not hold writers up for long
	below   gatherer        // nil: the connection below TLS cannot do that
	line    *line           // to another site; nil: the other side is near
	packer
}

// gatherer is a connection that can send and receive several TLS records at once (socket.Eager).
type gatherer interface {
	Gather()
	Send() error
	Expect(bytes int)
}

// deadConn is how long a connection lives without a frame from the other side, or with one that it does not take.
const deadConn = 10 * time.Second

// record is what TLS writes at once.
const record = 16 << 10

// forSpare is how long the flusher waits for a follower that nobody waits for.
const forSpare = 2 * time.Second

func newWire(conn net.Conn, now func() cluster.Instant) *wire {
	w := &wire{conn: conn, r: bufio.NewReaderSize(conn, record), now: now, packer: packer{all: new(packing)}}
	if t, ok := conn.(interface{ NetConn() net.Conn }); ok {
		w.below, _ = t.NetConn().(gatherer)
	}
	return w
}

// write sends whole frames. A peer that does not take them in time loses the connection.
func (w *wire) write(b []byte) error { return w.put(b, deadConn) }

// writeWithin is for the flusher, behind which writers wait: not for whoever writes now, as a piece of a resync takes long on a slow line, and for ever where the peer has
// died. It says whether b was begun.
func (w *wire) writeWithin(b []byte, most time.Duration) bool {
	if !w.wmu.TryLock() {
		return false
	}
	defer w.wmu.Unlock()
	if w.spare.Load() {
		most = min(most, forSpare)
	}
	_ = w.send(b, most) // its reader tells the rest
	return true
}

func (w *wire) put(b []byte, most time.Duration) error {
	w.awaitWriter(most)
	defer w.wmu.Unlock()
	return w.send(b, most)
}

// send writes b. wmu is held.
func (w *wire) send(b []byte, most time.Duration) error {
	w.all.sent.Add(uint64(len(b)))
	if w.peerUnpacks && w.packs() {
		n := len(b)
		b = w.pack(b)
		w.all.saved.Add(uint64(n - len(b)))
		w.writeBy = 0 // the time spent compressing must not count against the peer
	}
	if w.line != nil {
		err := w.writeFar(b)
		if err != nil {
			cut(w.conn)
		}
		return err
	}
	now := w.now()
	if left := w.writeBy.Sub(now); left < most/2 || left > most { // to set it is a system call
		w.writeBy = now.Add(most)
		w.conn.SetWriteDeadline(time.Now().Add(most))
	}
	gather := w.below != nil && len(b) > record
	if gather {
		w.below.Gather()
	}
	_, err := w.conn.Write(b)
	if gather {
		err = errors.Join(err, w.below.Send())
	}
	if err != nil {
		w.conn.Close() // its reader tells the rest
	}
	return err
}

// packs says whether the spec asks for compression.
func (w *wire) packs() bool {
	if w.line != nil {
		return w.line.compress.Load()
	}
	return w.all.on.Load()
}

// awaitWriter waits for whoever writes now, for most at most. The connection is then cut below TLS, which ends that write. To another site a write may take long, and ends by itself.
func (w *wire) awaitWriter(most time.Duration) {
	if w.wmu.TryLock() {
		return
	}
	if w.line != nil {
		w.wmu.Lock()
		return
	}
	late := time.AfterFunc(most, func() { cut(w.conn) })
	w.wmu.Lock()
	late.Stop()
}

// beat keeps the connection from looking dead. Where somebody writes, it does not.
func (w *wire) beat(h head) error {
	if w.line != nil && !w.wmu.TryLock() {
		return nil
	}
	if w.line != nil {
		w.wmu.Unlock()
	}
	return w.frame(h)
}

func (w *wire) frame(h head) error {
	var b [frameHead]byte
	h.put(b[:])
	return w.write(b[:])
}

// next reads the head of the next frame. The deadline is moved only when nothing is buffered: then the read may wait.
func (w *wire) next() (head, error) {
	if w.r.Buffered() < frameHead {
		w.readOn()
	}
	return readHead(w.r, &w.head)
}

// nextIs reports whether a frame of this type has already arrived and is the next one.
func (w *wire) nextIs(typ frameType) bool {
	b, _ := w.r.Peek(min(w.r.Buffered(), frameHead))
	if len(b) < frameHead {
		return false
	}
	h, err := parseHead(b)
	return err == nil && h.typ == typ
}

// readOn moves the deadline for reading.
func (w *wire) readOn() {
	if now := w.now(); w.readBy.Sub(now) < deadConn/2 {
		w.readBy = now.Add(deadConn)
		w.conn.SetReadDeadline(time.Now().Add(deadConn))
	}
}

// readFull fills b. On a slow line that may take long, as long as something comes.
func (w *wire) readFull(b []byte) error {
	if w.below != nil && len(b) > linePiece {
		w.below.Expect(len(b))
	}
	for len(b) > linePiece {
		if _, err := io.ReadFull(w.r, b[:linePiece]); err != nil {
			return err
		}
		b = b[linePiece:]
		w.readOn()
	}
	_, err := io.ReadFull(w.r, b)
	return err
}

func (w *wire) control(h head, v any) error {
	b := make([]byte, h.n)
	if _, err := io.ReadFull(w.r, b); err != nil {
		return err
	}
	if err := json.Unmarshal(b, v); err != nil {
		return fmt.Errorf("%w: %w", errFrame, err)
	}
	return nil
}

// refuse says why this side ends the session.
func (w *wire) refuse(r refusal) {
	if b, err := control(frameRefuse, r.Epoch, 0, r); err == nil {
		w.write(b)
	}
}
