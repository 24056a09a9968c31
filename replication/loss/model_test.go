package loss

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
)

// record is one entry of a model replica. Its id is unique in the world, so that the model can
// compare replicas as plain sets, without origins, epochs or histories.
type record struct {
	id   int
	mark bool
	pos  cluster.Position
}

type modelReplica struct {
	site, node string
	origin     string
	records    []record
	consistent bool
}

// world is a service whose replicas have gone through random writes, partial replication, forced
// promotions and rebuilt sites.
type world struct {
	rng      *rand.Rand
	replicas []*modelReplica
	active   *modelReplica
	epoch    cluster.Epoch
	gen      cluster.Generation
	lastID   int
}

func newWorld(seed uint64) *world {
	w := &world{rng: rand.New(rand.NewPCG(seed, 0))}
	for i := range 2 + w.rng.IntN(4) {
		w.replicas = append(w.replicas, &modelReplica{site: []string{"paris", "lyon"}[w.rng.IntN(2)], node: string(rune('a' + i)), consistent: true})
	}
	w.promote(w.replicas[0])
	for range w.rng.IntN(25) {
		r := w.replicas[w.rng.IntN(len(w.replicas))]
		switch n := w.rng.IntN(20); {
		case n < 6:
			w.append(false)
		case n < 8:
			w.gen++
			w.append(true)
		case n < 16 && r != w.active:
			keep := len(w.active.records) - w.rng.IntN(min(3, len(w.active.records)))
			r.origin, r.records, r.consistent = w.active.origin, slices.Clone(w.active.records[:keep]), w.rng.IntN(6) > 0
		case n < 19 && r.consistent && len(r.records) > 0:
			w.promote(r)
		case n == 19: // a rebuilt site repeats the positions of the old one
			r.records, r.consistent = nil, true
			w.promote(r)
		}
	}
	return w
}

func (w *world) promote(r *modelReplica) {
	w.active, w.epoch, w.gen = r, w.epoch+1, w.gen+1
	if len(r.records) == 0 {
		r.origin = fmt.Sprint("origin ", w.lastID)
		w.appendAt(true, 1, 1)
	}
	w.append(true)
}

func (w *world) append(mark bool) { w.appendAt(mark, w.epoch+1, w.gen+1) }

func (w *world) appendAt(mark bool, e cluster.Epoch, g cluster.Generation) {
	w.lastID++
	r := w.active
	r.records = append(r.records, record{w.lastID, mark, cluster.Position{Epoch: e, Gen: g, Seq: uint64(len(r.records) + 1)}})
}

func (m *modelReplica) usable() bool { return m.consistent && len(m.records) > 0 }

// report describes the first n records, as the replica did when it had only those.
func (m *modelReplica) report(n int) Replica {
	r := Replica{Site: m.site, Node: m.node, Reachable: true, HasData: n > 0, Consistent: m.consistent, Origin: m.origin}
	for _, rec := range m.records[:n] {
		r.History, r.Position = r.History.Add(rec.pos), rec.pos
	}
	return r
}

// unique counts the writes of the affected replicas that none of the others has in a usable state.
func unique(affected, others []*modelReplica) int {
	ids := map[int]bool{}
	for _, r := range affected {
		for _, rec := range r.records {
			if !rec.mark {
				ids[rec.id] = true
			}
		}
	}
	for _, r := range others {
		for _, rec := range r.records {
			if r.usable() {
				delete(ids, rec.id)
			}
		}
	}
	return len(ids)
}

// choose splits the replicas into affected and remaining ones.
func (w *world) choose() (act Action, affected, remaining []*modelReplica) {
	act.Kind = []Kind{Delete, Overwrite, Remove}[w.rng.IntN(3)]
	for _, r := range w.replicas {
		if w.rng.IntN(3) == 0 {
			act.Nodes, affected = append(act.Nodes, r.node), append(affected, r)
		} else {
			act.Source, remaining = r.node, append(remaining, r)
		}
	}
	return act, affected, remaining
}

