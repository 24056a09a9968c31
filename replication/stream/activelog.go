package stream

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/insync"
	"github.com/hanode/hanode/replication/journal"
)

// activeLog is what the active submits: operations get their positions here, wait to be flushed,
// and are acknowledged.
//
// Every operation up to last has its record in the journal, up to written, or in buf, without a
// gap. One goroutine at a time flushes: it sets flushing, and whoever finds it set leaves its
// record to that one. While turning is set nothing is flushed, as the copy does not say durably yet
// that it leads in that epoch and generation. A waiter goes on when the core says so, or with the
// error of the run.
type activeLog struct {
	*copyRun
	followers *followers
	handOver  chan struct{} // to runFlusher

	// With mu held.
	epoch    cluster.Epoch // of the next record
	gen      cluster.Generation
	last     uint64 // submitted
	written  uint64 // in the journal
	recorded uint64 // bytes of records since the start
	buf      []byte // room for a frame's head, and the records that wait to be flushed
	spare    []byte // the buffer that is not in use; nil while it is written
	flushing bool
	turning  bool   // epoch and generation are being made durable
	held     bool   // no new operation is taken
	applied  window // what is applied of what was submitted
	watched  int    // calls of awaitApplied
	waiters  []*waiter
	syncs    syncPredictor
	backlog  backlog
	syncing  bool      // a sync of the own journal is queued for waiters without a standby
	space    sync.Cond // something may be submitted again
	quiet    sync.Cond // something was done, or the state has changed
}

// roundsOfFlush is after how many rounds a writer is let go from flushing for others.
const roundsOfFlush = 16

func newActiveLog(run *copyRun, last uint64) *activeLog {
	room := run.cfg.Buffer + frameHead
	l := &activeLog{copyRun: run, handOver: make(chan struct{}, 1), last: last, written: last, buf: make([]byte, frameHead, room), spare: make([]byte, frameHead, room)}
	l.backlog.step = run.cfg.Backlog / backlogSteps
	l.space.L, l.quiet.L = &run.mu, &run.mu
	return l
}

// beginLocked begins a tenure after the operation last.
func (l *activeLog) beginLocked(epoch cluster.Epoch, gen cluster.Generation, last uint64) {
	l.last, l.written = last, last
	l.applied.reset(last)
	l.epoch, l.gen = epoch, gen
}

// positionLocked is that of the last operation. mu is held.
func (l *activeLog) positionLocked() cluster.Position {
	return cluster.Position{Epoch: l.epoch, Gen: l.gen, Seq: l.last}
}

func (l *activeLog) wakeLocked() {
	l.wakeWaitersLocked()
	l.space.Broadcast()
	l.quiet.Broadcast()
}

// appendLocked encodes op as the next record into the buffer.
func (l *activeLog) appendLocked(op *replication.Op) (uint64, error) {
	b, err := replication.AppendRecord(l.buf, cluster.Position{Epoch: l.epoch, Gen: l.gen, Seq: l.last + 1}, op)
	if err != nil {
		return 0, err
	}
	l.buf = b
	l.last++
	l.active.Submitted(l.last)
	l.applied.add(l.last)
	return l.last, nil
}

// submit gives an operation its position. A paced one counts toward the backlog.
func (l *activeLog) submit(op *replication.Op, paced bool) (uint64, error) {
	l.mu.Lock()
	n := replication.EncodedLen(op)
	for l.failed == nil && (l.held || len(l.buf) > frameHead && len(l.buf)+n > l.cfg.Buffer) {
		l.space.Wait()
	}
	switch {
	case l.failed != nil:
		defer l.mu.Unlock()
		return 0, l.failed
	case !l.active.Leads():
		l.mu.Unlock()
		return 0, errStandby
	}
	seq, err := l.appendLocked(op)
	if err != nil {
		l.mu.Unlock()
		return 0, fmt.Errorf("%v: %w", op.Kind, err)
	}
	l.recorded += uint64(n)
	if paced {
		l.backlog.add(seq, n)
	}
	if l.syncs.submitted(op, seq) {
		l.followers.requestSyncLocked(seq)
	}
	l.flushThenUnlock()
	return seq, nil
}

// flushThenUnlock writes what waits, until nothing does or others have had their share of this
// goroutine's time. If somebody else flushes, it is left to that one.
func (l *activeLog) flushThenUnlock() {
	if l.flushing || l.turning {
		l.mu.Unlock()
		return
	}
	l.flushing = true
	l.flushRoundsThenUnlock(roundsOfFlush)
}

// flushRoundsThenUnlock is for whoever has set flushing.
func (l *activeLog) flushRoundsThenUnlock(rounds int) {
	for ; ; rounds-- {
		if l.failed != nil || l.turning || len(l.buf) == frameHead && !l.followers.dueLocked() {
			l.flushing = false
			l.mu.Unlock()
			return
		}
		if rounds == 0 {
			l.mu.Unlock()
			l.handOver <- struct{}{} // flushing stays set: it is the flusher's now
			return
		}
		l.flushOnceUnlocking()
	}
}

