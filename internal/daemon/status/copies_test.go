package status

import (
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
)

func TestOnlyModeSyncLeavesUnacknowledgedDivergentWrites(t *testing.T) {
	for _, c := range []struct {
		mode                              string
		inSync, acknowledged, neverSynced bool
	}{
		{"sync", true, false, false},
		{"sync", false, true, false},
		{"sync-on-fsync", true, true, true},
		{"sync-on-fsync", false, true, false},
		{"async", true, true, false},
	} {
		if a, n := lossOf([]cluster.VolumeSpec{{Mode: "sync"}, {Mode: c.mode}}, c.inSync); a != c.acknowledged || n != c.neverSynced {
			t.Errorf("%+v: got %v and %v", c, a, n)
		}
	}
}

func TestDivergentWritesAreCalledUnacknowledgedOnlyWithProof(t *testing.T) {
	start := state.Decision{Service: "db", Kind: "start", EpochTo: 1}
	for what, c := range map[string]struct {
		next state.Decision
		want bool
	}{
		"a failover":               {state.Decision{Service: "db", Kind: "failover", EpochFrom: 2, EpochTo: 3}, true},
		"a forced grant":           {state.Decision{Service: "db", Kind: "force", EpochFrom: 1, EpochTo: 2}, false},
		"a start after recover":    {state.Decision{Service: "db", Kind: "start", EpochFrom: 1 + 1<<32, EpochTo: 2 + 1<<32}, false},
		"a start after a failback": {state.Decision{Service: "db", Kind: "start", EpochFrom: 2 << 40, EpochTo: 2<<40 + 1}, false},
		"no later grant":           {state.Decision{Service: "web", Kind: "failover", EpochFrom: 1, EpochTo: 2}, false},
	} {
		if got := endedWithoutLoss(&state.State{Decisions: []state.Decision{start, c.next}}, "db", 1); got != c.want {
			t.Errorf("%s: %v, want %v", what, got, c.want)
		}
	}
	failover := state.Decision{Service: "db", Kind: "failover", EpochFrom: 1, EpochTo: 2}
	afterPowerLoss := state.Decision{Service: "db", Kind: "return", EpochFrom: 2, EpochTo: 3}
	afterPowerLoss.NoteGrant(state.CauseOther, 0)
	afterPowerLoss.NoteCacheLost()
	for _, later := range []state.Decision{afterPowerLoss, {Service: "db", Kind: "force", EpochFrom: 2, EpochTo: 3}} {
		if endedWithoutLoss(&state.State{Decisions: []state.Decision{start, failover, later}}, "db", 1) {
			t.Errorf("no loss is assumed despite %+v", later)
		}
	}
	if endedWithoutLoss(&state.State{Decisions: []state.Decision{{Service: "db", Kind: "failover", EpochFrom: 5, EpochTo: 6}}}, "db", 1) {
		t.Error("a later failover counts although the decisions before it were dropped")
	}
}
