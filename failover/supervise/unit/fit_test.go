package unit

import (
	"strings"
	"testing"
)

func TestUnitThatOutlivesItsProcessGetsTheRemedyForItsType(t *testing.T) {
	for _, c := range []struct {
		state        State
		what, remedy string
	}{
		{State{Kind: "forking", Remains: true}, "RemainAfterExit=yes", "RemainAfterExit=no in [Service], with PIDFile="},
		{State{Kind: "simple", Remains: true}, "RemainAfterExit=yes", "RemainAfterExit=no"},
		{State{Kind: "oneshot", Remains: true}, "Type=oneshot", "specify the unit that runs the program"},
	} {
		got := c.state.outlivesProcess("app.service")
		if len(got) != 1 || !strings.Contains(got[0].What, c.what) || !strings.Contains(got[0].Remedy, c.remedy) {
			t.Errorf("Type=%s: %v", c.state.Kind, got)
		}
	}
	if got := (State{Kind: "forking"}).outlivesProcess("app.service"); got != nil {
		t.Errorf("a forking unit is refused: %v", got)
	}
}
