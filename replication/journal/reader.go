package journal

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sort"

	"github.com/hanode/hanode/replication"
)

// cursor reads a segment through a window.
type cursor struct {
	s    *segment
	stop int64 // nothing is read from here on
	win  []byte
	buf  []byte
	at   int64 // offset of win
}

const windowSize = 256 << 10

// bytes returns up to n bytes at off; fewer only at the end.
func (c *cursor) bytes(off int64, n int) ([]byte, error) {
	if off < c.at || off+int64(n) > c.at+int64(len(c.win)) {
		want := int(min(int64(max(n, windowSize)), c.stop-off))
		if want <= 0 {
			return nil, nil
		}
		if cap(c.buf) < want {
			c.buf = make([]byte, want)
		}
		k, err := c.s.f.ReadAt(c.buf[:want], off)
		if err != nil && !errors.Is(err, io.EOF) {
			return nil, fmt.Errorf("cannot read the journal: %w", err)
		}
		c.win, c.at = c.buf[:k], off
	}
	b := c.win[off-c.at:]
	return b[:min(n, len(b))], nil
}

// frame reads the header of the frame at off.
func (c *cursor) frame(off int64) (frame, bool, error) {
	b, err := c.bytes(off, frameSize)
	if err != nil {
		return frame{}, false, err
	}
	f, ok := decodeFrame(b, c.s, off)
	return f, ok, nil
}

// record reads and verifies the record at off, which ends at most at end. bad says what is wrong with it.
func (c *cursor) record(off, end int64) (h replication.Head, b []byte, bad, err error) {
	if b, err = c.bytes(off, int(min(replication.HeaderSize, end-off))); err != nil {
		return h, nil, nil, err
	}
	if h, bad = replication.ParseHead(b); bad != nil {
		return h, nil, bad, nil
	}
	if int64(h.Len) > end-off {
		return h, nil, replication.ErrShort, nil
	}
	if b, err = c.bytes(off, h.Len); err != nil {
		return h, nil, nil, err
	}
	h, bad = replication.Check(b)
	return h, b, bad, nil
}

// Reader reads the records in their order, also while more are appended. Close it.
type Reader struct {
	j    *Journal
	c    cursor
	cuts uint64
	seq  uint64 // of the next record
	off  int64  // where it, or the frame that begins with it, is
	end  int64  // of the frame that off is in; 0: a frame's header is at off

	outlines bool
	large    []byte // a detached record that does not fit into the caller's buffer
}

// AcceptOutlines is for a caller that only needs to know what the records have changed. A write whose data was discarded is then returned without data,
// and with their length in Len. Such a record must never be applied or replicated.
func (r *Reader) AcceptOutlines() { r.outlines = true }

// Read returns a reader of the records from from on. Errors: ErrGone.
func (j *Journal) Read(from uint64) (*Reader, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.broken != nil && errors.Is(j.broken, ErrClosed) {
		return nil, j.broken
	}
	if first := j.segs[0].base.Seq + 1; from < first || from > j.last.Seq+1 {
		return nil, fmt.Errorf("cannot read the journal from record %d: it contains records %d to %d: %w", from, first, j.last.Seq, ErrGone)
	}
	i := sort.Search(len(j.segs), func(i int) bool { return j.segs[i].base.Seq >= from }) - 1
	r := &Reader{j: j, cuts: j.cuts, seq: from}
	r.enter(j.segs[max(i, 0)])
	return r, nil
}

// enter goes on in segment s. mu is held.
func (r *Reader) enter(s *segment) {
	r.leave()
	s.refs++
	r.c = cursor{s: s, buf: r.c.buf}
	r.off, r.end = headSize+frameSize, 0
	if i := sort.Search(len(s.marks), func(i int) bool { return s.marks[i].seq > r.seq }); i > 0 {
		r.off = s.marks[i-1].off
	}
}

// leave lets the segment go. mu is held.
func (r *Reader) leave() {
	if s := r.c.s; s != nil {
		s.refs--
		s.letGo()
		r.c.s = nil
	}
}

// Close ends the reading.
func (r *Reader) Close() {
	r.j.mu.Lock()
	defer r.j.mu.Unlock()
	r.leave()
}

