package stream

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/insync"
	"github.com/hanode/hanode/replication/intent"
	"github.com/hanode/hanode/replication/journal"
)

// waitForFacts is how long a source may know more of the log than this copy.
const waitForFacts = 5 * time.Second

// source is the standby's side of a connection.
type source struct {
	*wire
	run   insync.Run
	relay cluster.MemberNo // the neighbour that stands in for run; 0: none does
	full  bool             // a resync may trust nothing of this copy
	echo  cluster.Instant  // the source's time in its last reach; with copyRun.mu held
	max   int              // the newest version of the stream that it speaks
	mode  insync.Mode      // the strictest of its volumes: this copy's may be the ones of the next grant already

	basis insync.Basis // of this replica's hello, on which the source's plan is based

	heard atomic.Int64 // when its latest frame arrived

	// With copyRun.mu held.
	begun   bool
	ended   bool
	over    bool            // a newer connection took its place
	since   cluster.Instant // when it began
	keepsUp bool            // its applier has come near the end once
	have    ack             // what this copy has of this source's; what is applied is not kept here
	said    ack             // ... and what of it was acknowledged last
	sourceSyncs
	sourceWalks

	turn     chan struct{} // full while somebody reads: a channel, as he may wait for long
	buf      []byte        // room for a frame's head, and the records of the latest data frame
	deferred int64         // work that was accepted without waking the applier
	gone     error         // what the reading has ended with

	parting sync.Once     // the source is told why this copy cannot go on
	hungUp  chan struct{} // closed when nothing is read any more
}

// sourceSyncs are the Syncs that the source has asked for.
type sourceSyncs struct {
	syncTo  uint64
	syncing bool
	slow    bool // the last one took so long that somebody else should read meanwhile
	large   bool // a large frame was accepted since the last Sync
}

// sourceWalks are a resync or a comparison of this copy.
type sourceWalks struct {
	mux       *channel
	resyncing bool
	verifying bool
	again     chan start
	undo      *undoing // nil: the resync walks

	start     start           // how the session began
	changes   *intent.Changes // this replica's, for a bounded resync; nil: it compares all content
	missed    *missedChanges  // the source's, once they have arrived
	firstCopy bool            // this replica had no data

	ownOrigin string             // of this replica's data before the session
	interrupt context.CancelFunc // ends the taking of a snapshot; may be nil
}

// errRefused ends a session, which may be tried again soon if later is set.
type errRefused struct {
	why   string
	later bool
}

func (e errRefused) Error() string { return e.why }

// followSource is a session of the standby.
func (s *standbyCopy) followSource(ctx context.Context, w *wire, mine, peer *hello, relay cluster.MemberNo) error {
	src := &source{wire: w, basis: mine.basis, run: peer.Run, relay: relay, max: peer.Max, mode: peer.Mode, sourceWalks: sourceWalks{again: make(chan start, 1)}, turn: make(chan struct{}, 1), buf: make([]byte, 64<<10), hungUp: make(chan struct{})}
	switch err := s.admit(src, mine, peer).(type) {
	case nil:
	case errResting:
		return s.refuseFor(ctx, w, err.rest, err.why)
	case refusal:
		w.refuse(err)
		return err
	default:
		return err
	}

	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		s.beats(ctx, w, func() { // the applier may hang
			s.ackRest(src, false)
			s.tellClock(src)
		})
	})
	wg.Go(func() { s.follow(ctx, src, &wg) })
	err := s.follow(ctx, src, &wg)
	var no errRefused
	if errors.As(err, &no) {
		s.mu.Lock()
		epoch := s.standby.Epoch()
		s.mu.Unlock()
		w.refuse(refusal{Epoch: epoch, Why: no.why, Later: no.later})
	} else if why := s.cannotFollow(err); why != "" {
		src.leave(why)
	}
	cancel()
	w.conn.Close()
	close(src.hungUp)
	s.mu.Lock()
	src.ended = true
	s.news.Broadcast() // a resync waits for what will not come any more
	if src.mux != nil {
		src.mux.close(io.ErrUnexpectedEOF)
	}
	close(src.again)
	s.mu.Unlock()
	wg.Wait()
	s.mu.Lock()
	s.source = nil
	s.standby.End()
	s.noteDetourLocked(err)
	s.news.Broadcast()
	s.mu.Unlock()
	return err
}

