package stream

import "testing"

func TestOperationsOfTheOwnTenureAreNeverInherited(t *testing.T) {
	g := newGroup(t, 1)
	a := g.nodes[0]
	g.lead(1)
	a.mustWrite(7, "first tenure")
	a.stop()
	a.start()
	before := a.s.Last()
	check := func(when string) {
		t.Helper()
		if got := a.s.Inherited(); got != before || got == 0 {
			t.Errorf("%s: inherited up to %d, want %d", when, got, before)
		}
	}
	check("as a standby")
	g.lead(1)
	a.mustWrite(8, "second tenure")
	check("as the active")
	a.s.Fence("the test")
	check("after fencing")
}
