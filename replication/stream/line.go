package stream

import (
	"net"
	"sync/atomic"
	"time"

	"github.com/hanode/hanode/cluster"
)

// Line is what the spec says of the way to a copy at another site.
type Line struct {
	MaxRate  int64 // bytes/s; 0: no bound
	Compress bool
}

// A line to another site may be slow, and it may be full. What is written there goes in small pieces, each with a deadline of its own: a connection ends when nothing
// moves any more, and not because much is to be sent.
const (
	// LeastRate is the slowest line on which a connection lives.
	LeastRate = 16 << 10

	linePiece = 64 << 10
	lineLeast = 4 << 10
	lineBurst = 50 * time.Millisecond // what may go at once after a rest
)

// Host stands in SetLines for the source of a copy at another site.
const Host cluster.MemberNo = 0

// line is the way to one member, over all connections to it.
type line struct {
	rate     atomic.Int64
	compress atomic.Bool
	free     time.Time // when the next piece may go; whoever writes to the connection
}

// take waits until a piece of b may go, and says how long it is.
func (l *line) take(b []byte) int {
	rate := l.rate.Load()
	if rate <= 0 {
		return min(len(b), linePiece)
	}
	rate = max(rate, LeastRate)
	n := min(len(b), int(min(max(rate/20, lineLeast), linePiece)))
	now := time.Now()
	time.Sleep(l.free.Sub(now))
	if earliest := now.Add(-lineBurst); l.free.Before(earliest) {
		l.free = earliest
	}
	l.free = l.free.Add(time.Duration(int64(n) * int64(time.Second) / rate))
	return n
}

// writeFar writes b to another site.
func (w *wire) writeFar(b []byte) error {
	for len(b) > 0 {
		n := w.line.take(b)
		w.conn.SetWriteDeadline(time.Now().Add(deadConn))
		if _, err := w.conn.Write(b[:n]); err != nil {
			return err
		}
		b = b[n:]
	}
	return nil
}

// cut ends a connection without the farewell of TLS, which waits for as long as the other side takes nothing. Whoever reads it closes the rest.
func cut(c net.Conn) {
	if t, ok := c.(interface{ NetConn() net.Conn }); ok {
		t.NetConn().Close()
		return
	}
	c.Close()
}

// SetLines says how the copies at other sites are sent to. It counts from the next piece on.
func (s *Stream) SetLines(lines map[cluster.MemberNo]Line) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for m, x := range lines {
		l := s.lineLocked(m)
		l.rate.Store(x.MaxRate)
		l.compress.Store(x.Compress)
	}
}

func (run *copyRun) lineLocked(m cluster.MemberNo) *line {
	if run.lines[m] == nil {
		if run.lines == nil {
			run.lines = map[cluster.MemberNo]*line{}
		}
		run.lines[m] = new(line)
	}
	return run.lines[m]
}
