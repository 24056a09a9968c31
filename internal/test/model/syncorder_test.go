package model

import (
	"testing"

	"github.com/hanode/hanode/replication/insync"
)

// The model of D20 for one replica, whose disk stores applied operations in any order. After a power failure at any point, the
// replica must not have an operation without those that the program had synced before it.

const syncOrderRecords = 5

type syncOrderWorld struct {
	written, synced            uint8 // by the program
	received, durable, applied uint8
	onDisk                     uint8                       // a set of records
	needs                      [syncOrderRecords + 1]uint8 // what was synced when each record was written
}

func (w *syncOrderWorld) violation() string {
	recovered := w.onDisk | recordsUpTo(w.durable)
	for seq, needs := range w.needs {
		if recovered&(1<<seq) != 0 && recordsUpTo(needs)&^recovered != 0 {
			return "an operation has overtaken a sync"
		}
	}
	return ""
}

type syncOrderModel struct{ fsyncWaits, onlyDurable bool }

func (m syncOrderModel) successors(w syncOrderWorld, emit func(string, syncOrderWorld)) {
	step := func(event string, possible bool, change func(*syncOrderWorld)) {
		if next := w; possible {
			change(&next)
			emit(event, next)
		}
	}
	step("write", w.written < syncOrderRecords, func(n *syncOrderWorld) { n.written++; n.needs[n.written] = w.synced })
	step("fsync returns", !m.fsyncWaits || w.durable == w.written, func(n *syncOrderWorld) { n.synced = w.written })
	step("receive", w.received < w.written, func(n *syncOrderWorld) { n.received++ })
	step("sync the journal", true, func(n *syncOrderWorld) { n.durable = w.received })
	step("apply", w.applied < w.received && (!m.onlyDurable || w.applied < w.durable), func(n *syncOrderWorld) { n.applied++ })
	for seq := range w.applied {
		step("write back", true, func(n *syncOrderWorld) { n.onDisk |= 2 << seq })
	}
}

func TestAReplicaKeepsTheOrderOfSyncs(t *testing.T) {
	for _, c := range []struct {
		mode               insync.Mode
		remote, fsyncWaits bool
	}{
		{insync.Sync, false, true}, {insync.SyncOnFsync, false, true}, {insync.Async, false, false},
		{insync.Sync, true, false}, {insync.SyncOnFsync, true, false}, {insync.Async, true, false},
	} {
		m := syncOrderModel{c.fsyncWaits, insync.AppliesOnlyDurable(c.mode, c.remote)}
		if _, violation, trace := search(syncOrderWorld{}, m.successors, (*syncOrderWorld).violation); violation != "" {
			t.Errorf("%+v: %s: %q", c, violation, trace)
		}
	}
	if _, violation, _ := search(syncOrderWorld{}, syncOrderModel{}.successors, (*syncOrderWorld).violation); violation == "" {
		t.Error("the model finds no violation without the rule")
	}
}