// flushOnceUnlocking takes everything that waits. Meanwhile others submit.
func (l *activeLog) flushOnceUnlocking() {
	b, first, last := l.buf, l.written+1, l.last
	n := len(b) - frameHead
	l.buf, l.spare = l.spare[:frameHead], nil
	l.space.Broadcast()
	if !l.followers.together {
		l.followers.sendUnlocking(b, last) // before the own journal: the standby works meanwhile
	}
	if n > 0 {
		l.mu.Unlock()
		err := l.disk.appendRecords(b[frameHead : frameHead+n])
		if err != nil {
			l.whole.fail(err)
		}
		l.mu.Lock()
		if err == nil {
			l.written = last
			l.active.Written(last)
			l.followers.wakeFeedersLocked()
			l.wakeWaitersLocked()
		}
	}
	if l.followers.together && l.failed == nil {
		l.followers.sendTogetherUnlocking(b[:frameHead+n], last)
	}
	if n > 0 && l.failed == nil && l.followers.feedingLocked() {
		b = l.disk.recent.add(b, first, last)
	}
	if cap(b) <= 2*(l.cfg.Buffer+frameHead) {
		l.spare = b
	} else {
		l.spare = make([]byte, frameHead, l.cfg.Buffer+frameHead) // a single large record had grown it
	}
}

// flushLater has waiting syncs, and what waits behind a turn, flushed.
func (l *activeLog) flushLater() {
	l.chores.Add(func() {
		l.mu.Lock()
		l.flushThenUnlock()
	})
}

// runFlusher goes on for writers that have flushed long enough for others.
func (l *activeLog) runFlusher(ctx context.Context) {
	for {
		select {
		case <-l.handOver:
			l.mu.Lock()
			l.flushRoundsThenUnlock(1 << 30)
		case <-ctx.Done():
			return
		}
	}
}

// turnLocked lets the next record carry another epoch and generation, once they are durable.
func (l *activeLog) turnLocked(epoch cluster.Epoch, gen cluster.Generation) {
	if l.failed != nil || !l.active.Leads() {
		return
	}
	l.turning = true
	l.epoch, l.gen = epoch, gen
	turn := l.cfg.newTurn(cluster.Position{Epoch: epoch, Gen: gen, Seq: l.last + 1})
	l.markLocked(turn)
	l.chores.Add(func() {
		if l.disk.store(func(st *journal.State) {
			st.Epoch, st.Gen = epoch, gen
			st.History = st.History.Append(turn)
		}) != nil {
			return
		}
		l.mu.Lock()
		if l.epoch == epoch && l.gen == gen {
			l.turning = false
			l.followers.wakeLocked()
		}
		l.wakeWaitersLocked()
		l.mu.Unlock()
		l.flushLater()
	})
}

// markLocked appends the record that begins an epoch or generation.
func (l *activeLog) markLocked(turn replication.Turn) {
	seq, err := l.appendLocked(turn.Mark())
	if err == nil {
		l.applied.done(seq)
	}
}

// done is told what became of an operation that was let go.
func (l *activeLog) done(seq uint64, err error) {
	l.mu.Lock()
	if err != nil && l.failed == nil {
		l.mu.Unlock()
		l.whole.fail(fmt.Errorf("operation %d was replicated but could not be applied to this node's disk: %w", seq, err))
		return
	}
	if err == nil {
		l.applied.done(seq)
	}
	if l.held || l.watched > 0 {
		l.quiet.Broadcast()
	}
	l.mu.Unlock()
}

// drain takes nothing new, and returns when everything else is applied and accepted by everybody that is needed.
func (l *activeLog) drain(ctx context.Context) (cluster.Position, error) {
	defer l.wakeAtEnd(ctx, &l.quiet)()
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.active.Leads() {
		return l.cfg.Journal.Last(), l.failed
	}
	l.held = true
	for l.failed == nil && ctx.Err() == nil && (l.applied.low < l.last || l.active.MayAck(insync.Sync) < l.last) {
		l.quiet.Wait()
	}
	return l.positionLocked(), errors.Join(l.failed, ctx.Err())
}

func (l *activeLog) undrain() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.held = false
	l.space.Broadcast()
}

// awaitApplied returns when everything that was submitted before the call is in the trees, or will not be.
func (l *activeLog) awaitApplied(ctx context.Context) {
	defer l.wakeAtEnd(ctx, &l.quiet)()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.watched++
	defer func() { l.watched-- }()
	for last := l.last; l.applied.low < last && l.active.Leads() && l.failed == nil && ctx.Err() == nil; {
		l.quiet.Wait()
	}
}

// window keeps up to where every operation is applied, in whatever order they are.
type window struct {
	low  uint64 // everything up to here is
	bits []bool // a ring: low+1+i at (at+i)%len
	at   int
	n    int
}

func (w *window) reset(last uint64) { *w = window{low: last} }

func (w *window) add(uint64) {
	if w.n == len(w.bits) {
		bigger := make([]bool, max(64, 2*len(w.bits)))
		for i := range w.n {
			bigger[i] = w.bits[(w.at+i)%len(w.bits)]
		}
		w.bits, w.at = bigger, 0
	}
	w.bits[(w.at+w.n)%len(w.bits)] = false
	w.n++
}

func (w *window) done(seq uint64) {
	i := int(seq - w.low - 1)
	if seq <= w.low || i >= w.n {
		return
	}
	w.bits[(w.at+i)%len(w.bits)] = true
	for w.n > 0 && w.bits[w.at] {
		w.at = (w.at + 1) % len(w.bits)
		w.n--
		w.low++
	}
}