// follow reads the source's frames. Two goroutines do it by turns: the one that reads a Sync carries it out at once, and the other reads on.
func (s *standbyCopy) follow(ctx context.Context, src *source, wg *sync.WaitGroup) error {
	src.turn <- struct{}{}
	defer func() { <-src.turn }()
	for src.gone == nil {
		src.gone = s.readOnePassingTurn(ctx, src, wg)
	}
	return src.gone
}

// readOnePassingTurn reads a frame. The caller holds the turn to read, which others may have meanwhile.
func (s *standbyCopy) readOnePassingTurn(ctx context.Context, src *source, wg *sync.WaitGroup) error {
	h, err := src.next()
	if err != nil {
		return err
	}
	src.heard.Store(int64(s.lately()))
	if h.typ != frameData && h.typ != frameSync && !src.together() {
		s.ackRest(src, false) // acceptRecords leaves its acknowledgment to the next frame if that has already arrived
	}
	switch h.typ {
	case frameData:
		n := src.plainLen(h)
		src.buf = slices.Grow(src.buf[:frameHead], n)[:frameHead+n]
		b, err := src.payload(h, src.buf[frameHead:])
		if err != nil {
			return err
		}
		return s.acceptFrame(src, h, b)
	case frameSync:
		return s.syncPassingTurn(src, h.seq)
	case frameBeat:
		s.mu.Lock()
		defer s.mu.Unlock()
		if src.begun && !src.over {
			s.far.all = h.seq
		}
		return nil
	case frameStart:
		var st start
		if err := src.control(h, &st); err != nil {
			return err
		}
		return s.begin(ctx, src, h, st, wg)
	case frameReach:
		return s.reached(src, h)
	case frameChunk, frameCredit, frameEnd:
		return src.mux.receive(src.wire, h)
	case frameRefuse:
		return s.refusedBy(src.wire, h)
	}
	return fmt.Errorf("%w: unexpected type %d from the source", errFrame, h.typ)
}

// judge asks the core, with mu held, until it says something else than Later, or time is up.
func (s *standbyCopy) judge(ask func() (insync.Verdict, string)) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var until cluster.Instant
	for {
		if s.failed != nil || s.promoted {
			return errDeposed
		}
		v, why := ask()
		switch {
		case v == insync.Accept:
			return nil
		case v == insync.Later && until == 0:
			until = s.cfg.Now().Add(waitForFacts)
			defer time.AfterFunc(waitForFacts, func() { s.mu.Lock(); s.news.Broadcast(); s.mu.Unlock() }).Stop()
		case v == insync.Later && s.cfg.Now() < until:
			s.news.Wait()
		default:
			return errRefused{why, v != insync.Refuse}
		}
	}
}

