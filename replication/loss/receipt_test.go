package loss

import (
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
)

func TestAReplicaThatCannotBeOpenedIsJudgedByItsReceipt(t *testing.T) {
	failover := replication.Promise{Inherited: replication.AllSynced}
	for name, c := range map[string]struct {
		reached cluster.Position
		next    replication.Promise
		want    Verdict
	}{
		"no receipt":                {cluster.Position{}, replication.Promise{}, Nothing},
		"replicated":                {cluster.Position{Epoch: 1, Seq: 5}, replication.Promise{}, Nothing},
		"in flight at a failover":   {cluster.Position{Epoch: 1, Seq: 7}, failover, Nothing},
		"left behind by force":      {cluster.Position{Epoch: 1, Seq: 7}, replication.Promise{}, Unknown},
		"written alone":             {cluster.Position{Epoch: 1, Gen: 1, Seq: 7}, failover, Unknown},
		"replicated, then replaced": {cluster.Position{Epoch: 1, Seq: 5}, replication.Promise{Altered: true}, Unknown},
	} {
		h := replication.History{{Epoch: 1, First: 1, Promise: replication.Promise{Replicated: replication.AllSynced}}, {Epoch: 2, First: 6, Promise: c.next}}
		inv := Inventory{Service: "db", Replicas: []Replica{{Node: "a", Reached: c.reached},
			{Node: "b", Reachable: true, HasData: true, Consistent: true, Active: true, History: h, Position: h.Last(9)}}}
		if got := Assess(inv, Action{Kind: Delete, Nodes: []string{"a"}}); got.Verdict != c.want {
			t.Errorf("%s: %s", name, got.Sentence)
		}
	}
}
