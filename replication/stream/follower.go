package stream

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/insync"
	"github.com/hanode/hanode/replication/journal"
)

const feedChunk = 512 << 10

// follower is the active's side of a connection. What is not said to be somebody else's is read and
// written with copyRun.mu held.
type follower struct {
	*wire
	run                insync.Run
	session            uint64
	plan               insync.Plan
	fork               uint64
	why                string // it does not follow any more
	more               sync.Cond
	goOn               bool // the core lets the plan begin
	streaming          bool
	parked             bool // its feeder waits: the flusher may write to it
	busy               bool // the flusher is writing to it
	ended              bool
	sent               uint64
	syncWant, syncSent uint64
	bytesSent          uint64
	acked              ack     // the most that it has said
	remote             *remote // of a copy at another site
	followerReading
	followerWalks
}

// followerReading is who reads the connection: see hear.go.
type followerReading struct {
	reading bool          // somebody does
	heard   bool          // somebody who waited for it did
	broken  error         // what the reading has ended with
	body    [ackSize]byte // whoever reads
}

// followerWalks are a resync or a comparison of the follower's copy.
type followerWalks struct {
	mux       *channel
	again     int // further walks asked for
	comparing bool
	undo      bool // the resync needs no walk
	bounded   bool // the resync compares only the content that has changed
}

// serve is a session of the active.
func (fs *followers) serve(ctx context.Context, w *wire, peer *hello) error {
	f := &follower{wire: w, run: peer.Run, acked: ack{applied: peer.Applied}}
	f.more.L = &fs.mu
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	fs.mu.Lock()
	if !fs.active.Leads() {
		fs.mu.Unlock()
		return errDeposed
	}
	fs.sessions++
	f.session = fs.sessions
	if fs.active.Facts().Remote(f.run.Member) {
		f.remote, w.line = &remote{window: uint64(fs.cfg.Window)}, fs.lineLocked(f.run.Member)
	}
	f.plan, f.fork, f.undo = fs.planLocked(peer, fs.active.Facts().Tenure(), fs.log.last, fs.log.applied.low)
	f.bounded = fs.boundedLocked(f, peer)
	if f.remote != nil {
		fs.far.note(f.run.Member, ack{accepted: f.fork, durable: f.fork})
	}
	if via := fs.neighbourLocked(f, peer); via != "" {
		why := "it is catching up from " + via + ", so that the data crosses the WAN link only once"
		fs.refused[f.run.Member] = resting{why: why}
		fs.mu.Unlock()
		w.refuse(refusal{Why: why, Later: true, Via: via})
		return nil
	}
	if f.plan == insync.PlanResync && fs.cfg.Resync == nil {
		fs.mu.Unlock()
		w.refuse(refusal{Why: "the replica needs a resync, but resync is not configured"})
		return errors.New("the replica needs a resync, but resync is not configured")
	}
	now := fs.cfg.Now()
	fs.all = append(fs.all, f)
	fs.whole.performLocked(fs.active.Connected(now, f.run, f.session))
	fs.whole.performLocked(fs.active.Compared(now, f.run.Member, f.session, f.plan))
	f.spare.Store(!fs.active.Needed(f.run.Member))
	level := fs.levelLocked(f.run.Member)
	fs.mu.Unlock()
	fs.cfg.Log.Log(ctx, level, "replica connected", "member", f.run.Member, "its_last", peer.Last, "fork", f.fork, "plan", f.plan, "undo", f.undo, "bounded", f.bounded)

	var wg sync.WaitGroup
	wg.Go(func() { fs.beats(ctx, w, nil) })
	wg.Go(func() {
		if err := fs.feed(ctx, f, &wg); err != nil {
			fs.mu.Lock()
			if f.why == "" {
				f.why = err.Error()
			}
			fs.mu.Unlock()
			w.conn.Close()
		}
	})
	err := fs.hear(f)
	fs.noteRefusal(f, err)
	cancel()
	w.conn.Close()
	fs.mu.Lock()
	f.ended = true
	if f.mux != nil {
		f.mux.close(io.ErrUnexpectedEOF)
	}
	f.more.Broadcast()
	fs.log.quiet.Broadcast()
	for f.busy || f.reading {
		f.more.Wait()
	}
	fs.all = slices.DeleteFunc(fs.all, func(x *follower) bool { return x == f })
	fs.whole.performLocked(fs.active.Lost(fs.cfg.Now(), f.run.Member, f.session))
	fs.log.wakeWaitersLocked()
	if no := new(refusal); errors.As(err, no) && no.AfterMs > 0 {
		err = errRests
	} else if f.why != "" {
		err = errors.New(f.why)
	}
	fs.mu.Unlock()
	wg.Wait()
	return err
}

