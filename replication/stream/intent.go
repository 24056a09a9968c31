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

// offerBoundedLocked returns hello.ExactFrom.
func (s *standbyCopy) offerBoundedLocked() uint64 {
	if st := &s.disk.state; s.cfg.Bounded != nil && st.Suspect && !st.Inconsistent && !s.tries.GivenUp() {
		return st.ExactFrom
	}
	return 0
}

// boundedLocked reports whether the active node can list everything that it has changed since the fork with a replica that offers a bounded resync.
func (fs *followers) boundedLocked(f *follower, peer *hello) bool {
	if f.plan != insync.PlanResync || f.undo || peer.Origin != fs.disk.state.Origin || fs.forksBeforeChangeLocked(peer, f.fork) {
		return false
	}
	return insync.SameAtFork(f.fork, peer.ExactFrom, fs.disk.state.ExactFrom) || insync.SameAtFork(f.fork, peer.ExactFrom, fs.exactBefore)
}

// sendChanges tells a replica what the active node has changed between their fork and the record at which the resync begins.
func (fs *followers) sendChanges(ctx context.Context, f *follower, upTo uint64) error {
	var changes intent.Changes
	fs.mu.Lock()
	if f.fork < fs.disk.state.ExactFrom { // this node was promoted after a power failure
		changes.Add(fs.cfg.Suspect...)
	}
	fs.mu.Unlock()
	if err := addRecords(ctx, &changes, fs.cfg.Journal, f.fork+1, upTo); err != nil {
		fs.cfg.Log.Info("cannot list the operations that a replica has missed; its resync compares every file whose size or mtime differs", "member", f.run.Member, "why", err)
		changes.Incomplete = true
	}
	changes.Merge()
	return changes.Send(f.mux)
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
	changes := src.changes
	if src.changes = nil; changes == nil {
		if err := new(intent.Changes).Receive(src.mux); err != nil {
			return err
		}
		return s.cfg.Resync.Fetch(ctx, src.run.Member, src.mux, true)
	}
	if err := changes.Receive(src.mux); err != nil {
		return err
	}
	changes.Merge()
	s.cfg.Log.Info("the resync compares only the content that was recently written", "ranges", changes.Len(), "and_files_with_another_mtime", changes.Incomplete)
	return s.cfg.Bounded(ctx, src.mux, changes)
}
