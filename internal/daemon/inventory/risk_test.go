package inventory

import (
	"errors"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/daemontest"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/loss"
)

func TestTheWorstAnswerDecidesTheRisk(t *testing.T) {
	safe := loss.Answer{Verdict: loss.Nothing, WhySafe: "b has it"}
	lost, unknown := loss.Answer{Verdict: loss.Lost, Operations: 3, Sentence: "three"}, loss.Answer{Sentence: "maybe"}
	expect(t, show(RiskOf()), "no replica is affected Verdict:nothing")
	expect(t, show(RiskOf(safe)), "{Text:nothing, because b has it Verdict:nothing}")
	expect(t, show(RiskOf(safe, safe, safe, safe)), "all 4 services were checked")
	expect(t, show(RiskOf(safe, lost, unknown)), "{Operations:3 Unknown:true Text:three. Also maybe Verdict:lost}")
}

func TestARefusalSaysHowToKeepTheData(t *testing.T) {
	withSet := replica("a", 9)
	withSet.Divergent = []loss.DivergentSet{{Name: "s1", Operations: 2, Last: cluster.Position{Epoch: 7, Seq: 2}}}
	unrelated := active("b", 5)
	unrelated.Origin = "other"
	for want, replicas := range map[string][]loss.Replica{
		"add another node to db":          {replica("a", 9)},
		"bring b back; start the service": {replica("a", 9), {Node: "b"}},
		"start the service":               {replica("a", 9), replica("b", 5)},
		"let another replica catch up":    {active("a", 9), replica("b", 5)},
		"find out why a replica":          {replica("a", 9), unrelated},
		"merge or discard":                {withSet, replica("b", 9)},
	} {
		g := Guard{What: "removal"}
		g.Assess(loss.Inventory{Service: "db", Replicas: replicas}, loss.Action{Kind: loss.Remove, Nodes: []string{"a"}})
		expect(t, daemontest.Result(nil, g.Check(api.Order{})), "error(refused) removal refused", "do: "+want,
			"instead, repeat the command with --discard db")
	}
}

func TestARefusalSaysHowToKeepTheDataOfADatabase(t *testing.T) {
	const saved = "/db.hanode/divergent"
	primary := loss.Replica{Node: "a", Native: true, Reachable: true, HasData: true, Consistent: true, InSync: true, Active: true}
	stopped := primary
	stopped.Active = false
	one, two := []loss.DivergentSet{{Name: saved + "/1"}}, []loss.DivergentSet{{Name: saved + "/1"}, {Name: saved + "/2"}}
	for _, c := range []struct {
		a, b     loss.Replica
		risk, do string
	}{
		{primary, loss.Replica{Reachable: true, Following: true, Divergent: one}, "the divergent data of db that b has saved in " + saved + "/1", "review " + saved + "/1 on b"},
		{primary, loss.Replica{Why: "it is cloning", Divergent: two}, "the divergent data of db that b has saved in " + saved, "review " + saved + " on b"},
		{primary, loss.Replica{Reachable: true, Distrusted: "it is another one. Move it"}, "unknown: b may have commits of db that no remaining replica has (it is another one)", "let b follow"},
		{primary, loss.Replica{Unsaved: "forced", Divergent: one}, "saved in " + saved + "/1; b may have commits of db that no remaining replica has (forced)", "let b follow"},
		{stopped, loss.Replica{Reachable: true, InSync: true, Unsaved: "not a standby"}, "b may have commits of db", "start the service"},
	} {
		g := Guard{What: "removal"}
		c.b.Node, c.b.Native = "b", true
		g.Assess(loss.Inventory{Service: "db", Replicas: []loss.Replica{c.a, c.b}}, loss.Action{Kind: loss.Remove, Nodes: []string{"b"}})
		expect(t, daemontest.Result(nil, g.Check(api.Order{})), "error(refused)", c.risk, "do: "+c.do, "!hanode volume", "!damaged")
	}
}

func TestOnlyADeclaredLossIsAccepted(t *testing.T) {
	g := Guard{Command: "hanode wipe", Answers: []loss.Answer{{Service: "web", Verdict: loss.Nothing}, {Service: "db", Sentence: "all"}}}
	declared := api.Order{Discard: []string{"db"}}
	if err := errors.Join(g.Check(declared), g.Check(api.Order{Plan: true})); err != nil {
		t.Error(err)
	}
	expect(t, show(g.Fill(new(api.Plan), api.Order{})),
		"will be refused: to discard this data, run hanode wipe --discard db] Discard:[db]")
	expect(t, show(g.Fill(new(api.Plan), declared), g.Discarded()), "!Warnings:", "; discarded: all")
}

func TestAPromotionNamesANewerReplica(t *testing.T) {
	inv := loss.Inventory{Service: "db", Replicas: []loss.Replica{replica("a", 5), replica("b", 9)}}
	if p := PromotionOf(inv, "a"); p.Operations != 4 || p.Target.Position.Seq != 5 || p.Newer == nil || p.Newer.Node != "b" {
		t.Errorf("a: %+v", p)
	}
	if p := PromotionOf(inv, "b"); !p.Safe() || p.Newer != nil {
		t.Errorf("b: %+v", p)
	}
}

func TestARestoreNeverClaimsThatDataIsSafe(t *testing.T) {
	when := daemontest.Cases(t, newRig, func(r *rig) string { return show(RestoreRisk(r.State(), "a")) })
	when("two sites", nil, "Verdict:unknown", "[the replica of db on x at lyon may be newer")
	when("away", func(r *rig) { r.MoveAway("db") }, "Verdict:unknown} []")
	when("one node", func(r *rig) { r.ApplySpec(strings.Replace(daemontest.DB, `, "b"`, "", 1)) },
		"the data on a was not examined")
	when("no data", func(r *rig) { r.ApplySpec(daemontest.Web) }, "Verdict:nothing")
}

func TestRemovingADeadNodeAfterALossyFailoverHasAnUnknownRisk(t *testing.T) {
	const synced = replication.AllSynced
	for name, x := range map[string]struct {
		replicated, inherited replication.Guarantee
		want                  string
	}{
		"synchronous":  {synced, synced, "a could not be checked for divergent writes Verdict:unknown"},
		"forced":       {synced, 0, "an earlier failover gave up Verdict:unknown"},
		"asynchronous": {0, synced, "an earlier failover gave up Verdict:unknown"},
	} {
		b := active("b", 9)
		b.History = replication.History{
			{Epoch: 1, Gen: 1, First: 1, Promise: replication.Promise{Replicated: x.replicated}},
			{Epoch: 2, Gen: 2, First: 5, Promise: replication.Promise{Inherited: x.inherited}},
		}
		var g Guard
		g.Assess(loss.Inventory{Service: "db", Replicas: []loss.Replica{{Node: "a"}, b}}, loss.Action{Kind: loss.Remove, Nodes: []string{"a"}})
		expect(t, show(g.Fill(new(api.Plan), api.Order{})), x.want, "!Discard:")
		if err := g.Check(api.Order{}); err != nil {
			t.Errorf("%s: the loss was already accepted, but the removal is refused: %v", name, err)
		}
	}
}

func TestAnUncheckedNodeIsNamedOnceForManyServices(t *testing.T) {
	var g Guard
	for range 20 {
		g.Assess(loss.Inventory{Service: "db", Replicas: []loss.Replica{{Node: "a"}, active("b", 9)}}, loss.Action{Kind: loss.Remove, Nodes: []string{"a"}})
	}
	expect(t, show(RiskOf(g.Answers...))+g.Discarded(), "unknown: a could not be checked", "Verdict:unknown", "!Also", "!discarded")
}
