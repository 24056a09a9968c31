package stream

import (
	"fmt"
	"slices"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/insync"
)

// This file limits how the trees may be ahead of the durable journal, so that a replay after a power failure is correct (D19, D20).

// lacksMarker reports whether an operation must be durable before it is applied, because the tree cannot mark it.
func (v *Volume) lacksMarker(op *replication.Op) bool {
	return op.Kind.NeedsMarker() && !v.Tree.PrepareMarker()
}

// missesSyncsLocked reports whether a program's fsync can return before this replica has synced. The replica's disk could then
// store a later operation before the data that the program had synced.
func (s *standbyCopy) missesSyncsLocked() bool {
	return s.guestLocked() || slices.ContainsFunc(s.cfg.Volumes, func(v Volume) bool { return v.Mode == insync.Async }) ||
		s.source != nil && s.source.mode == insync.Async
}

// durableOnlyLocked reports whether the applier must sync the journal first. A replay must, because it moves names temporarily
// and only its later records restore them.
func (s *standbyCopy) durableOnlyLocked() bool { return !s.trees.settled || s.missesSyncsLocked() }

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