// begin takes the source's word on how this copy goes on.
func (s *standbyCopy) begin(ctx context.Context, src *source, h head, st start, wg *sync.WaitGroup) error {
	if st.Again {
		if !src.resyncing {
			return fmt.Errorf("%w: a repeat scan was requested, but no resync is running", errFrame)
		}
		select {
		case src.again <- st:
			return nil
		default:
			return fmt.Errorf("%w: a resync scan is already running", errFrame)
		}
	}
	if src.begun {
		return fmt.Errorf("%w: the session has already started", errFrame)
	}
	err := s.judge(func() (insync.Verdict, string) {
		if src.over {
			return insync.Gap, "this connection was abandoned"
		}
		return s.standby.Begin(src.run, h.epoch)
	})
	s.mu.Lock()
	last, inconsistent := s.cfg.Journal.Last(), s.disk.state.Inconsistent || s.tries.GivenUp()
	began, valid := s.cfg.Now(), src.basis.Allows(st.Plan, s.basisLocked())
	src.ownOrigin, src.firstCopy = s.disk.state.Origin, len(s.disk.state.History) == 0
	src.start = st
	src.full = src.full || s.uncleanAfterLocked(st.shared(), st.UncleanAt)
	s.mu.Unlock()
	if err != nil {
		return err
	}
	if st.Plan != insync.PlanResync && inconsistent || st.Plan == insync.PlanTail && st.Fork.Seq != last.Seq || st.Plan == insync.PlanRewind && st.Fork.Seq > last.Seq {
		return fmt.Errorf("%w: plan %v at operation %d does not fit a replica whose last operation is %d", errFrame, st.Plan, st.Fork.Seq, last.Seq)
	}
	if !valid {
		return errOutdatedPlan
	}
	if err := s.checkSharedRecord(h.epoch, &st); err != nil {
		return err
	}
	s.mu.Lock()
	s.sessions++
	s.mu.Unlock()
	if err := s.disk.store(func(x *journal.State) {
		x.Epoch, x.Clean, x.Origin = max(x.Epoch, h.epoch), false, st.Origin
		if !st.Bounded && !insync.SameAtFork(st.shared(), x.ExactFrom, st.ExactFrom) {
			x.ExactFrom = 0 // until the content has been compared
		}
	}); err != nil {
		return err
	}
	switch st.Plan {
	case insync.PlanTail:
	case insync.PlanRewind:
		err = s.rewind(st.Fork.Seq)
	case insync.PlanResync:
		if st.Undo {
			err = s.beginUndo(ctx, src, h.epoch, st, last.Seq)
		} else {
			err = s.beginResync(ctx, src, st, last.Seq)
		}
	default:
		err = fmt.Errorf("%w: unknown plan %d", errFrame, st.Plan)
	}
	if err != nil {
		s.noteNotCompared(began, err)
		return err
	}
	s.mu.Lock()
	at := s.cfg.Journal.Last().Seq
	s.standby.Stored(h.epoch)
	s.standby.Based(at)
	if src.relay == 0 {
		s.detour = detour{}
	}
	src.begun, src.have.epoch, src.have.gen, src.have.accepted, src.have.durable = true, h.epoch, h.gen, at, min(at, s.cfg.Journal.Durable())
	src.have.whole, src.since = st.Plan != insync.PlanResync, s.lately()
	if src.have.whole {
		s.tries.Begun()
		s.preserving = preservation{}
	} else {
		src.resyncing = true
		src.mux = newChannel(src.wire)
		wg.Go(func() {
			if err := s.resync(ctx, src); err != nil {
				s.noteNotCompared(began, err)
				src.conn.Close()
			}
		})
	}
	s.toApply.Broadcast()
	s.mu.Unlock()
	defer s.tellClock(src)
	return s.ack(src)
}

// acceptFrame accepts a frame of records, as much at a time as the applier can keep up with.
func (s *standbyCopy) acceptFrame(src *source, h head, b []byte) error {
	for {
		n := s.awaitRoom(src, b)
		if err := s.acceptRecords(src, h, b[:n]); err != nil || n == len(b) {
			return err
		}
		b, h.seq = b[n:], src.have.accepted+1
	}
}

func (s *standbyCopy) acceptRecords(src *source, h head, b []byte) error {
	last, turned, err := records(b, h.seq, len(s.cfg.Volumes), s.cfg.Journal.Last())
	if err != nil {
		return err
	}
	if last.Epoch > h.epoch {
		return fmt.Errorf("%w: found a record of epoch %d in a frame of epoch %d", errFrame, last.Epoch, h.epoch)
	}
	var store bool
	err = s.judge(func() (v insync.Verdict, why string) {
		if !src.begun {
			return insync.Gap, "received records before the session started"
		}
		v, store, why = s.standby.Frame(h.epoch, h.gen, h.seq, last.Seq)
		return v, why
	})
	if err != nil {
		return err
	}
	if store || turned {
		if err := s.disk.store(func(x *journal.State) {
			x.Epoch, x.Gen = max(x.Epoch, h.epoch), h.gen
			x.History = x.History.Cut(h.seq - 1).AddRecords(b) // a failed append may have left a turn without records
		}); err != nil {
			return err
		}
	}
	if s.cfg.Journal.IsLarge(len(b)) {
		s.disk.awaitSlab(true)
	}
	if err := s.disk.appendRecords(b); err != nil {
		if !s.noteNoRoom(err) {
			s.whole.fail(fmt.Errorf("cannot write to the journal: %w", err))
		}
		return err
	}
	if len(b) == len(src.buf)-frameHead && &b[0] == &src.buf[frameHead] {
		src.buf = s.disk.recent.add(src.buf, h.seq, last.Seq)
	} else {
		s.disk.recent.addCopy(b, h.seq, last.Seq)
	}
	s.mu.Lock()
	s.standby.Stored(h.epoch)
	s.standby.Took(last.Seq)
	src.have.epoch, src.have.gen, src.have.accepted = h.epoch, h.gen, last.Seq
	src.have.consumed += uint64(len(b))
	s.recorded += uint64(len(b))
	src.large = src.large || s.cfg.Journal.IsLarge(len(b))
	later := src.together() && s.trees.settled && !s.trees.paused && src.have.whole && src.have.consumed-src.said.consumed < ackBytes
	s.mu.Unlock()
	if src.r.Buffered() < frameHead && !later { // else more is here: one acknowledgement for all
		err = s.ack(src)
	}
	if src.wakesApplier(work(last.Seq-h.seq+1, len(b))) {
		s.toApply.Signal() // the applier comes after the answer
	}
	return err
}

