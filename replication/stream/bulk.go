package stream

import (
	"context"
	"errors"
	"math"
	"sync/atomic"
	"time"
)

// This file decides when the journal may detach large writes, and when it may discard their data (D18). See package journal for the mechanism.
//
// A replica that needs discarded data gets a resync, so these decisions affect only the cost of catching up. The active node keeps the data until every other
// replica has accepted it. A standby keeps it until it is applied. It detaches nothing if there is another standby, which it may have to serve after a
// failover. A remote site or an archive can need any record much later, so a service that has one of them detaches nothing.

const (
	// slabWait bounds how long a large write waits for a free slab. It then goes into the journal, as do the next ones until a slab is free.
	slabWait = 200 * time.Millisecond
	slabPoll = 250 * time.Microsecond
	// discardEvery is how many slabs are filled between two discards, unless slabs are scarce. A discard takes several system calls.
	discardEvery = 2
	// foreignDirty is how many bytes of other programs a sync of the trees may have to write before the disk counts as slow.
	foreignDirty = 200 << 20
)

// bulkPath is the part of ownDisk that serves the journal's slabs.
type bulkPath struct {
	behind     chan struct{} // wakes runWriteBehind
	checkpoint atomic.Bool   // the journal can discard nothing before a checkpoint
	stalled    atomic.Bool   // slabWait has passed, and no slab was freed since
	use        func() bulkUse

	appended, synced atomic.Int64 // bytes in total, and as of the last sync of the trees
	discarded        atomic.Int64 // appended as of the last discard
}

// bulkUse is what the other replicas allow.
type bulkUse struct {
	detach   bool
	unneeded uint64 // no replica will ask for the records up to here
	pace     bool   // a free slab is worth waiting for
}

// bulkUse looks at the role of this replica and at its followers.
func (s *Stream) bulkUse() bulkUse {
	if s.cfg.Bulk == nil || !s.cfg.Bulk() {
		return bulkUse{}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	peers := s.active.Facts().Peers
	if s.failed != nil || s.disk.state.Inconsistent || len(peers) == 0 || s.hasSitesLocked() {
		return bulkUse{}
	}
	use := bulkUse{detach: true, unneeded: math.MaxUint64, pace: true}
	if !s.active.Leads() {
		src := s.copy.source
		if src == nil || !src.begun || len(peers) > 2 || s.copy.missesSyncsLocked() {
			return bulkUse{}
		}
		use.pace = !s.copy.trees.paused && s.copy.trees.err == nil
		return use
	}
	for _, p := range peers {
		if p.Member == s.cfg.Self.Member {
			continue
		}
		f := s.followers.ofMemberLocked(p.Member)
		if f == nil || !f.streaming {
			return bulkUse{}
		}
		use.unneeded, use.pace = min(use.unneeded, f.acked.accepted), use.pace && s.active.Needed(p.Member)
	}
	return use
}

// discard tells the journal what the trees contain, and lets it free slabs. It reports whether slabs are still scarce.
func (d *ownDisk) discard(use bulkUse) (scarce bool) {
	if used, _ := d.cfg.Journal.Slabs(); !used {
		return false
	}
	d.mu.Lock()
	skip := d.state.Inconsistent || d.failed != nil
	d.mu.Unlock()
	if skip {
		return false
	}
	d.bulk.discarded.Store(d.bulk.appended.Load())
	applied := d.inTrees()
	var err error
	for _, v := range d.cfg.Volumes {
		err = errors.Join(err, v.Tree.StoreTimes())
	}
	blocked := false
	if err == nil {
		blocked, err = d.cfg.Journal.Discard(applied, use.unneeded)
	}
	if err != nil {
		d.whole.fail(err)
		return false
	}
	d.bulk.checkpoint.Store(blocked)
	select {
	case d.bulk.behind <- struct{}{}:
	default:
	}
	if _, scarce = d.cfg.Journal.Slabs(); !scarce {
		d.bulk.stalled.Store(false)
	}
	return scarce
}

// awaitSlab frees slabs before a large write. If the caller may wait, it keeps the writer to the pace at which they become free. Not with mu held.
func (d *ownDisk) awaitSlab(mayWait bool) {
	if _, scarce := d.cfg.Journal.Slabs(); !scarce && d.bulk.appended.Load()-d.bulk.discarded.Load() < discardEvery*d.cfg.Journal.SlabSize() {
		d.bulk.stalled.Store(false)
		return
	}
	var began time.Time
	for {
		use := d.bulk.use()
		if !use.detach || !d.discard(use) || !mayWait || !use.pace || d.bulk.stalled.Load() {
			return
		}
		if began.IsZero() {
			began = time.Now()
		} else if time.Since(began) > slabWait {
			d.bulk.stalled.Store(true)
			return
		}
		d.cfg.Rest(slabPoll)
	}
}

// runWriteBehind does the work of the bulk path that takes as long as the disk does.
func (d *ownDisk) runWriteBehind(ctx context.Context) {
	for {
		select {
		case <-d.bulk.behind:
		case <-ctx.Done():
			return
		}
		if d.bulk.checkpoint.Swap(false) {
			if err := d.cfg.Journal.CheckpointFiles(d.syncChanged); err != nil {
				d.whole.fail(err)
			}
		}
		for _, v := range d.cfg.Volumes {
			v.Tree.WriteBehind()
		}
	}
}

// syncChanged makes durable what is applied, without writing the slabs.
func (d *ownDisk) syncChanged() error {
	d.cfg.Journal.DropFreeSlabs()
	appended := d.bulk.appended.Load()
	return d.cfg.Watch(appended-d.bulk.synced.Load()+foreignDirty, func() error {
		for _, v := range d.cfg.Volumes {
			if err := v.Tree.SyncChanged(); err != nil {
				return err
			}
		}
		d.bulk.synced.Store(appended)
		return nil
	})
}

// applyBeforeSync lets the applier catch up before a sync, which would otherwise write the remaining slabs to the disk.
func (s *standbyCopy) applyBeforeSync(upto uint64) {
	if !s.cfg.Journal.Detached() {
		return
	}
	ctx, cancel := context.WithTimeout(s.ctx, s.cfg.Behind)
	defer cancel()
	defer s.wakeAtEnd(ctx, &s.news)()
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.trees.applied < upto && ctx.Err() == nil && s.failed == nil && s.trees.err == nil && !s.trees.paused {
		s.toApply.Signal()
		s.news.Wait()
	}
}
