package status

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster/state"
)

func TestTheLastMoveOfAServiceIsKnownHoweverManyDecisionsFollow(t *testing.T) {
	dir := t.TempDir()
	m := OpenMoves(dir)
	s := &state.State{Services: []state.Service{{No: 1, Name: "db"}, {No: 2, Name: "web"}}}
	apply := func(c *state.Command) {
		o, err := s.Apply(1, c)
		if err != nil || o.Err() != nil {
			t.Fatal(err, o.Err())
		}
		m.Applied(s, o.Decision)
	}
	apply(&state.Command{Decision: &state.Decision{Kind: "failover", Service: "db", Sentence: "a was silent"}})
	s.Services[0].LastMove = 1
	apply(&state.Command{Decision: &state.Decision{ID: 1, Steps: []state.Step{{What: "grant"}}}})
	for i := range 1000 {
		apply(&state.Command{Decision: &state.Decision{Kind: "pause", Service: "web", Sentence: fmt.Sprint(i)}})
	}
	if s.Decision(1) != nil {
		t.Fatal("the log keeps it by itself")
	}
	if err := m.save(func(string) bool { return true }); err != nil {
		t.Fatal(err)
	}
	for name, m := range map[string]*Moves{"the same run": m, "the next run": OpenMoves(dir)} {
		if d := m.Last(s, &s.Services[0]); d == nil || d.Sentence != "a was silent" || len(d.Steps) != 1 || m.ByID(1) == nil {
			t.Errorf("%s: %+v", name, d)
		}
	}
	if err := Forgotten("d-17", s); err == nil || !strings.Contains(err.Error(), "is no longer in the log") {
		t.Errorf("D-17: %v", err)
	}
	for _, never := range []string{"D-5000", "db", "D-", "D-900"} {
		if err := Forgotten(never, s); err != nil {
			t.Errorf("%s: %v", never, err)
		}
	}
}
