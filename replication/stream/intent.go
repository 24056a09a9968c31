package stream

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/insync"
	"github.com/hanode/hanode/replication/intent"
	"github.com/hanode/hanode/replication/journal"
)

// This file maintains the write-intent log, and uses it for a bounded resync after a power failure (D17).
//
// A bounded resync is an ordinary one that skips the content which cannot differ. Both replicas had the same files at the fork. Since then, each has changed
// only what its journal and its write-intent log name. The source sends its part on the resync channel, before the first walk. The replica's part exists
// only until it is marked inconsistent, so a resync that is interrupted starts again with a full comparison.

// BoundedFetcher is Resyncer.Fetch for a replica whose content can differ from the source's only in changes.
type BoundedFetcher func(ctx context.Context, ch io.ReadWriter, changes *intent.Changes) error

// intend returns when an operation of the active node may be applied before its record is durable.
func (d *ownDisk) intend(op *replication.Op, seq uint64) error {
	if d.cfg.Intent == nil {
		return nil
	}
	return d.checkIntent(d.cfg.Intent.Flush(d.cfg.Intent.Add(op, seq)))
}

// intendAll is intend for a chunk that a standby has read from its journal, with at most one flush.
func (d *ownDisk) intendAll(records []byte) error {
	if d.cfg.Intent == nil {
		return nil
	}
	durable := d.cfg.Journal.Durable()
	var version intent.Version
	var op replication.Op
	for len(records) > 0 {
		h, err := replication.ParseVerified(records, &op)
		if err != nil && !(errors.Is(err, replication.ErrUnknown) && h.Skip) {
			break // the applier stops at the same record
		}
		if err == nil && (h.Pos.Seq > durable || op.Kind == replication.Create) {
			version = max(version, d.cfg.Intent.Add(&op, h.Pos.Seq))
		}
		records = records[h.Len:]
	}
	return d.checkIntent(d.cfg.Intent.Flush(version))
}

// retireIntents shrinks the log at a checkpoint. The caller holds checkpointing, so the journal is not truncated meanwhile.
func (d *ownDisk) retireIntents() error {
	d.mu.Lock()
	needed := d.state.Suspect
	d.mu.Unlock()
	if d.cfg.Intent == nil || needed {
		return nil
	}
	return d.checkIntent(d.cfg.Intent.Retire(d.cfg.Journal.Durable()))
}

func (d *ownDisk) checkIntent(err error) error {
	if err != nil {
		d.whole.fail(err)
	}
	return err
}

// addRecords adds the content that the records from..to change. Even after an error, changes has at most intent.MaxRanges ranges.
func addRecords(ctx context.Context, changes *intent.Changes, j *journal.Journal, from, to uint64) error {
	if from > to {
		return nil
	}
	r, err := j.Read(from)
	if err != nil {
		return err
	}
	defer r.Close()
	r.AcceptOutlines()
	var rest []byte
	var op replication.Op
	for buf := make([]byte, 1<<20); from <= to; from++ {
		if len(rest) == 0 {
			if rest, err = r.Next(buf); errors.Join(err, ctx.Err()) != nil {
				return errors.Join(err, ctx.Err())
			}
		}
		h, err := replication.ParseVerified(rest, &op)
		if err != nil {
			return fmt.Errorf("record %d: %w", from, err)
		}
		if changes.Len() >= intent.MaxRanges {
			return errors.New("the operations change too many separate ranges")
		}
		if changed, ok := intent.Of(&op); ok {
			changes.Add(changed)
		}
		rest = rest[h.Len:]
	}
	return nil
}

// exactFromAtPromotion returns State.ExactFrom for a tenure whose first record is first.
func exactFromAtPromotion(st *journal.State, dirty bool, first uint64) uint64 {
	if dirty || st.Suspect || st.ExactFrom == 0 {
		return first
	}
	return st.ExactFrom
}

// uncleanAfterLocked reports whether this replica or its peer has the files of a node that was promoted after a power failure, and the other does not.
// Those files can contain writes that are in no journal, so the content must be compared. peer is the peer's State.UncleanAt.
func (run *copyRun) uncleanAfterLocked(fork, peer uint64) bool {
	return fork < max(run.disk.state.UncleanAt, peer)
}