// sharesNothing reports whether some affected replica has not even a mark in common with a usable other one.
func sharesNothing(affected, others []*modelReplica) bool {
	return slices.ContainsFunc(affected, func(r *modelReplica) bool {
		return len(r.records) > 0 && !slices.ContainsFunc(others, func(k *modelReplica) bool { return k.usable() && k.records[0] == r.records[0] })
	})
}

const seeds = 20000

func TestWithAllReplicasReachableTheAnswerIsExact(t *testing.T) {
	verdicts := map[Verdict]int{}
	for seed := range uint64(seeds) {
		w := newWorld(seed)
		act, affected, remaining := w.choose()
		inv := Inventory{Service: "db"}
		for _, m := range w.replicas {
			r := m.report(len(m.records))
			if m == w.active && !slices.Contains(affected, m) { // it reports before its last writes
				n := len(m.records)
				for !m.records[n-1].mark && w.rng.IntN(3) > 0 {
					n--
				}
				r = m.report(n)
				r.Active = true
			}
			inv.Replicas = append(inv.Replicas, r)
		}
		lost, want := unique(affected, remaining), Nothing
		if lost > 0 || sharesNothing(affected, remaining) {
			want = Lost
		}
		got := Assess(inv, act)
		verdicts[got.Verdict]++
		if got.Verdict != want || got.Operations != uint64(lost) || got.Sentence == "" {
			t.Fatalf("seed %d: %+v, want %v with %d operations\n%+v\n%+v", seed, got, want, lost, act, inv)
		}
	}
	if verdicts[Nothing] < seeds/10 || verdicts[Lost] < seeds/10 {
		t.Errorf("the model is one-sided: %v", verdicts)
	}
}

// Some replicas are unreachable or report only a position. "Nothing" and "lost" must still be true.
func TestWithMissingInformationTheAnswerIsNeverWrong(t *testing.T) {
	verdicts := map[Verdict]int{}
	for seed := range uint64(seeds) {
		w := newWorld(seed)
		act, affected, remaining := w.choose()
		inv := Inventory{Service: "db"}
		var examined, evidence []*modelReplica
		for _, m := range w.replicas {
			r := m.report(len(m.records))
			mixedSite := slices.ContainsFunc(w.replicas, func(k *modelReplica) bool { return k.site == m.site && k.origin != m.origin })
			switch n := w.rng.IntN(5); {
			case n == 0:
				r = Replica{Site: m.site, Node: m.node}
			case n == 1 && !mixedSite: // the replicas of one site have one origin, which older versions rely on
				r.NoHistory, r.History, r.Origin = true, nil, ""
			}
			r.Holder = m == w.active
			r.InSync = m.consistent && slices.Equal(m.records, w.active.records) && w.rng.IntN(2) == 0
			inv.Replicas = append(inv.Replicas, r)
			if r.Reachable && slices.Contains(affected, m) {
				examined = append(examined, m)
			} else if r.Reachable {
				evidence = append(evidence, m)
			}
		}
		got := Assess(inv, act)
		verdicts[got.Verdict]++
		var wrong bool
		switch got.Verdict {
		case Nothing:
			wrong = unique(examined, evidence) > 0 || len(examined) < len(affected) && unique([]*modelReplica{w.active}, evidence) > 0
		case Lost:
			wrong = unique(affected, remaining) == 0 && !sharesNothing(affected, remaining)
		case Unknown:
			wrong = len(got.Unexamined) == 0
		}
		if wrong {
			t.Fatalf("seed %d: %+v\n%+v\n%+v", seed, got, act, inv)
		}
	}
	if verdicts[Nothing] < seeds/10 || verdicts[Lost] < seeds/20 || verdicts[Unknown] < seeds/10 {
		t.Errorf("the model is one-sided: %v", verdicts)
	}
}

// at is a consistent replica of origin "x" that ends at a sequence. turns are pairs of epoch and first sequence.
func at(node string, last uint64, turns ...uint64) Replica {
	r := Replica{Site: "paris", Node: node, Reachable: true, HasData: true, Consistent: true, Origin: "x"}
	for ; len(turns) > 0; turns = turns[2:] {
		r.History = append(r.History, replication.Turn{Epoch: cluster.Epoch(turns[0]), Gen: 1, First: turns[1]})
	}
	r.Position = r.History.Last(last)
	return r
}