// Next returns whole, verified records, one behind the other, in buf as far as they fit. A record that does not fit into it comes alone, in memory that is
// valid until the next call. io.EOF at the end of the journal: a later call may find more. Errors: ErrGone after a Cut or Reset, or at a write whose data was
// discarded; *Damage.
func (r *Reader) Next(buf []byte) ([]byte, error) {
	out := buf[:0]
	for {
		h, b, err := r.peek()
		size, d := len(b), detached{}
		if err == nil && h.Kind == replication.Detached {
			var ok bool
			if d, ok = parseStub(b); !ok {
				err = &Damage{r.c.s.path, r.off, fmt.Sprintf("record %d is invalid", r.seq)}
			}
			size = d.len
		}
		alone := len(out)+size > cap(buf)
		switch {
		case len(out) > 0 && (err != nil || alone):
			return out, nil // the same error comes with the next call
		case err != nil:
			return nil, err
		case d.head == nil && alone:
			out = b
		case d.head == nil:
			out = append(out, b...)
		case alone:
			r.large = slices.Grow(r.large[:0], size)
			out, err = r.appendDetached(r.large, d)
		default:
			out, err = r.appendDetached(out, d)
		}
		if err != nil && len(out) == 0 {
			return nil, err
		} else if err != nil {
			return out, nil
		}
		if r.skip(h); alone {
			return out, nil
		}
	}
}

// appendDetached appends the record r.seq, for which out has the capacity. After an error it returns out unchanged.
func (r *Reader) appendDetached(out []byte, d detached) ([]byte, error) {
	end := len(out) + d.len
	switch ok, err := r.j.restore(d, out[len(out):end]); {
	case ok:
		return out[:end], nil
	case err != nil:
		return out, err
	}
	r.j.mu.Lock()
	defer r.j.mu.Unlock()
	switch {
	case r.cuts != r.j.cuts:
	case r.seq > max(r.j.applied, r.j.bulk.gone):
		return out, &Damage{r.j.slabPath(d.at.slab), int64(d.at.off), fmt.Sprintf("the data of record %d is missing or invalid", r.seq)}
	case r.outlines:
		return d.outline(out)
	default:
		r.j.bulk.gone = max(r.j.bulk.gone, r.seq)
	}
	return out, fmt.Errorf("cannot read the journal from record %d: its data is only in the volume's files: %w", r.seq, ErrGone)
}

func (r *Reader) next() (replication.Head, []byte, error) {
	h, b, err := r.peek()
	if err == nil {
		r.skip(h)
	}
	return h, b, err
}

func (r *Reader) skip(h replication.Head) {
	r.seq = h.Pos.Seq + 1
	if r.off += int64(h.Len); r.off == r.end {
		r.end = 0
	}
}

// bound finds out how far may be read, and moves on to the next segment at the end of one.
func (r *Reader) bound() error {
	r.j.mu.Lock()
	defer r.j.mu.Unlock()
	switch {
	case r.c.s == nil || errors.Is(r.j.broken, ErrClosed):
		return ErrClosed
	case r.cuts != r.j.cuts:
		return fmt.Errorf("cannot read the journal from record %d: it was truncated during the read: %w", r.seq, ErrGone)
	case r.seq > r.j.last.Seq:
		return io.EOF
	}
	segs := r.j.segs
	for r.seq > r.c.s.last {
		i := sort.Search(len(segs), func(i int) bool { return segs[i].no > r.c.s.no })
		if i == len(segs) || segs[i].base.Seq+1 > r.seq {
			return fmt.Errorf("cannot read the journal from record %d: the segment was released during the read: %w", r.seq, ErrGone)
		}
		r.enter(segs[i])
	}
	if r.c.stop = r.c.s.size; r.c.s == segs[len(segs)-1] {
		r.c.stop = r.c.s.end
	}
	return nil
}

// peek returns the record with sequence r.seq.
func (r *Reader) peek() (replication.Head, []byte, error) {
	if err := r.bound(); err != nil {
		return replication.Head{}, nil, err
	}
	for {
		if r.end == 0 {
			f, ok, err := r.c.frame(r.off)
			if err != nil {
				return replication.Head{}, nil, err
			}
			if !ok || f.isBase() || f.first > r.seq {
				return replication.Head{}, nil, &Damage{r.c.s.path, r.off, fmt.Sprintf("record %d is missing", r.seq)}
			}
			if end := r.off + frameSize + int64(f.len); f.last.Seq < r.seq {
				r.off = end
				continue
			} else {
				r.off, r.end = r.off+frameSize, end
			}
		}
		h, b, bad, err := r.c.record(r.off, r.end)
		switch {
		case err != nil:
			return h, nil, err
		case bad != nil || h.Pos.Seq > r.seq:
			return h, nil, &Damage{r.c.s.path, r.off, fmt.Sprintf("record %d is missing or invalid: %v", r.seq, bad)}
		case h.Pos.Seq == r.seq:
			return h, b, nil
		}
		next := r.seq
		r.skip(h)
		r.seq = next
	}
}
