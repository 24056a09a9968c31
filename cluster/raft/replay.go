package raft

import (
	"fmt"

	hraft "github.com/hashicorp/raft"
)

// Replay feeds a fresh state machine with everything on this member's disk, committed or not, as
// Recover would. It changes nothing. A member that has started without a quorum has applied only its
// snapshot, so this is the only way to see what it knows.
func (g *Group) Replay(fsm FSM) error {
	r := &replayer{m: &machine{fsm: fsm, cluster: g.cfg.ClusterID}}
	snapshots, err := g.snaps.List()
	if err != nil {
		return fmt.Errorf("cannot list the snapshots: %w", err)
	}
	if len(snapshots) > 0 {
		_, newest, err := g.snaps.Open(snapshots[0].ID)
		if err != nil {
			return fmt.Errorf("cannot open the newest snapshot: %w", err)
		}
		defer newest.Close()
		if err := r.Restore(newest); err != nil {
			return err
		}
		r.seen = max(r.seen, snapshots[0].Index)
	}
	last, err := g.store.bolt.LastIndex()
	if err != nil {
		return fmt.Errorf("cannot find the end of the log: %w", err)
	}
	for index := r.seen + 1; index <= last; index++ {
		var l hraft.Log
		if err := g.store.bolt.GetLog(index, &l); err != nil {
			return fmt.Errorf("cannot read entry %d of the log: %w", index, err)
		}
		switch l.Type {
		case hraft.LogCommand:
			r.Apply(&l)
		case hraft.LogConfiguration:
			r.StoreConfiguration(index, hraft.DecodeConfiguration(l.Data))
		}
	}
	return nil
}
