package decide

import (
	"testing"

	"github.com/hanode/hanode/cluster"
)

func TestALeaderCountsOnlyIfItDoesNotDenyIt(t *testing.T) {
	for _, c := range []struct {
		onA, onB, onW cluster.MemberNo // the leader that each member names
		leaderless    bool
	}{{0, 0, 0, true}, {0, a, 0, true}, {0, w, 0, true}, {w, 0, 0, true}, {0, w, w, false}, {a, a, a, false}} {
		k := newBench(t, a)
		k.step(Leadership{Leader: a, Mine: true})
		k.step(Tick{})
		k.step(Leadership{Leader: c.onA, Mine: c.onA == a})
		for began := k.now; k.now.Sub(began) < 2*electionTime; k.now += 10 * ms {
			k.hear(b, &Beat{Inc: 1, Leader: c.onB})
			k.hear(w, &Beat{Inc: 1, Leader: c.onW})
			k.step(Tick{})
			if got, after := k.c.view().Leaderless, k.now.Sub(began); got != (c.leaderless && after >= electionTime) {
				t.Fatalf("%+v: leaderless is %v after %v", c, got, after)
			}
		}
	}
}
