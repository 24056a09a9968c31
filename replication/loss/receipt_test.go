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
		"no receipt":                  {cluster.Position{}, replication.Promise{}, Nothing},
		"replicated":                  {cluster.Position{Epoch: 1, Seq: 5}, failover, Nothing},
		"a receipt from before force": {cluster.Position{Epoch: 1, Seq: 5}, replication.Promise{}, Unknown},
		"a receipt from after force":  {cluster.Position{Epoch: 2, Gen: 2, Seq: 7}, replication.Promise{}, Nothing},
		"in flight at a failover":     {cluster.Position{Epoch: 1, Seq: 7}, failover, Nothing},
		"left behind by force":        {cluster.Position{Epoch: 1, Seq: 7}, replication.Promise{}, Unknown},
		"written alone":               {cluster.Position{Epoch: 1, Gen: 1, Seq: 7}, failover, Unknown},
		"replicated, then replaced":   {cluster.Position{Epoch: 1, Seq: 5}, replication.Promise{Altered: true}, Unknown},
	} {
		h := replication.History{{Epoch: 1, First: 1, Promise: replication.Promise{Replicated: replication.AllSynced}}, {Epoch: 2, Gen: 2, First: 6, Promise: c.next}}
		inv := Inventory{Service: "db", Replicas: []Replica{{Node: "a", Reached: c.reached},
			{Node: "b", Reachable: true, HasData: true, Consistent: true, Active: true, History: h, Position: h.Last(9)}}}
		if got := Assess(inv, Action{Kind: Delete, Nodes: []string{"a"}}); got.Verdict != c.want {
			t.Errorf("%s: %s", name, got.Sentence)
		}
	}
}

func TestOnlyReplicasOnTheSameSideOfAnAlterationProveEachOther(t *testing.T) {
	h := replication.History{{Epoch: 1, Gen: 1, First: 1}, {Epoch: 2, Gen: 2, First: 6, Promise: replication.Promise{Altered: true}}}
	at := func(node string, seq uint64) Replica {
		return Replica{Node: node, Reachable: true, HasData: true, Consistent: true, History: h.Cut(seq), Position: h.Last(seq)}
	}
	for seq, want := range map[uint64]bool{5: false, 7: true} {
		r := at("a", seq)
		r.Consistent, r.NoHistory, r.History, r.Damaged = false, true, nil, &r.Position // it has lost its state
		deletion := Assess(Inventory{Replicas: []Replica{r, at("b", 9)}}, Action{Kind: Delete, Nodes: []string{"a"}})
		if held := WhyHeld(r, at("b", 9), 2); deletion.Safe() != want || (held == "") != want {
			t.Errorf("at %d: %s; held: %q", seq, deletion.Sentence, held)
		}
	}
	noJournal, changed := Replica{Node: "a", Reachable: true, Distrusted: "older", Reached: h.Last(5)}, at("c", 5)
	changed.Distrusted = "changed"
	if Assess(Inventory{Replicas: []Replica{noJournal, at("b", 9), changed}}, Action{Kind: Delete, Nodes: []string{"a"}}).Safe() {
		t.Error("a distrusted replica counts as proof")
	}
}

func TestAReceiptProvesNothingAcrossAnAsynchronousFailover(t *testing.T) {
	h := replication.History{{Epoch: 1, Gen: 1, First: 1}, {Epoch: 2, Gen: 2, First: 6, Promise: replication.Promise{Inherited: replication.AllAcknowledged}}}
	if active := (Replica{History: h, Position: h.Last(9)}); active.accountsFor(&Replica{Reached: h.Last(3)}) {
		t.Error("the writes after the receipt are not considered")
	}
}

func TestFilesInARecreatedVolumeHoldAReplicaUnlessItsOwnTurnWroteThem(t *testing.T) {
	at := func(node string, epoch cluster.Epoch, seq uint64) Replica {
		h := replication.History{{Epoch: 1, First: 1}, {Epoch: epoch, First: 6, NewVolumes: "logs"}}.Cut(seq)
		return Replica{Node: node, Reachable: true, HasData: true, Consistent: true, History: h, Position: h.Last(seq), JournalFrom: 1, Filled: []string{"logs"}}
	}
	source, damaged := at("b", 3, 9), at("a", 2, 5)
	damaged.Consistent, damaged.Damaged = false, &damaged.Position
	if WhyHeld(damaged, source, 3) == "" {
		t.Error("a damaged replica loses the earlier volume")
	}
	if why := WhyHeld(at("a", 2, 8), source, 3); why != "" {
		t.Errorf("held although a divergent set can save the files: %s", why)
	}
}
