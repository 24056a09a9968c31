package stream

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/journal"
)

// A repair (a resync or an undo) changes the trees in place. So that the replica stays promotable,
// it first applies its whole journal and takes a snapshot. One write of the state then marks it
// inconsistent and records the snapshot's position (State.Preserved). The snapshot lasts through
// any number of attempts, until one write of the state ends both marks: either the repair is
// complete, or a promotion has rolled back. A snapshot that the state does not record is garbage.

// Snapshots preserves the trees of all volumes. Package tree describes the methods.
type Snapshots interface {
	Take(ctx context.Context) error
	Prepare(ops []replication.Op) error
	Rollback(ctx context.Context, progress func()) error
	Drop() error
}

const (
	// permitLasts is how long AllowUnpreserved counts: the other replica may become unusable.
	permitLasts = 3 * askAgain
	// preservedChunk is how many bytes of the redo share one sync of the snapshot.
	preservedChunk = 2 << 20
)

// preservation is what a replica remembers about the space for its snapshot, with mu held.
type preservation struct {
	noSpace     bool            // a repair has run out of space while there was a state to preserve
	permitUntil cluster.Instant // until then a repair that is out of space may give that state up
}

// AllowUnpreserved lets a repair that waits for space give up the last consistent state. The caller
// has established that this site has another usable replica.
func (s *Stream) AllowUnpreserved() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.copy.preserving.noSpace {
		s.copy.preserving.permitUntil = s.cfg.Now().Add(permitLasts)
		s.copy.tries.Resume()
	}
}

// mayGiveUpLocked reports whether a repair without space may give up the last consistent state. A
// local standby always may, because its source is a usable replica at the same site.
func (s *standbyCopy) mayGiveUpLocked() bool {
	return !s.guestLocked() || s.cfg.Now() < s.preserving.permitUntil
}

// noteRepairErrorLocked notes whether a repair has failed for lack of space next to a snapshot.
func (s *standbyCopy) noteRepairErrorLocked(err error) {
	if journal.NoRoom(err) && s.disk.state.Preserved != nil {
		s.preserving.noSpace = true
	}
}

// takeSnapshot prepares a repair. It returns the state to record as preserved, or nil if there is
// none. The applier must not have been paused by the caller.
func (s *standbyCopy) takeSnapshot(ctx context.Context, src *source, st start) (*journal.Preserved, error) {
	s.mu.Lock()
	state, last := s.disk.state, s.cfg.Journal.Last()
	giveUp := s.preserving.noSpace && s.mayGiveUpLocked()
	s.mu.Unlock()
	switch {
	case state.Preserved != nil && giveUp:
		return nil, s.giveUpSnapshot()
	case state.Preserved != nil:
		return sharedWith(*state.Preserved, st), nil
	case s.cfg.Snapshots == nil || state.Inconsistent || last.Seq == 0 || len(state.History) == 0:
		return nil, nil // for example a first copy
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s.mu.Lock()
	if src.interrupt = cancel; s.promoted {
		cancel()
	}
	s.mu.Unlock()
	err := s.awaitApplied(ctx, last.Seq, func() bool { return s.trees.settled }, func() bool { return !s.trees.paused })
	applied := err == nil
	if applied {
		s.pauseApplier()
		if err = s.cfg.Snapshots.Take(ctx); err == nil {
			return sharedWith(journal.Preserved{Pos: last, Shared: last.Seq, History: state.History.Cut(last.Seq), Origin: src.ownOrigin,
				Filled: s.cfg.filledVolumes()}, st), nil
		}
		s.resumeApplier()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case ctx.Err() != nil || s.failed != nil:
		return nil, err
	case journal.NoRoom(err) && !s.mayGiveUpLocked():
		s.preserving.noSpace = true
		return nil, err
	case applied && !s.mayGiveUpLocked() && !errors.Is(err, ErrNotPreservable):
		return nil, err
	}
	// Either another replica is usable, or this one could not have been promoted anyway.
	s.cfg.Log.Warn("this replica cannot be promoted until its resync is complete", "why", err)
	s.preserving = preservation{}
	return nil, nil
}

// sharedWith lowers Shared to what the source of a repair has too.
func sharedWith(p journal.Preserved, st start) *journal.Preserved {
	p.Shared, _ = replication.Fork(p.History, p.Shared, st.History, st.Fork.Seq)
	if p.Origin != st.Origin {
		p.Shared = 0
	}
	return &p
}

// ErrNotPreservable is an error of Snapshots.Take for trees that cannot be read completely.
var ErrNotPreservable = errors.New("the files of this replica are damaged")

// resumeApplier undoes pauseApplier, unless a repair is in progress.
func (s *standbyCopy) resumeApplier() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.trees.paused = s.disk.state.Inconsistent
	s.toApply.Broadcast()
}