// feed sends what the flusher does not: the start, records from the journal, and what a resync needs.
// The resync runs in wg until the session ends, so feed must not wait for it: its error is what ends the session.
func (fs *followers) feed(ctx context.Context, f *follower, wg *sync.WaitGroup) error {
	fs.mu.Lock()
	for !f.goOn && !f.ended {
		f.more.Wait()
	}
	if f.ended {
		fs.mu.Unlock()
		return nil
	}
	st := start{Plan: f.plan, Fork: fs.disk.state.History.Last(f.fork)}
	if f.plan == insync.PlanResync {
		if st = fs.resyncFromLocked(f); f.undo {
			st = resyncAfter(fs.disk.state.History, f.fork)
		}
		st.Common, st.Undo, st.Bounded = f.fork, f.undo, f.bounded
		f.mux = newChannel(f.wire)
	}
	epoch, gen := fs.log.epoch, fs.log.gen
	f.sent, st.Origin, st.ExactFrom = st.Fork.Seq, fs.disk.state.Origin, fs.disk.state.ExactFrom
	st.UncleanAt = fs.disk.state.UncleanAt
	fs.mu.Unlock()
	st.SharedSum = fs.cfg.recordSum(st.shared())
	if err := f.begin(epoch, gen, st); err != nil {
		return err
	}
	if f.plan == insync.PlanResync {
		wg.Go(func() {
			if err := fs.serveResync(ctx, f, st); err != nil {
				if ctx.Err() == nil { // else the end of the session says why
					fs.cfg.Log.Warn("the resync of a replica was interrupted", "member", f.run.Member, "why", err)
				}
				f.conn.Close()
			}
		})
	}
	fs.mu.Lock()
	f.streaming = true
	f.syncWant = max(f.syncWant, fs.active.Outstanding())
	fs.mu.Unlock()
	return fs.feedRecords(f)
}

// resyncFromLocked says where a resync begins: everything up to there is in the trees.
func (fs *followers) resyncFromLocked(f *follower) start {
	at := min(fs.log.applied.low, fs.log.written)
	if f.remote != nil {
		at = min(at, fs.active.MayLeave())
	}
	return resyncAfter(fs.disk.state.History, at)
}

// begin tells the follower how it goes on.
func (f *follower) begin(epoch cluster.Epoch, gen cluster.Generation, st start) error {
	b, err := control(frameStart, epoch, gen, st)
	if err != nil {
		return err
	}
	return f.write(b)
}

// serveResync is the source's part of a resync: walks until the follower misses nothing.
func (fs *followers) serveResync(ctx context.Context, f *follower, first start) error {
	if first.Bounded {
		if err := fs.sendChanges(ctx, f.mux, first); err != nil {
			return err
		}
	}
	for {
		if err := fs.cfg.Resync.Serve(ctx, f.run.Member, f.mux); err != nil {
			return err
		}
		fs.mu.Lock()
		end := fs.log.written // everything that the walk may have seen was journalled before
		fs.mu.Unlock()
		if err := f.frame(head{typ: frameEnd, seq: end}); err != nil {
			return err
		}
		fs.mu.Lock()
		for f.again == 0 && !f.ended {
			f.more.Wait()
		}
		if f.ended {
			fs.mu.Unlock()
			return nil
		}
		f.again--
		st := fs.resyncFromLocked(f)
		st.Again = true
		epoch, gen := fs.log.epoch, fs.log.gen
		f.mux.rewind()
		fs.mu.Unlock()
		if err := f.begin(epoch, gen, st); err != nil {
			return err
		}
	}
}

