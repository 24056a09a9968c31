package stream

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/intent"
	"github.com/hanode/hanode/replication/journal"
)

// pauseApplier keeps the applier from the trees, and returns when it has let them go.
func (s *standbyCopy) pauseApplier() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.trees.paused = true
	for s.trees.busy || s.trees.settling {
		s.news.Wait()
	}
}

// rewind takes back what nobody else has and what was not applied.
func (s *standbyCopy) rewind(fork uint64) error {
	s.pauseApplier()
	s.mu.Lock()
	may := s.trees.touched
	s.mu.Unlock()
	defer s.resumeApplier()
	if may > fork {
		return errRefused{fmt.Sprintf("this replica needs a resync because operations up to %d may have been applied", may), true}
	}
	if err := s.saveTail(fork + 1); err != nil {
		return err
	}
	if err := s.disk.cutJournal(fork); err != nil {
		if !s.noteNoRoom(err) {
			s.whole.fail(err)
		}
		return err
	}
	return s.disk.store(func(x *journal.State) { x.History = x.History.Cut(fork) })
}

// beginResync marks the copy inconsistent, sets aside what nobody else has, and begins the journal anew.
func (s *standbyCopy) beginResync(ctx context.Context, src *source, st start, last uint64) error {
	if s.cfg.Resync == nil {
		return errRefused{"this replica needs a resync, but resync is not configured", true}
	}
	var changes *intent.Changes
	if st.Bounded {
		changes = s.ownChanges(ctx, st.Common, last)
	}
	preserved, err := s.takeSnapshot(ctx, src, st)
	if err != nil {
		return err
	}
	s.pauseApplier()
	s.mu.Lock()
	fresh := len(s.disk.state.History) == 0
	s.undoing = nil
	if from := s.offerBoundedLocked(); from != 0 && from <= st.Common { // the replay may have failed since the hello
		src.changes = changes
	}
	s.mu.Unlock()
	if from := max(st.Common+1, s.cfg.Journal.First()); from <= last && !fresh { // with nothing in common, all that the journal still has
		if st.Common > 0 {
			from = st.Common + 1 // the set says how many of them the journal no longer has
		}
		if err := s.saveTail(from); err != nil {
			s.abandonRepair()
			return err
		}
	}
	return s.restartAt(st, preserved, func() error { return s.disk.resetJournal(st.Fork) })
}

// restartAt marks the copy inconsistent and has the redo begin after st.Fork. shorten makes the
// journal end there. preserved is the result of takeSnapshot. The applier is paused.
func (s *standbyCopy) restartAt(st start, preserved *journal.Preserved, shorten func() error) error {
	s.mu.Lock()
	source := s.judged
	s.mu.Unlock()
	last := s.cfg.Journal.Last()
	if err := s.disk.store(func(x *journal.State) {
		x.NoteSkipped(last, source)
		x.Inconsistent, x.Why, x.Preserved, x.Damaged = true, "a resync has started", preserved, nil
		x.Reached = cluster.Position{}
	}); err != nil {
		return err
	}
	for _, v := range s.cfg.Volumes {
		v.Tree.Unsettle()
	}
	if err := shorten(); err != nil {
		if !journal.NoRoom(err) { // else it is tried again
			s.whole.fail(err)
		}
		return err
	}
	if err := s.disk.store(func(x *journal.State) { x.History = st.History }); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.trees.settled, s.trees.err = false, nil
	s.tries.CarriedOut() // the comparison takes the place of what could not be done
	s.redoFromLocked(st.Fork.Seq)
	return nil
}

// redoFromLocked makes the applier begin again after at; it notes what is missing.
func (s *standbyCopy) redoFromLocked(at uint64) {
	s.trees.applied, s.trees.settleAt, s.trees.touched = at, ^uint64(0), max(s.trees.touched, at)
	clear(s.trees.missing)
}

// resync is the follower's part: fetch, redo, and again while the redo misses something.
func (s *standbyCopy) resync(ctx context.Context, src *source) error {
	for full := src.full; ; full = false { // the first walk has compared everything, and the redo gives each inode the time of its last operation
		if err := s.fetch(ctx, src, full); err != nil {
			return err
		}
		end, err := src.mux.awaitEnd()
		if err != nil {
			return err
		}
		s.mu.Lock()
		s.trees.paused = false
		s.toApply.Broadcast()
		for !src.ended && s.failed == nil && s.trees.err == nil && s.trees.applied < end {
			s.news.Wait()
		}
		s.mu.Unlock()
		s.pauseApplier()
		s.mu.Lock()
		err = errors.Join(s.failed, s.trees.err)
		ended, missing, at := src.ended, len(s.trees.missing), s.trees.applied
		s.mu.Unlock()
		switch {
		case err != nil:
			return err
		case ended:
			return io.ErrUnexpectedEOF
		case missing == 0 || src.undo != nil: // an undo misses only what both sides have removed
			return s.consistent(src, at)
		}
		s.cfg.Log.Info("the resync scan missed inodes that were moved while it ran", "missing", missing)
		src.mux.rewind()
		if err := src.frame(head{typ: frameAgain}); err != nil {
			return err
		}
		st, ok := <-src.again
		if !ok {
			return io.ErrUnexpectedEOF
		}
		s.mu.Lock()
		s.redoFromLocked(st.Fork.Seq)
		s.mu.Unlock()
	}
}

// consistent ends a resync, durably. The applier is paused.
func (s *standbyCopy) consistent(src *source, at uint64) error {
	for _, v := range s.cfg.Volumes {
		if err := v.Tree.Settle(); err != nil {
			return err
		}
		if err := v.Tree.Sync(); err != nil {
			s.whole.fail(err)
			return err
		}
	}
	if err := s.cfg.Journal.Checkpoint(at); err != nil {
		s.whole.fail(err)
		return err
	}
	if err := s.disk.store(func(x *journal.State) {
		x.Inconsistent, x.Why, x.Preserved, x.Changes, x.Suspect = false, "", nil, nil, false
		x.Adopted, x.Distrusted, x.Discard = nil, "", nil
		if src.undo == nil && (src.full || src.firstCopy) {
			x.ExactFrom, x.UncleanAt = src.start.ExactFrom, src.start.UncleanAt
		}
	}); err != nil {
		return err
	}
	s.dropUnrecordedSnapshot()
	s.mu.Lock()
	s.preserving = preservation{}
	s.dirty, s.undoing, s.trees.touched = false, nil, at
	s.trees.paused, s.trees.settled, s.trees.settleAt = false, true, at
	src.have.whole, src.resyncing = true, false
	s.tries.Whole()
	s.toApply.Broadcast()
	s.mu.Unlock()
	defer s.tellClock(src)
	return s.ack(src)
}