// abandonRepair ends a repair that has changed nothing in this attempt.
func (s *standbyCopy) abandonRepair() {
	s.dropUnrecordedSnapshot()
	s.resumeApplier()
}

// giveUpSnapshot frees the space of the snapshot for the repair.
func (s *standbyCopy) giveUpSnapshot() error {
	s.cfg.Log.Warn("not enough disk space to preserve the last consistent state; continuing because this site has another usable replica, but this one cannot be promoted until its resync is complete")
	s.pauseApplier()
	if err := s.disk.store(func(x *journal.State) { x.Preserved = nil }); err != nil {
		return err
	}
	s.mu.Lock()
	s.preserving = preservation{}
	s.mu.Unlock()
	s.dropUnrecordedSnapshot()
	return nil
}

// dropUnrecordedSnapshot deletes the snapshot unless the state records it. The applier is paused.
func (s *standbyCopy) dropUnrecordedSnapshot() {
	s.mu.Lock()
	recorded := s.disk.state.Preserved != nil
	s.mu.Unlock()
	if recorded || s.cfg.Snapshots == nil {
		return
	}
	if err := s.cfg.Snapshots.Drop(); err != nil {
		s.cfg.Log.Warn("cannot delete an obsolete snapshot; will retry at the next start", "why", err)
	}
}

// prepareChunk has the snapshot save everything that a chunk of the redo will overwrite.
func (s *standbyCopy) prepareChunk(b []byte) error {
	var ops []replication.Op
	for len(b) > 0 {
		var op replication.Op
		h, err := replication.Parse(b, &op)
		if err != nil {
			break // the applier deals with it
		}
		ops, b = append(ops, op), b[h.Len:]
	}
	return s.cfg.Snapshots.Prepare(ops)
}

// rollBackForPromotion waits until the source has gone, and returns to the preserved state if a
// repair is in progress. The promotion has begun, so no new session starts.
func (s *standbyCopy) rollBackForPromotion(ctx context.Context) error {
	defer s.wakeAtEnd(ctx, &s.news)()
	s.mu.Lock()
	for s.failed == nil && ctx.Err() == nil && (s.source != nil || s.rollingBack) {
		s.news.Wait()
	}
	p := s.disk.state.Preserved
	if err := errors.Join(s.failed, ctx.Err()); err != nil || p == nil {
		s.mu.Unlock()
		return err
	}
	s.rollingBack, s.undoing = true, nil
	done := make(chan error, 1)
	s.wg.Go(func() { done <- s.rollBack(p) }) // Run waits for it, so the trees stay open
	s.mu.Unlock()
	err := <-done
	s.mu.Lock()
	s.rollingBack = false
	s.news.Broadcast()
	s.mu.Unlock()
	if err != nil {
		return fmt.Errorf("cannot roll back to the last consistent state before the resync: %w", err)
	}
	return nil
}

func (s *standbyCopy) rollBack(p *journal.Preserved) error {
	began := time.Now()
	s.cfg.Log.Warn("the resync of this replica is incomplete: rolling back to its last consistent state", "position", p.Pos)
	s.pauseApplier()
	if err := s.disk.resetJournal(p.Pos); err != nil { // first, because it frees space
		return err
	}
	at := p.Pos.Seq
	s.mu.Lock()
	s.redoFromLocked(at)
	s.mu.Unlock()
	if err := s.disk.store(func(x *journal.State) { x.History, x.Origin, x.ExactFrom = p.History, p.Origin, 0 }); err != nil {
		return err
	}
	if err := s.cfg.Snapshots.Rollback(s.ctx, func() { s.rollbackSteps.Add(1) }); err != nil {
		return err
	}
	s.mu.Lock()
	s.trees.touched, s.trees.settleAt, s.trees.settled, s.trees.err = at, at, true, nil
	s.standby.Based(at)
	s.tries.Whole()
	s.preserving = preservation{}
	s.mu.Unlock()
	if err := s.disk.store(func(x *journal.State) { x.Inconsistent, x.Why, x.Preserved = false, "", nil }); err != nil {
		return err
	}
	s.dropUnrecordedSnapshot()
	s.cfg.Log.Info("the rollback is complete", "position", p.Pos, "took", time.Since(began))
	return nil
}

// promotableLocked reports whether a promotion would succeed now.
func (s *standbyCopy) promotableLocked() bool {
	if s.disk.state.Inconsistent {
		return s.failed == nil && s.disk.state.Preserved != nil
	}
	return s.failed == nil && s.trees.err == nil
}