// feedRecords sends from the journal whatever the flusher has not sent.
func (fs *followers) feedRecords(f *follower) error {
	r := feedReader{journal: fs.cfg.Journal}
	defer r.close()
	for {
		fs.mu.Lock()
		for !f.ended && !fs.feederHasWorkLocked(f) {
			f.parked = true
			f.more.Wait()
		}
		f.parked = false
		if f.ended {
			fs.mu.Unlock()
			return nil
		}
		from, epoch, gen := f.sent+1, fs.log.epoch, fs.log.gen
		upto := fs.uptoLocked(f)
		fs.mu.Unlock()

		var cached chunk
		var frame []byte
		if f.remote == nil {
			cached, _ = fs.disk.recent.take(from, upto)
		}
		if cached.buf != nil {
			frame = cached.frame()
			r.close()
		} else if from <= upto {
			var err error
			if frame, err = r.read(from, upto); err != nil {
				return err
			}
		}
		var last uint64
		if frame != nil {
			last = lastOf(frame[frameHead:])
			head{frameData, len(frame) - frameHead, epoch, gen, from}.put(frame)
		}
		fs.mu.Lock()
		if frame != nil {
			f.sent = last
			f.bytesSent += uint64(len(frame) - frameHead)
		}
		if f.syncWant > f.syncSent && f.sent >= f.syncWant {
			f.syncSent = f.sent
			var h [frameHead]byte
			head{frameSync, 0, epoch, gen, f.sent}.put(h[:])
			frame = append(frame, h[:]...)
		}
		if r, ok := fs.reachLocked(f); ok {
			frame = r.append(frame, epoch, gen)
		}
		fs.mu.Unlock()
		if len(frame) == 0 { // there was a Sync to send, and a later one was asked for meanwhile
			continue
		}
		if err := f.write(frame); err != nil {
			return err
		}
		fs.disk.recent.release(cached)
	}
}

// feedReader reads frames for a follower from the journal.
type feedReader struct {
	journal *journal.Journal
	r       *journal.Reader
	at      uint64 // the next record of r
	buf     []byte
}

func (r *feedReader) close() {
	if r.r != nil {
		r.r.Close()
		r.r = nil
	}
}

// read returns room for a frame's head, followed by records that begin with from and end at or before upto. They are valid until the next call.
func (r *feedReader) read(from, upto uint64) (frame []byte, err error) {
	if r.r == nil || r.at != from {
		r.close()
		if r.r, err = r.journal.Read(from); err != nil {
			return nil, fmt.Errorf("the journal no longer contains operation %d: %w", from, err)
		}
	}
	if r.buf == nil {
		r.buf = make([]byte, frameHead, frameHead+feedChunk)
	}
	got, err := r.r.Next(r.buf[frameHead:frameHead])
	if err != nil {
		return nil, err
	}
	r.at = lastOf(got) + 1
	if got = got[:lengthTo(got, upto)]; len(got) == 0 { // the flusher sends what is beyond
		return nil, errFrame
	}
	if &got[0] != &r.buf[:frameHead+1][frameHead] { // a large record; the next one is read in place
		r.buf = append(make([]byte, frameHead, frameHead+replication.MaxRecord), got...)
	}
	return r.buf[:frameHead+len(got)], nil
}

// feederHasWorkLocked says whether the feeder has records to send that the follower has room for,
// or a Sync: the flusher was not there when it was asked for.
func (fs *followers) feederHasWorkLocked(f *follower) bool {
	if f.busy || fs.log.turning {
		return false
	}
	return f.sent < fs.uptoLocked(f) && f.bytesSent-f.acked.consumed < fs.windowLocked(f) || f.syncWant > f.syncSent && f.sent >= f.syncWant || f.sayReachLocked()
}

// serveCompare begins the source's part of a verification: a follower asks to compare its copy.
func (fs *followers) serveCompare(f *follower, h head) error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	switch {
	case fs.cfg.Compare == nil || int(h.gen) > len(fs.cfg.Volumes) || h.gen == 0:
		return fmt.Errorf("%w: cannot verify the requested volume %d", errFrame, h.gen)
	case f.comparing:
		return fmt.Errorf("%w: a verification is already running", errFrame)
	case f.ended:
		return errDeposed // nobody would close the channel any more
	}
	f.comparing = true
	mux := newChannel(f.wire)
	f.mux = mux
	fs.wg.Go(func() {
		if err := fs.cfg.Compare(fs.ctx, mux, uint8(h.gen), int64(h.seq)); err != nil {
			fs.cfg.Log.Info("the verification of a replica was interrupted", "member", f.run.Member, "why", err)
		}
		fs.mu.Lock()
		f.comparing = false
		fs.mu.Unlock()
		f.frame(head{typ: frameEnd}) // an error shows at the reader of the connection
	})
	return nil
}

// lengthTo is how many bytes the records up to a sequence take.
func lengthTo(b []byte, upto uint64) (n int) {
	for n < len(b) {
		h, err := replication.ParseHead(b[n:])
		if err != nil || h.Pos.Seq > upto || h.Len > len(b)-n {
			break
		}
		n += h.Len
	}
	return n
}

// lastOf is the sequence of the last of these records; 0 if they are none.
func lastOf(b []byte) (seq uint64) {
	for len(b) > 0 {
		h, err := replication.ParseHead(b)
		if err != nil || h.Len > len(b) {
			return 0
		}
		seq, b = h.Pos.Seq, b[h.Len:]
	}
	return seq
}
