package ticket

import "testing"

// The model applies every sequence of commands after a Give, with and without knowledge of the latest Give.
func TestATicketLeavesOnlyInItsLatestMove(t *testing.T) {
	self := Run{Node: 1, Inc: 1}
	given := Record{Phase: Leaving, Rev: 7, Echo: 1}
	given.Sure = given.Sure.With(self.Node)
	first, superseded := Move{Index: 1, Rev: given.Rev}, 0
	var explore func(r Record, latestGive uint64, ops []Op)
	explore = func(r Record, latestGive uint64, ops []Op) {
		current := r.Phase == Leaving && latestGive == first.Index
		if r.LeavesIn(first, latestGive) != current || r.LeavesIn(first, 0) && !current {
			t.Fatalf("wrong answer after the commands %v: %+v", ops, r)
		}
		if r.Phase == Leaving && !current {
			superseded++
		}
		for op := Vouch; op < Retire && len(ops) < 5; op++ {
			next, index := r, latestGive
			if op == Give {
				index++
			}
			if next.Apply(Command{Op: op, Rev: r.Rev, By: self}, Run{}) {
				explore(next, index, append(ops, op))
			}
		}
	}
	if explore(given, first.Index, nil); superseded == 0 {
		t.Error("no second move was explored")
	}
}
