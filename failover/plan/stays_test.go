package plan

import (
	"math/rand/v2"
	"testing"

	"github.com/hanode/hanode/cluster"
)

// The core skips the full view if Stays is true, so CanEvict must know every rule by which one service moves another.
func TestAServiceThatStaysAmongItsEvictorsStaysAmongAllServices(t *testing.T) {
	rng, stayed := rand.New(rand.NewPCG(1, 2)), 0
	sometimes := func(names ...string) []string {
		if i := rng.IntN(4 * len(names)); i < len(names) {
			return names[i : i+1]
		}
		return nil
	}
	const cases = 5000
	for i := range cases {
		all, s := scene(a)
		few := *all
		s.Spec.Requires, s.Spec.Apart, s.Spec.Load, s.Spec.Priority = sometimes("x", "y"), sometimes("y", "z"), 40*rng.IntN(3), rng.IntN(3)
		if db := sometimes("z"); db != nil {
			s.Spec.Readers = &cluster.ReadersSpec{Database: db[0]}
		}
		for _, name := range []string{"x", "y", "z"} {
			_, facts := scene(a)
			facts.Spec.Name, facts.Spec.Apart, facts.Spec.Load, facts.Spec.Priority = name, sometimes("web"), 40*rng.IntN(3), rng.IntN(3)
			n := Neighbour{Name: name, Spec: facts.Spec, Active: cluster.MemberNo(rng.IntN(3))}
			if CanEvict(n.Spec, s.Spec) {
				few.Others = append(few.Others, n)
			}
			if n.Facts, n.Coming = facts, cluster.MemberNo(rng.IntN(3)); rng.IntN(4) == 0 {
				n.Active = 0
			}
			all.Others = append(all.Others, n)
		}
		if !few.Stays(s, Active{}) {
			continue
		}
		stayed++
		if _, why := all.GiveWay(s); why != "" {
			t.Fatalf("case %d: it gives way because %s", i, why)
		}
		if to, _, why := all.Leave(s, Active{}); to != nil {
			t.Fatalf("case %d: it leaves because %s", i, why)
		}
	}
	if stayed < cases/4 {
		t.Errorf("the service stayed in only %d of %d cases", stayed, cases)
	}
}