// offerBoundedLocked returns hello.ExactFrom.
func (s *standbyCopy) offerBoundedLocked() uint64 {
	if st := &s.disk.state; s.cfg.Bounded != nil && (st.Suspect || !s.dirty) && !st.Inconsistent && !s.tries.GivenUp() {
		return st.ExactFrom
	}
	return 0
}

// mayBoundLocked reports whether a replica that needs a walk had the same files at the fork as this source, whose files are exact from a record on.
func (run *copyRun) mayBoundLocked(peer *hello, fork, exactFrom uint64) bool {
	if !peer.Dirty && !run.uncleanAfterLocked(fork, peer.UncleanAt) {
		return false // no power failure is involved
	}
	return insync.SameAtFork(fork, peer.ExactFrom, exactFrom) && peer.Origin == run.disk.state.Origin && !run.forksBeforeChangeLocked(peer, fork)
}

// boundedLocked reports whether the active node serves a bounded resync.
func (fs *followers) boundedLocked(f *follower, peer *hello) bool {
	return f.plan == insync.PlanResync && !f.undo && (fs.mayBoundLocked(peer, f.fork, fs.disk.state.ExactFrom) || fs.mayBoundLocked(peer, f.fork, fs.exactBefore))
}

// sendChanges is the active node's first step of a bounded resync.
func (fs *followers) sendChanges(ctx context.Context, w io.Writer, st start) error {
	var changes intent.Changes
	if st.Common < st.ExactFrom { // this node was promoted after a power failure
		changes.Add(fs.cfg.Suspect...)
	}
	return fs.sendWithRecords(ctx, w, &changes, st.Common, st.Fork.Seq)
}

// missedChanges is what the source of a bounded resync has sent: its changes after the record fork, up to the record last.
type missedChanges struct {
	intent.Changes
	fork, last uint64
}

// sendChanges is a relay's first step of a bounded resync. Its own resync has emptied its journal, so it passes on what the active node sent for that.
func (r *relay) sendChanges(ctx context.Context, st start) error {
	var changes intent.Changes
	r.copy.mu.Lock()
	missed, after := r.up.missed, st.Common
	r.copy.mu.Unlock()
	if missed != nil && missed.fork <= after && after < missed.last {
		changes.Include(&missed.Changes)
		after = missed.last
	}
	return r.copy.sendWithRecords(ctx, r.mux, &changes, after, st.Fork.Seq)
}

// sendWithRecords adds the records after one sequence number and up to another, and sends the result.
func (run *copyRun) sendWithRecords(ctx context.Context, w io.Writer, changes *intent.Changes, after, upTo uint64) error {
	if err := addRecords(ctx, changes, run.cfg.Journal, after+1, upTo); err != nil {
		run.cfg.Log.Info("cannot list the operations that a replica has missed; its resync compares every file whose size or timestamps differ", "why", err)
		changes.Incomplete = true
	}
	changes.Merge()
	return changes.Send(w)
}

// ownChanges returns where this replica may differ from its state at the fork, or nil if that is not known. It includes the records since the last
// checkpoint, so it does not matter how far their replay has come.
func (s *standbyCopy) ownChanges(ctx context.Context, fork, last uint64) *intent.Changes {
	changes := new(intent.Changes)
	changes.Add(s.cfg.Suspect...)
	if err := addRecords(ctx, changes, s.cfg.Journal, min(fork, s.cfg.Journal.Applied())+1, last); err != nil {
		s.cfg.Log.Warn("cannot list the latest operations of this replica; the resync compares all content", "why", err)
		return nil
	}
	return changes
}

// fetchBounded is the first walk of a resync for which the source sends its changes.
func (s *standbyCopy) fetchBounded(ctx context.Context, src *source) error {
	missed := &missedChanges{fork: src.start.Common, last: src.start.Fork.Seq}
	if err := missed.Receive(src.mux); err != nil {
		return err
	}
	s.mu.Lock()
	changes := src.changes
	src.changes, src.missed = nil, missed
	s.mu.Unlock()
	if changes == nil {
		return s.cfg.Resync.Fetch(ctx, src.run.Member, src.mux, true)
	}
	changes.Include(&missed.Changes)
	changes.Merge()
	s.cfg.Log.Info("the resync compares only the content that was recently written", "ranges", changes.Len(), "and_modified_files", changes.Incomplete)
	return s.cfg.Bounded(ctx, src.mux, changes)
}
