package survey

import (
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

func TestWhichCopyTakesAService(t *testing.T) {
	db := &snapshot.Shared{SiteService: api.SiteService{Name: "db", Active: "a"}, Spec: &cluster.ServiceSpec{}, SpareNodes: []string{"silent", "cut", "near", "newest", "partial"}}
	all := Views{}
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
		if heir, _ := all.Taker(db, newest); heir == nil || heir.Node != want {
			t.Errorf("got %+v, want %s", heir, want)
		}
	}
	db.SpareNodes = []string{"silent", "partial"}
	if heir, why := all.Taker(db, true); heir != nil || why != "silent: it is unreachable; partial: it is not whole" {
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
		all := Views{}
		for node, last := range x.last {
			all[node] = &api.SiteStatus{Copies: []api.SiteCopy{{Service: "db", Node: node, Position: api.Position{Sequence: last}}}}
		}
		if all.hasAll(db, "c") != x.want {
			t.Errorf("%v: want %v", x.last, x.want)
		}
	}
}
