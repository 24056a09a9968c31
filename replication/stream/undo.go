package stream

import (
	"context"
	"io"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/insync"
)

// An undo is a resync without a walk, for a copy that has applied operations beyond the fork. The
// source sends its records from the fork on, and the copy asks only for what its own tail has
// touched. The copy is inconsistent meanwhile, as in every resync. It remembers in memory how far
// it is, so a broken connection costs nothing, and the end of the process costs a full comparison.

// Undoer reads the records from..to of this copy's journal. fetch takes the place of
// Resyncer.Fetch, and may be called again after an error. empty says that they change nothing.
type Undoer func(from, to uint64) (fetch func(context.Context, io.ReadWriter) error, empty bool, err error)

// undoing is an undo that has not ended.
type undoing struct {
	fetch func(context.Context, io.ReadWriter) error
	// The trees may hold bytes of this source. Only one that is at least as far may go on with them.
	epoch cluster.Epoch
	relay cluster.MemberNo // 0: the active itself
}

// offerUndoLocked adds to a hello what a source needs in order to plan an undo.
func (s *standbyCopy) offerUndoLocked(h *hello, relay cluster.MemberNo) {
	if s.cfg.Undo == nil || !s.hasSitesLocked() {
		return
	}
	h.First = s.cfg.Journal.First()
	if u := s.undoing; u != nil && (relay == 0 || relay == u.relay) {
		h.Undoing = u.epoch
	}
}

// planLocked compares a copy with this one, which is whole, ends at last, and has everything up to
// applied in its trees.
func (run *copyRun) planLocked(peer *hello, tenure cluster.Tenure, last, applied uint64) (plan insync.Plan, fork uint64, undo bool) {
	reach := run.cfg.Journal.Whole()
	plan, fork = insync.Compare(run.disk.state.History.Cut(last), last, reach, peer.History, peer.Last, peer.Applied, peer.Dirty)
	if run.forksBeforeChangeLocked(peer, fork) || run.uncleanAfterLocked(fork, peer.UncleanAt) {
		return insync.PlanResync, fork, false
	}
	goesOn := peer.Undoing != 0 && tenure.Place(peer.Undoing) == cluster.Within && fork == peer.Last
	undo = plan == insync.PlanResync && (fork <= applied || goesOn) && insync.MayUndo(fork, reach, peer.First, peer.Dirty && !goesOn)
	return plan, fork, undo
}

// resyncAfter is the start of a resync whose redo begins after a sequence.
func resyncAfter(h replication.History, at uint64) start {
	h = h.Cut(at)
	return start{Plan: insync.PlanResync, Fork: h.Last(at), History: h}
}

// beginUndo sets the tail aside, marks the copy inconsistent and cuts the journal at the fork.
// Where the tail cannot be undone, it begins a resync with a walk.
func (s *standbyCopy) beginUndo(ctx context.Context, src *source, epoch cluster.Epoch, st start, last uint64) error {
	fork := st.Fork.Seq
	s.mu.Lock()
	if s.preserving.noSpace && s.mayGiveUpLocked() {
		s.undoing = nil // beginResync gives the snapshot up
	}
	if u := s.undoing; u != nil && fork == last {
		u.relay, src.undo = src.relay, u
	}
	s.mu.Unlock()
	switch {
	case src.undo != nil:
		return nil
	case src.full || s.cfg.Undo == nil || fork > last:
		return s.beginResync(ctx, src, st, last)
	}
	if err := s.awaitApplied(ctx, last, func() bool { return s.trees.settled }, func() bool { return !s.trees.paused }); err != nil {
		return err
	}
	fetch, empty, err := s.cfg.Undo(fork+1, last)
	if err != nil {
		s.cfg.Log.Warn("cannot roll back the divergent operations of this replica; falling back to a resync", "why", err)
		return s.beginResync(ctx, src, st, last)
	}
	preserved, err := s.takeSnapshot(ctx, src, st)
	if err != nil {
		return err
	}
	s.pauseApplier()
	if !empty {
		if err := s.saveTail(fork + 1); err != nil {
			s.abandonRepair()
			return err
		}
	}
	if err := s.restartAt(st, preserved, func() error { return s.disk.cutJournal(fork) }); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.undoing = &undoing{fetch: fetch, epoch: epoch, relay: src.relay}
	src.undo = s.undoing
	return nil
}

// fetch brings the trees to where the redo of a resync can begin, or go on.
func (s *standbyCopy) fetch(ctx context.Context, src *source, full bool) error {
	if src.start.Bounded && src.missed == nil {
		return s.fetchBounded(ctx, src)
	}
	u := src.undo
	if u == nil {
		return s.cfg.Resync.Fetch(ctx, src.run.Member, src.mux, full)
	}
	if u.fetch == nil { // an earlier session has begun the redo: there is nothing to ask for
		first, err := s.cfg.Journal.First(), error(nil)
		if u.fetch, _, err = s.cfg.Undo(first, first-1); err != nil {
			return err
		}
	}
	err := u.fetch(ctx, src.mux)
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case err == nil:
		u.fetch = nil
	case !lostConn(err):
		s.undoing = nil // the next attempt compares everything
	}
	return err
}
