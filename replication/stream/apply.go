package stream

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/tree"
)

const (
	applyChunk = 256 << 10
	// A standby that keeps up carries out what came within this time at once: operations that are acknowledged need not wait for a processor meanwhile. A
	// promotion, which waits for the applier, may take this much longer.
	applyPause = time.Millisecond
)

type missingID struct {
	volume uint8
	id     replication.FileID
}

// runApplier carries out on the standby's trees what its journal holds.
func (s *standbyCopy) runApplier(ctx context.Context) {
	a := applier{s: s}
	defer a.close()
	for {
		from, ok := a.next(ctx)
		if !ok {
			return
		}
		began := time.Now()
		a.syncing = 0
		last, err := a.apply(from)
		s.mu.Lock()
		s.trees.busy = false
		if err == nil && last >= from {
			s.trees.speed.note(work(last-from+1, a.size), time.Since(began)-a.syncing)
		}
		if last >= s.trees.applied && err == nil {
			s.trees.applied = last
		}
		settle := err == nil && !s.trees.settled && s.trees.applied >= s.trees.settleAt && !s.disk.state.Inconsistent
		s.trees.settling = settle
		s.mu.Unlock()
		if settle {
			err = a.settle()
		}
		if err != nil {
			a.failed(ctx, err)
		}
		s.mu.Lock()
		if err == nil {
			if s.trees.err = nil; s.trees.applied >= s.trees.settleAt && !s.disk.state.Inconsistent {
				s.tries.CarriedOut()
			}
		}
		s.news.Broadcast()
		src := s.source
		news := src != nil && src.begun && src.have.whole && !src.keepsUp && s.keepsUpLocked(src)
		s.mu.Unlock()
		switch {
		case news:
			s.ack(src) // an error has closed the connection
		case src != nil && src.together():
			s.ackRest(src, a.syncing == 0) // more records can arrive during every sync
		}
	}
}

// applyDeferredLocked wakes the applier for records that were accepted without waking it.
func (s *standbyCopy) applyDeferredLocked() {
	if !s.active.Leads() && s.trees.applied < s.cfg.Journal.Last().Seq {
		s.toApply.Signal()
	}
}

type applier struct {
	s    *standbyCopy
	r    *journal.Reader
	at   uint64 // the next record of r
	buf  []byte
	size int // bytes of the last chunk
	// The last chunk was large: there is no time to rest.
	much bool

	lastSync time.Time
	syncing  time.Duration // spent on syncs in the last chunk; one sync covers any backlog
}

func (a *applier) close() {
	if a.r != nil {
		a.r.Close()
		a.r = nil
	}
}

// next waits until there is something to apply, and takes the trees.
func (a *applier) next(ctx context.Context) (from uint64, ok bool) {
	s := a.s
	s.mu.Lock()
	defer s.mu.Unlock()
	for rested := false; ctx.Err() == nil; {
		switch {
		case s.trees.paused || s.active.Leads() || s.trees.applied >= s.cfg.Journal.Last().Seq && (s.trees.settled || s.trees.applied < s.trees.settleAt || s.disk.state.Inconsistent):
			s.toApply.Wait()
			continue
		case s.trees.settled && !s.promoted && !a.much && !rested:
			s.mu.Unlock()
			s.cfg.Rest(applyPause)
			s.mu.Lock()
			rested = true
			continue
		}
		break
	}
	s.trees.busy, s.trees.busySince = ctx.Err() == nil, s.lately() // whoever waits for the applier does not wait for one that has ended
	return s.trees.applied + 1, s.trees.busy
}

// apply carries out a chunk of the journal from a sequence on.
func (a *applier) apply(from uint64) (last uint64, err error) {
	s := a.s
	if from > s.cfg.Journal.Last().Seq {
		return from - 1, nil
	}
	s.mu.Lock()
	preserved, repairing := s.disk.state.Preserved != nil, s.disk.state.Inconsistent
	durableOnly, touched := s.durableOnlyLocked(), s.trees.touched
	s.mu.Unlock()
	var b []byte
	if c, ok := a.fromMemory(from, preserved); ok {
		defer s.disk.recent.release(c)
		b = c.records()
	} else {
		if err := a.open(from, chunkSize(preserved)); err != nil {
			return 0, err
		}
		b, err = a.r.Next(a.buf)
	}
	if err == nil && preserved {
		err = s.prepareChunk(b)
	}
	if err == nil && durableOnly && !repairing {
		err = a.makeDurable(max(touched, lastOf(b)))
	}
	if err == nil && !repairing { // a repair ends with a checkpoint
		err = s.disk.intendAll(b)
	}
	if errors.Is(err, journal.ErrGone) {
		a.close()
		return from - 1, nil // what is beyond was cut, or the journal begun anew: read again from where the trees are
	}
	if err != nil {
		a.close()
		return 0, err
	}
	end := lastOf(b)
	a.size, a.much = 0, len(b) >= applyChunk/2
	stop := s.lately().Add(chunkFor)
	s.mu.Lock()
	s.trees.touched = max(s.trees.touched, end)
	s.mu.Unlock()
	var op replication.Op
	for len(b) > 0 {
		h, err := replication.ParseVerified(b, &op)
		if errors.Is(err, replication.ErrUnknown) && h.Skip {
			b, a.at, a.size = b[h.Len:], h.Pos.Seq+1, a.size+h.Len
			continue
		}
		if err != nil {
			return 0, fmt.Errorf("operation %d: %w", h.Pos.Seq, err)
		}
		if op.Flags&replication.FlagDurable != 0 {
			if h.Pos.Seq > from { // the barrier checkpoints only what earlier chunks have applied
				a.close()
				return h.Pos.Seq - 1, nil
			}
			err = s.disk.barrier()
		}
		if err == nil && !repairing && s.mustBeDurable(&op) {
			err = a.makeDurable(h.Pos.Seq)
		}
		if err == nil {
			err = s.applyOne(&op, h.Pos.Seq)
		}
		if err != nil {
			a.close() // it is tried again from its chunk's beginning
			return 0, fmt.Errorf("operation %d (%v): %w", h.Pos.Seq, op.Kind, err)
		}
		b, a.at, a.size = b[h.Len:], h.Pos.Seq+1, a.size+h.Len
		if len(b) > 0 && s.lately() >= stop { // it is slow: others want to know how far it is
			a.close()
			return a.at - 1, nil
		}
	}
	return end, nil
}

