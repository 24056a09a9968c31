package insync

import (
	"math/rand/v2"
	"testing"

	"github.com/hanode/hanode/cluster"
)

// Tenures branch off from random points of each other. The last one is the active's, and the relay
// holds a prefix of it.
func TestACopyForksFromItsRelayWhereItForksFromTheActive(t *testing.T) {
	type branch struct {
		h    History
		last uint64
	}
	r, relayed := rand.New(rand.NewPCG(1, 2)), 0
	prefix := func(b branch) branch {
		at := 1 + r.Uint64N(b.last)
		return branch{b.h.Cut(at), at}
	}
	for range 20000 {
		all := []branch{{History{{Epoch: 1, Gen: 1, First: 1}}, 5}}
		for e := range r.IntN(5) {
			b := prefix(all[r.IntN(len(all))])
			turn := cluster.Position{Epoch: cluster.Epoch(e + 2), Gen: cluster.Generation(e + 2), Seq: b.last + 1}
			all = append(all, branch{b.h.Add(turn), b.last + 1 + r.Uint64N(5)})
		}
		active := all[len(all)-1]
		relay, asker := prefix(active), prefix(all[r.IntN(len(all))])
		if !MayRelay(relay.h.Last(relay.last), asker.h.Last(asker.last)) {
			continue
		}
		relayed++
		want, _ := Fork(active.h, active.last, asker.h, asker.last)
		if got, _ := Fork(relay.h, relay.last, asker.h, asker.last); got != want {
			t.Fatalf("%v forks from the relay %v at %d, and from the active %v at %d", asker, relay, got, active, want)
		}
	}
	if relayed == 0 {
		t.Error("nothing was ever relayed")
	}
}

func TestATailIsUndoneOnlyWhereBothJournalsTellEverything(t *testing.T) {
	for _, c := range []struct {
		fork, reach, own uint64
		dirty, want      bool
	}{{9, 10, 10, false, true}, {9, 11, 1, false, false}, {9, 1, 11, false, false}, {9, 1, 1, true, false}, {0, 1, 1, false, false}, {9, 1, 0, false, false}} {
		if MayUndo(c.fork, c.reach, c.own, c.dirty) != c.want {
			t.Errorf("%+v", c)
		}
	}
}
