package sites

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

func TestTheStatedLossCoversEveryCopyHoweverLateItAnswered(t *testing.T) {
	random := rand.New(rand.NewPCG(14, 1))
	some := func() time.Duration { return time.Duration(random.Int64N(int64(3 * time.Second))) }
	for round := range 1000 {
		asked := time.Unix(1e9, 0)
		now := asked.Add(3*time.Second + some())
		var sum api.Outcome
		oldest, unknown := now, false
		for range 3 {
			complete, read := asked.Add(-some()), asked.Add(some())
			k := api.SiteCopy{AgeMs: api.Ms(read.Sub(complete).Truncate(time.Millisecond))}
			if random.IntN(20) == 0 {
				k.AgeMs, unknown = api.NotKnown, true
			}
			if complete.Before(oldest) {
				oldest = complete
			}
			lost := possibleLoss(&k, asked, now, siteClock{})
			addOutcome(&sum, &api.Outcome{Lost: &lost})
		}
		if stated := sum.Lost.AgeMs.D(); sum.Lost.None() || unknown != (stated < 0) || !unknown && stated < now.Sub(oldest) {
			t.Fatalf("round %d: stated %v, real %v, an age is unknown: %v", round, stated, now.Sub(oldest), unknown)
		}
	}
}

func TestWhichCopyTakesAService(t *testing.T) {
	db := &snapshot.Shared{SiteService: api.SiteService{Name: "db", Active: "a"}, Spec: &cluster.ServiceSpec{}, SpareNodes: []string{"silent", "cut", "near", "newest", "partial"}}
	all := survey{}
	for _, k := range []api.SiteCopy{
		{Node: "cut", State: "away", Position: api.Position{Epoch: 1, Sequence: 90}},
		{Node: "near", State: "behind", Position: api.Position{Epoch: 2, Sequence: 7}},
		{Node: "newest", State: "follows", Position: api.Position{Epoch: 2, Sequence: 8}},
		{Node: "partial", State: "resync", Unable: "it is not whole", Position: api.Position{Epoch: 2, Sequence: 9}},
	} {
		k.Service = "db"
		all[k.Node] = &api.SiteStatus{Copies: []api.SiteCopy{k}}
	}
	for newest, want := range map[bool]string{true: "newest", false: "near"} {
		if heir, _ := all.taker(db, newest); heir == nil || heir.Node != want {
			t.Errorf("got %+v, want %s", heir, want)
		}
	}
	db.SpareNodes = []string{"silent", "partial"}
	if heir, why := all.taker(db, true); heir != nil || why != "silent: it is unreachable; partial: it is not whole" {
		t.Errorf("got %+v: %s", heir, why)
	}
}

func TestAStoppedServiceMovesOnlyToACopyThatHasAll(t *testing.T) {
	db := &snapshot.Shared{SiteService: api.SiteService{Name: "db"}, InSync: []string{"a", "b"}}
	for _, x := range []struct {
		last map[string]uint64
		want bool
	}{
		{map[string]uint64{"a": 100, "b": 90, "c": 100}, true},
		{map[string]uint64{"a": 100, "b": 90, "c": 90}, false},
		{map[string]uint64{"a": 100, "b": 90, "c": 101}, false},
		{map[string]uint64{"b": 90, "c": 90}, false},
		{map[string]uint64{"a": 0, "b": 0, "c": 0}, false},
	} {
		all := survey{}
		for node, last := range x.last {
			all[node] = &api.SiteStatus{Copies: []api.SiteCopy{{Service: "db", Node: node, Position: api.Position{Sequence: last}}}}
		}
		if all.hasAll(db, "c") != x.want {
			t.Errorf("%v: want %v", x.last, x.want)
		}
	}
}