// fromMemory returns the next records if they need not be read. A replica with a snapshot reads larger chunks, because each one costs it a sync.
func (a *applier) fromMemory(from uint64, preserved bool) (c chunk, ok bool) {
	if !preserved {
		c, ok = a.s.disk.recent.take(from, a.s.cfg.Journal.Last().Seq)
	}
	if ok {
		a.close()
	}
	return c, ok
}

// open prepares to read the journal from a sequence on, in chunks of the given size.
func (a *applier) open(from uint64, size int) (err error) {
	if cap(a.buf) != size {
		a.buf = make([]byte, 0, size)
	}
	if a.r == nil || a.at != from {
		a.close()
		a.r, err = a.s.cfg.Journal.Read(from)
		a.at = from
	}
	return err
}

func chunkSize(preserved bool) int {
	if preserved {
		return preservedChunk
	}
	return applyChunk
}

func (s *standbyCopy) applyOne(op *replication.Op, seq uint64) error {
	if int(op.Volume) > len(s.cfg.Volumes) {
		return fmt.Errorf("volume %d does not belong to the service", op.Volume)
	}
	if op.Kind == replication.Mark {
		return nil
	}
	r, err := s.cfg.Volumes[op.Volume-1].Tree.ApplyRecord(op, seq)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.trees.settled {
		return nil
	}
	s.noteMissingLocked(op, r)
	return nil
}

// noteMissingLocked counts the names of inodes that the redo after a resync has met and that are not here. One that loses its last is gone on the source too.
func (s *standbyCopy) noteMissingLocked(op *replication.Op, r tree.Applied) {
	id := missingID{op.Volume, op.ID}
	switch op.Kind {
	case replication.Unlink, replication.Rmdir:
		if s.trees.missing[id]--; s.trees.missing[id] <= 0 || op.Kind == replication.Rmdir {
			delete(s.trees.missing, id)
		}
		return
	case replication.Forget:
		delete(s.trees.missing, id)
		return
	case replication.Rename:
		if before := (missingID{op.Volume, op.Before}); op.Before != 0 {
			if s.trees.missing[before]--; s.trees.missing[before] <= 0 {
				delete(s.trees.missing, before)
			}
		}
	}
	if !r.Missing {
		return
	}
	lacks := missingID{op.Volume, r.Lacks}
	if op.Kind == replication.Link && lacks == id {
		s.trees.missing[lacks]++
	}
	s.trees.missing[lacks] = max(s.trees.missing[lacks], 1)
}

// settle ends the redo after a start.
func (a *applier) settle() error {
	err := a.s.settleTrees()
	a.s.mu.Lock()
	defer a.s.mu.Unlock()
	if a.s.trees.settling = false; err == nil {
		a.s.trees.settled = true
		clear(a.s.trees.missing)
	}
	return err
}

// failed keeps what could not be applied for a later try, or gives the copy up.
func (a *applier) failed(ctx context.Context, err error) {
	s := a.s
	why := s.worded(err)
	s.mu.Lock()
	comparing := s.disk.state.Inconsistent
	s.undoing = nil
	s.mu.Unlock()
	if errors.Is(err, tree.ErrDiverged) {
		s.disk.store(func(x *journal.State) { x.Inconsistent, x.Why = true, err.Error() })
	}
	s.mu.Lock()
	s.trees.err = fmt.Errorf("cannot apply the journal to this replica: %w", err)
	s.trees.settled, s.trees.settleAt = false, max(s.trees.settleAt, s.trees.touched) // the tree is unsettled, and may hold a part of what is tried again
	s.trees.paused = s.trees.paused || s.disk.state.Inconsistent
	src := s.source
	if s.disk.state.Inconsistent {
		s.trees.err = nil // a resync helps
	}
	if f := s.cfg.Events.Failed; f != nil {
		s.queueEvent(func() { f(errors.New(why)) })
	}
	wait := s.noteNotCarriedOutLocked(err, why, comparing)
	s.news.Broadcast()
	s.mu.Unlock()
	if src != nil {
		src.sayWhy(why, wait)
	}
	select {
	case <-ctx.Done():
	case <-time.After(wait):
	}
}
