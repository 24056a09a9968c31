package plan

import (
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
)

func TestASwitchoverForATimeIsNeitherEarlyNorFarTooLate(t *testing.T) {
	for _, x := range []struct {
		late       time.Duration
		active, to string
		want       Arranged
	}{
		{-time.Second, "a", "b", ArrangedLater}, {-time.Second, "b", "b", ArrangedLater}, {0, "a", "b", ArrangedNow}, {LatestSwitchover, "a", "b", ArrangedNow},
		{LatestSwitchover + 1, "a", "b", ArrangedGone}, {time.Second, "b", "b", ArrangedDone}, {time.Hour, "b", "b", ArrangedDone}, {time.Second, "", "b", ArrangedLater}, {time.Hour, "", "b", ArrangedGone},
	} {
		if got := ArrangedSwitchover(x.late, x.active, x.to); got != x.want {
			t.Errorf("%v late, active %q, to %q: %d, want %d", x.late, x.active, x.to, got, x.want)
		}
	}
}

// Whatever is decided about a service keeps it off a node that it is to avoid.
func TestAServiceIsKeptOffANodeByEveryDecision(t *testing.T) {
	v, s := scene(a)
	s.Avoids = cluster.SetOf(a)
	if to, kind, _ := v.Leave(s, Active{}); to == nil || to.No != b || kind != "drain" {
		t.Errorf("the active stays: %+v, %q", to, kind)
	}
	s.Avoids = cluster.SetOf(b)
	if to, _, _ := v.Leave(s, Active{GaveUp: "exit status 1"}); to != nil {
		t.Errorf("it fails over to %s", to.Name)
	}
	if _, refusal := v.Switchover(s, "b"); refusal == nil || !strings.Contains(refusal.Why, "service avoid web --clear") {
		t.Errorf("an order to go there: %+v", refusal)
	}
	if o := v.Outlook(s); o.Protected || o.Standby != 0 {
		t.Errorf("%+v", o)
	}
	s.Spec.Nodes, s.Spec.Failback = []string{"b", "a"}, "automatic"
	if to, _, _ := v.Leave(s, Active{Heard: map[cluster.MemberNo]time.Duration{b: time.Hour}}); to != nil {
		t.Errorf("it goes back to %s", to.Name)
	}
	v, s = scene(w)
	v.silent(a)
	delete(s.Reports, a)
	s.Avoids = cluster.SetOf(b)
	if d := v.Decide(s); d.Move {
		t.Errorf("b takes over: %+v", d)
	}
}

// The failover limit stops failovers only. A planned move must not depend on whether a failing service is running at that moment.
func TestPlannedMovesOfAFailedServiceIgnoreTheFailoverLimit(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*View, *Service)
		want   string
	}{
		"no planned move": {func(*View, *Service) {}, ""},
		"drained":         {func(v *View, _ *Service) { v.Member(a).Drained = true }, "drain"},
		"avoided":         {func(_ *View, s *Service) { s.Avoids = cluster.SetOf(a) }, "drain"},
		"removed":         {func(_ *View, s *Service) { s.Spec.Nodes = []string{"b"} }, "drain"},
		"failback":        {func(_ *View, s *Service) { s.Spec.Nodes, s.Spec.Failback = []string{"b", "a"}, "automatic" }, "failback"},
	} {
		for _, failure := range []string{"", "exit status 1"} {
			v, s := scene(a)
			s.Moves = v.Damping
			c.change(v, s)
			if _, kind, _ := v.Leave(s, Active{GaveUp: failure, Heard: map[cluster.MemberNo]time.Duration{b: time.Hour}}); kind != c.want {
				t.Errorf("%s, failure %q: the move is %q, want %q", name, failure, kind, c.want)
			}
		}
	}
}