// deferredWork is how much committed work may wait for the next tick. It is too little to hold back the source or delay a promotion noticeably.
const deferredWork = leastWork / 2

// wakesApplier reports whether to wake the applier for more work. For a small commit, waking it costs more than applying, and competes with the sync.
func (src *source) wakesApplier(more int64) bool {
	if src.deferred += more; src.deferred < deferredWork && src.nextIs(frameSync) {
		return false
	}
	src.deferred = 0
	return true
}

// ackBytes is how much may be accepted without a word where nobody waits for it: the applier says it when it has come that far, or the answer to the next Sync does.
const ackBytes = 32 << 10

// ackRest acknowledges what was accepted without a word. carriedOut: only if the trees hold it.
func (s *standbyCopy) ackRest(src *source, carriedOut bool) {
	s.mu.Lock()
	owed := src != nil && src.begun && src.said.accepted < src.have.accepted && (!carriedOut || s.trees.applied >= src.have.accepted)
	s.mu.Unlock()
	if owed {
		s.ack(src) // an error has closed the connection
	}
}

// ack says how far this copy is.
func (s *standbyCopy) ack(src *source) error {
	var b [frameHead + ackSize]byte
	s.mu.Lock()
	a := src.have
	a.applied, a.whole = s.trees.applied, a.whole && s.keepsUpLocked(src)
	src.said = a
	s.mu.Unlock()
	return src.write(a.put(&b))
}

// quickSync is how long a sync may take for the next one to hold up the reading: to wake somebody for it takes a good part of that.
const quickSync = 200 * time.Microsecond

// syncPassingTurn makes the journal durable up to where the source asks for it, unless somebody is at it, who then goes on. The turn to read is held, and let go
// meanwhile if the disk is not quick.
func (s *standbyCopy) syncPassingTurn(src *source, seq uint64) error {
	s.mu.Lock()
	src.syncTo = max(src.syncTo, min(seq, src.have.accepted))
	// A write in mode sync waits only for its acceptance. So does the source before it syncs large writes.
	late := (!src.together() || src.large) && src.said.accepted < src.have.accepted
	src.large = false
	if src.syncing || src.syncTo <= src.have.durable {
		s.mu.Unlock()
		if late {
			return s.ack(src)
		}
		return nil
	}
	src.syncing = true
	slow := src.slow
	s.mu.Unlock()
	if slow {
		<-src.turn
		defer func() { src.turn <- struct{}{} }()
	}
	if late {
		if err := s.ack(src); err != nil {
			return err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for src.syncTo > src.have.durable {
		upto := src.have.accepted
		s.mu.Unlock()
		began := time.Now()
		s.applyBeforeSync(upto)
		err := s.disk.syncJournal()
		if err != nil {
			s.mu.Lock()
			return err
		}
		s.mu.Lock()
		src.have.durable, src.slow = max(src.have.durable, upto), time.Since(began) > quickSync
		s.mu.Unlock()
		err = s.ack(src)
		s.mu.Lock()
		if err != nil {
			return err
		}
	}
	src.syncing = false
	return nil
}
