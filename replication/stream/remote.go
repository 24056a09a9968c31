package stream

import (
	"encoding/binary"
	"fmt"
	"io"
	"time"

	"github.com/hanode/hanode/cluster"
)

// A copy at another site is served by its feeder alone, from the journal: no writer meets its connection. Each tick says up to where it may have the operations, so
// they go together.
//
// # How old the copy is
//
// Once a second the copy says what its clock shows. The source notes what was acknowledged by then, and sends that time back behind those operations. So the time that came
// back last is the moment up to which the copy is complete, by its own clock, and it knows its age when the source is gone. A source whose lease may have run out says
// nothing: somebody else might have acknowledged more.

// remote is the source's side of a copy at another site.
type remote struct {
	upto   uint64 // what it may have
	window uint64 // how many bytes may be in flight
	owed   bool   // it has told its time and got no answer yet
	marks  []reachMark

	told     cluster.Instant // when it told its time last, by the clock here
	consumed uint64          // ... and what it had taken by then
	trip     time.Duration   // the shortest round trip; 0: not known
}

// reachMark: when the copy has everything up to seq, it is complete as of at.
type reachMark struct {
	seq uint64
	at  cluster.Instant
}

const (
	// maxMarks bounds the marks of a copy that is far behind. Half of them go when there are more: its age is known less finely then.
	maxMarks = 128
	// mostWindow is for 64 MiB/s over half a second. The least is Config.Window.
	mostWindow = 64 << 20

	clockSize = 24
	reachSize = 40
)

// clock is what a copy at another site says each second.
type clock struct {
	at   cluster.Instant // its own time
	echo cluster.Instant // the source's time in the last reach
	held time.Duration   // how long ago that came
}

func (c clock) frame() []byte {
	b := make([]byte, frameHead+clockSize)
	head{typ: frameClock, n: clockSize}.put(b)
	le := binary.LittleEndian
	le.PutUint64(b[frameHead:], uint64(c.at))
	le.PutUint64(b[frameHead+8:], uint64(c.echo))
	le.PutUint64(b[frameHead+16:], uint64(c.held))
	return b
}

// reach is the answer. Its head says up to where the source has acknowledged.
type reach struct {
	at    cluster.Instant // up to then, by the copy's clock, it is complete; 0: not known yet
	now   cluster.Instant // the source's time
	last  uint64          // the source's last operation
	lacks uint64          // operations that the copy had not accepted, as far as the source knew
	bytes uint64          // ... of so many bytes
}

func (r reach) append(b []byte, epoch cluster.Epoch, gen cluster.Generation) []byte {
	var h [frameHead]byte
	head{frameReach, reachSize, epoch, gen, r.last}.put(h[:])
	b = append(b, h[:]...)
	for _, v := range [...]uint64{uint64(r.at), uint64(r.now), r.last, r.lacks, r.bytes} {
		b = binary.LittleEndian.AppendUint64(b, v)
	}
	return b
}

// numbers reads the n numbers that follow a head of the right length.
func (w *wire) numbers(h head, size int) (out [reachSize / 8]uint64, err error) {
	var b [reachSize]byte
	if h.n != size {
		return out, fmt.Errorf("%w: unexpected size of %d bytes for type %d", errFrame, h.n, h.typ)
	}
	if _, err := io.ReadFull(w.r, b[:size]); err != nil {
		return out, err
	}
	for i := range size / 8 {
		out[i] = binary.LittleEndian.Uint64(b[8*i:])
	}
	return out, nil
}

// uptoLocked is up to where a feeder may send.
func (fs *followers) uptoLocked(f *follower) uint64 {
	if f.remote != nil {
		return f.remote.upto
	}
	return min(fs.log.written, fs.offered)
}

// windowLocked is how many bytes a feeder may have in flight.
func (fs *followers) windowLocked(f *follower) uint64 {
	if f.remote != nil {
		return f.remote.window
	}
	return uint64(fs.cfg.Window)
}

