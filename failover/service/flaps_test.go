package service

import (
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
)

func TestAServiceThatFailsWhereverItIsStartedIsDownUntilItLasts(t *testing.T) {
	type move struct {
		at, ready int64 // ms; 0: it never became ready there
		by        string
	}
	const lost = "lost" // the node before was, and policy moved the service
	for _, x := range []struct {
		name  string
		moves []move
		held  time.Duration
		ready bool
		down  bool
	}{
		{"one failover, and a slow start", []move{{0, 100, "policy"}, {60_000, 0, "policy"}}, time.Minute, false, false},
		{"it failed on one node, and is served at once on the next", []move{{0, 100, "policy"}, {60_000, 0, "policy"}, {60_500, 300, "policy"}}, time.Second, true, false},
		{"the same, some seconds later", []move{{0, 100, "policy"}, {60_000, 0, "policy"}, {60_500, 300, "policy"}}, 5 * time.Second, true, false},
		{"it failed on one node, and does not start on the next", []move{{0, 100, "policy"}, {60_000, 0, "policy"}, {60_500, 0, "policy"}}, 5 * time.Second, false, true},
		{"it fails everywhere", []move{{0, 100, "policy"}, {60_000, 0, "policy"}, {63_000, 0, "policy"}, {66_000, 0, "policy"}}, 0, false, true},
		{"it serves for a moment on each node", []move{{0, 100, "policy"}, {60_000, 100, "policy"}, {62_000, 100, "policy"}, {64_000, 100, "policy"}, {66_000, 100, "policy"}}, time.Second, true, true},
		{"one node after the other is lost", []move{{0, 100, "policy"}, {60_000, 100, lost}, {63_000, 100, lost}, {66_000, 100, lost}}, time.Second, true, false},
		{"its node was lost, and it starts on none", []move{{0, 100, "policy"}, {60_000, 0, lost}, {63_000, 0, "policy"}, {66_000, 0, "policy"}}, time.Second, false, true},
		{"it lasts at last", []move{{0, 100, "policy"}, {60_000, 0, "policy"}, {63_000, 0, "policy"}, {66_000, 100, "policy"}}, 6 * time.Second, true, false},
		{"it was drained right after a failover", []move{{0, 100, "policy"}, {60_000, 100, lost}, {63_000, 0, "drain"}}, 6 * time.Second, false, false},
		{"it was displaced, failed once, and starts slowly", []move{{0, 100, "policy"}, {60_000, 100, "displaced"}, {63_000, 0, "policy"}}, 6 * time.Second, false, false},
		{"it serves, and the record of its start was lost", []move{{0, 100, "policy"}, {60_000, 0, "policy"}, {63_000, 0, "policy"}}, 2 * time.Minute, true, false},
		{"it was started, handed over at a shutdown, and failed once", []move{{0, 100, "joe"}, {3000, 100, "switchover"}, {7000, 168, "policy"}}, 4 * time.Second, true, false},
		{"the same, just before it is ready", []move{{0, 100, "joe"}, {3000, 100, "switchover"}, {8000, 0, "policy"}}, 100 * time.Millisecond, false, false},
		{"its first start failed slowly, and the next node serves", []move{{0, 0, "joe"}, {8000, 100, "policy"}}, time.Second, true, false},
		{"it did not start on the standby, and serves on the first node again", []move{{0, 100, "policy"}, {60_000, 0, "policy"}, {68_000, 100, "policy"}}, time.Second, true, false},
		{"it failed only on the standby, and starts slowly on the first node", []move{{0, 100, "policy"}, {60_000, 0, lost}, {120_000, 0, "policy"}}, 7 * time.Second, false, false},
		{"it recovered, and is restarted later", []move{{0, 100, "policy"}, {60_000, 0, "policy"}, {63_000, 100, "policy"}}, 30 * time.Second, false, false},
		{"somebody has moved it since", []move{{0, 100, "policy"}, {60_000, 0, "policy"}, {63_000, 0, "policy"}, {66_000, 0, "joe"}}, 10 * time.Second, false, false},
	} {
		s := &state.State{}
		svc := state.Service{Name: "web"}
		for i, m := range x.moves {
			svc.Since, svc.Moves = m.at, append(svc.Moves, m.at)
			why, cause := "no licence", state.CauseGaveUp
			kind := "failover"
			if m.by == "drain" || m.by == "switchover" {
				m.by, kind = "policy", m.by
			}
			var trigger state.Trigger
			if m.by == "displaced" {
				m.by, trigger = "policy", state.TriggerDisplacement
			}
			if m.by == lost {
				m.by, why, cause = "policy", "a was unreachable", state.CauseOther
			}
			s.Decisions = append(s.Decisions,
				state.Decision{Service: "web", Kind: kind, To: []string{"a", "b"}[i%2], At: m.at, ReadyMs: m.ready, OrderedBy: m.by, EpochFrom: cluster.Epoch(i), EpochTo: cluster.Epoch(i + 1), Sentence: why},
				state.Decision{Service: "web", At: m.at, Kind: "in-sync", EpochFrom: cluster.Epoch(i + 1), EpochTo: cluster.Epoch(i + 1)})
			s.Decisions[2*i].NoteGrant(cause, time.Second)
			s.Decisions[2*i].NoteTrigger(trigger)
		}
		gaveUp := func(d *state.Decision) bool { return d.Cause() == state.CauseGaveUp }
		f, down := Flaps(s, &svc, x.held, x.ready, gaveUp)
		if down != x.down {
			t.Errorf("%s: down is %v (%+v)", x.name, down, f)
		}
		if down && !strings.Contains(f.String(), "no licence") {
			t.Errorf("%s: it does not say why: %s", x.name, f)
		}
		if svc.Moves = nil; x.down {
			if _, down := Flaps(s, &svc, x.held, x.ready, gaveUp); down {
				t.Errorf("%s: an operator has cleared it, and it is down still", x.name)
			}
		}
	}
}
