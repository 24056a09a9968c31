package stream

import (
	"fmt"
	"slices"
	"time"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/insync"
)

// This file limits how the trees may be ahead of the durable journal, so that a replay after a power failure is correct (D19, D20).

// lacksMarker reports whether an operation must be durable before it is applied, because the tree cannot mark it.
func (v *Volume) lacksMarker(op *replication.Op) bool {
	return op.Kind.NeedsMarker() && !v.Tree.PrepareMarker()
}

// missesSyncsLocked reports whether no program's fsync waits for this replica.
func (s *standbyCopy) missesSyncsLocked() bool {
	mode := insync.Sync
	if s.source != nil {
		mode = s.source.mode
	}
	return insync.AppliesOnlyDurable(mode, s.guestLocked())
}

// durableOnlyLocked reports whether every record must be durable before it is applied. That includes a replay, because it
// moves names temporarily and only its later records restore them.
func (s *standbyCopy) durableOnlyLocked() bool { return !s.trees.settled || s.missesSyncsLocked() }

// mustBeDurable reports whether an operation needs a durable record on any standby.
func (s *standbyCopy) mustBeDurable(op *replication.Op) bool {
	if op.Kind == replication.Mark || int(op.Volume) > len(s.cfg.Volumes) {
		return false
	}
	v := &s.cfg.Volumes[op.Volume-1]
	return insync.AppliesOnlyDurable(v.Mode, false) || v.lacksMarker(op)
}

// applierSyncGap limits the applier's syncs, so that a slow series of writes does not cost a flush each.
const applierSyncGap = 25 * time.Millisecond

// makeDurable syncs the journal if a record is not durable yet.
func (a *applier) makeDurable(seq uint64) error {
	s := a.s
	if seq <= s.cfg.Journal.Durable() {
		return nil
	}
	began := time.Now()
	for wait := applierSyncGap - began.Sub(a.lastSync); wait > 0 && s.mayDelaySync(seq); wait -= applyPause {
		s.cfg.Rest(applyPause)
	}
	a.lastSync = time.Now()
	err := s.disk.syncJournal()
	a.syncing += time.Since(began)
	return err
}

func (s *standbyCopy) mayDelaySync(seq uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.missesSyncsLocked() && !s.promoted && !s.trees.paused && seq > s.cfg.Journal.Durable()
}

// settleTrees ends a replay. Trees that were ahead of the journal get a checkpoint first, so that it is never replayed over them again (D19).
func (s *standbyCopy) settleTrees() error {
	if slices.ContainsFunc(s.cfg.Volumes, func(v Volume) bool { return v.Tree.Ahead() }) {
		if err := s.disk.checkpoint(); err != nil {
			return err
		}
	}
	for _, v := range s.cfg.Volumes {
		if err := v.Tree.Settle(); err != nil {
			return fmt.Errorf("volume %s: %w", v.Name, err)
		}
	}
	return nil
}
