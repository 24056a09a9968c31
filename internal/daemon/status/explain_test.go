package status

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
)

// What followed a failover by itself does not hide it: status sends people to its explanation.
func TestAServiceIsExplainedByItsLastMove(t *testing.T) {
	of := func(id uint64, kind, service string) state.Decision {
		return state.Decision{ID: id, Kind: kind, Service: service}
	}
	all := []state.Decision{of(1, "start", "db"), of(2, "in-sync", "db"), of(3, "failover", "db"), of(4, "degrade", "db"), of(5, "apply", ""), of(6, "in-sync", "db"), of(7, "stop", "web")}
	for _, c := range []struct {
		name       string
		move       uint64
		more       []state.Decision
		want       uint64
		wantsLater string
	}{
		{"a failover, and the copies caught up", 3, nil, 3, "D-6,D-4"},
		{"a newer order", 3, []state.Decision{of(8, "pause", "db"), of(9, "degrade", "db")}, 8, "D-9"},
		{"its move is too old to be kept", 0, []state.Decision{of(8, "in-sync", "old"), of(9, "degrade", "old")}, 9, "D-8"},
	} {
		svc := &state.Service{Name: "db", LastMove: c.move}
		if c.move == 0 {
			svc.Name = "old"
		}
		log := &state.State{Decisions: append(all[:len(all):len(all)], c.more...)}
		d, later := telling(log, svc, (*Moves)(nil).Last(log, svc))
		if d == nil || d.ID != c.want || strings.Join(later, ",") != c.wantsLater {
			t.Errorf("%s: %+v, later %v; want D-%d, later %s", c.name, d, later, c.want, c.wantsLater)
		}
	}
}

func TestTheTimeLineSaysWhatItCountsFrom(t *testing.T) {
	beat := []state.Step{{What: "last beat of a heard"}}
	for _, c := range []struct {
		d    state.Decision
		want string
	}{
		{state.Decision{Kind: "failover", From: "a", OrderedBy: "policy", Steps: beat}, "after a was last seen"},
		{state.Decision{Kind: "failover", From: "a", OrderedBy: "root", Steps: beat}, "after a was last seen"},
		{state.Decision{Kind: "failover", From: "a", OrderedBy: "policy"}, "after a last served"},
		{state.Decision{Kind: "return", From: "a", OrderedBy: "policy"}, "after a last served"},
		{state.Decision{Kind: "start", From: "nobody", OrderedBy: "policy"}, "after the request"},
		{state.Decision{Kind: "switchover", From: "a", OrderedBy: "root"}, "after the request"},
	} {
		if got := countsFrom(&c.d); got != c.want {
			t.Errorf("%+v: %s, want %s", c.d, got, c.want)
		}
	}
}

// What was set aside stands with the failover that left it behind, whichever node tells of it, until it is discarded.
func TestADecisionTellsWhatWasSetAsideAfterIt(t *testing.T) {
	s := &state.State{Decisions: []state.Decision{
		{ID: 1, Service: "db", Kind: "start", From: "nobody", To: "a", EpochTo: 1},
		{ID: 2, Service: "db", Kind: "in-sync", From: "a", To: "a", EpochFrom: 1, EpochTo: 1},
		{ID: 3, Service: "db", Kind: "failover", From: "a", To: "b", EpochFrom: 2, EpochTo: 3}, // the epoch was raised meanwhile
		{ID: 4, Service: "db", Kind: "switchover", From: "b", To: "a", EpochFrom: 3, EpochTo: 4},
	}}
	st := &api.Status{Services: []api.Service{{Name: "db", Nodes: []string{"a", "b"}, Volumes: []api.Volume{{Name: "data", SetAside: []api.SetAside{{Member: "a", Epoch: 1, Operations: 3, Label: "never acknowledged"}}}}}}}
	for id, want := range map[string]string{"D-1": "", "D-2": "", "D-3": "on a: 3 operations, never acknowledged", "D-4": ""} {
		d := &api.Decision{ID: id, Service: "db"}
		if tellAside(s, d, st); d.SetAside != want {
			t.Errorf("%s: set aside %q, want %q", id, d.SetAside, want)
		}
	}
}