// letGoLocked lets the feeders of copies at other sites have what was acknowledged since the last tick.
func (fs *followers) letGoLocked() {
	for _, f := range fs.all {
		if f.remote == nil {
			continue
		}
		may := fs.active.MayLeave()
		if may == f.remote.upto && may < fs.log.written {
			fs.log.syncAloneLocked() // no writer syncs the record that begins a tenure
		}
		f.remote.upto = min(may, fs.log.written, fs.offered)
		if f.parked && fs.feederHasWorkLocked(f) {
			f.more.Broadcast()
		}
	}
}

// nearLocked is the only follower of this site; nil if there are several, or none.
func (fs *followers) nearLocked() (near *follower) {
	for _, f := range fs.all {
		switch {
		case f.remote != nil:
		case near != nil:
			return nil
		default:
			near = f
		}
	}
	return near
}

// clockFrom takes the time of a copy at another site.
func (fs *followers) clockFrom(f *follower, h head) error {
	n, err := f.numbers(h, clockSize)
	if err != nil {
		return err
	}
	c := clock{cluster.Instant(n[0]), cluster.Instant(n[1]), time.Duration(n[2])}
	serves := fs.cfg.Serves == nil || fs.cfg.Serves() // before the last operation is looked up: the lease was valid then, and nobody else had acknowledged anything
	now := fs.cfg.Now()
	fs.mu.Lock()
	defer fs.mu.Unlock()
	r := f.remote
	if r == nil {
		return fmt.Errorf("%w: received a timestamp from a replica that is not at a remote site", errFrame)
	}
	if trip := now.Sub(c.echo) - c.held; c.echo != 0 && trip > 0 && (r.trip == 0 || trip < r.trip) {
		r.trip = trip
	}
	if since := now.Sub(r.told); r.told != 0 && since > 0 {
		rate := float64(f.acked.consumed-r.consumed) / since.Seconds()
		r.window = min(max(uint64(2*rate*r.trip.Seconds()), uint64(fs.cfg.Window)), mostWindow)
	}
	r.told, r.consumed = now, f.acked.consumed
	if serves && fs.active.Leads() {
		r.mark(fs.ackedLocked(), c.at)
	}
	r.owed = true
	f.syncWant = max(f.syncWant, r.upto) // once a second its disk gets what it has
	f.more.Broadcast()
	return nil
}

// ackedLocked is up to where operations may have been acknowledged to anybody.
func (fs *followers) ackedLocked() uint64 { return fs.active.MayAck(fs.cfg.loosest()) }

func (r *remote) mark(seq uint64, at cluster.Instant) {
	if len(r.marks) == maxMarks {
		for i := range maxMarks / 2 {
			r.marks[i] = r.marks[2*i+1]
		}
		r.marks = r.marks[:maxMarks/2]
	}
	r.marks = append(r.marks, reachMark{seq, at})
}

// reachLocked is what there is to say to a copy at another site that was sent everything up to f.sent.
func (fs *followers) reachLocked(f *follower) (r reach, ok bool) {
	m := f.remote
	if m == nil {
		return r, false
	}
	for len(m.marks) > 0 && m.marks[0].seq <= f.sent {
		r.at, m.marks, ok = m.marks[0].at, m.marks[1:], true
	}
	if ok = ok || m.owed; !ok {
		return r, false
	}
	m.owed = false
	r.now, r.last = fs.cfg.Now(), fs.ackedLocked()
	if have := max(f.acked.accepted, f.fork); have < r.last {
		r.lacks, r.bytes = r.last-have, uint64(max(fs.cfg.Journal.Beyond(have), 0))
	}
	return r, true
}

// sayReachLocked says whether a copy at another site has something to hear.
func (f *follower) sayReachLocked() bool {
	m := f.remote
	return m != nil && (m.owed || len(m.marks) > 0 && m.marks[0].seq <= f.sent)
}
