package loss

import (
	"slices"
	"testing"

	"github.com/hanode/hanode/cluster"
)

func with(r Replica, change func(*Replica)) Replica {
	change(&r)
	return r
}

func active(r *Replica)       { r.Active, r.InSync, r.Holder = true, true, true }
func standby(r *Replica)      { r.InSync, r.Following = true, true }
func following(r *Replica)    { r.Following = true }
func inconsistent(r *Replica) { r.Consistent = false }
func remote(r *Replica)       { r.Site = "lyon" }

// A standby must leave the in-sync set before "volume replace", and the active then starts a new generation.
func TestADisconnectedStandbyIsComparedWithAnActiveOfAnOlderVersion(t *testing.T) {
	older := Replica{Site: "paris", Node: "b", Reachable: true, HasData: true, Consistent: true, NoHistory: true, Active: true,
		Position: cluster.Position{Epoch: 2, Gen: 2, Seq: 21}}
	for _, c := range []struct {
		name    string
		change  func(*Replica)
		verdict Verdict
	}{
		{"a later generation of the same epoch", func(*Replica) {}, Nothing},
		{"a later epoch", func(r *Replica) { r.Position.Epoch++ }, Unknown},
		{"an earlier generation", func(r *Replica) { r.Position.Gen = 0 }, Unknown},
		{"a later generation that cannot follow the standby's last operation", func(r *Replica) { r.Position.Seq = 20 }, Unknown},
		{"another site", remote, Unknown},
		{"another origin", func(r *Replica) { r.Origin = "y" }, Unknown},
	} {
		inv := Inventory{Service: "db", Replicas: []Replica{at("a", 20, 1, 1, 2, 11), with(older, c.change)}}
		if got := Assess(inv, Action{Kind: Delete, Nodes: []string{"a"}}); got.Verdict != c.verdict {
			t.Errorf("%s: %v (%s), want %v", c.name, got.Verdict, got.Sentence, c.verdict)
		}
	}
}

func TestAssess(t *testing.T) {
	on := func(kind Kind) Action { return Action{Kind: kind, Nodes: []string{"a"}, Source: "b"} }
	saving := Action{Kind: Overwrite, Nodes: []string{"a"}, Source: "b", SaveDivergent: true}
	set := DivergentSet{Name: "s", Last: cluster.Position{Epoch: 1, Gen: 1, Seq: 9}, Operations: 4}
	withSet := func(r *Replica) { r.Divergent = []DivergentSet{set} }
	journalFrom := func(seq uint64) func(*Replica) { return func(r *Replica) { r.JournalFrom = seq } }
	dead := Replica{Site: "paris", Node: "a"}
	for _, c := range []struct {
		name     string
		a, b     Replica
		action   Action
		verdict  Verdict
		sentence string
	}{
		{"a later epoch does not contain a longer tail", at("a", 20, 1, 1), at("b", 30, 1, 1, 2, 11), on(Remove), Lost,
			"10 operations of db on a that no remaining replica has"},
		{"a start without writes adds no data", at("a", 11, 1, 1, 2, 11), at("b", 10, 1, 1), on(Remove), Nothing, "nothing: the data for db is also on b"},
		{"a rebuilt site has the same positions", at("a", 10, 1, 1), with(at("b", 50, 1, 1), func(r *Replica) { r.Origin = "y" }), on(Overwrite), Lost,
			"all data for db on a, which no remaining replica has"},
		{"a holder that does not report is no evidence", at("a", 10, 1, 1), Replica{Node: "b", Holder: true, InSync: true}, on(Delete), Unknown,
			"unknown: the only reachable consistent replica of db, on a; b is unreachable"},
		{"an inconsistent replica is no evidence", at("a", 10, 1, 1), with(at("b", 10, 1, 1), inconsistent), on(Invalidate), Lost, "the only consistent replica of db, on a"},
		{"a released replica is no evidence", at("a", 10, 1, 1), with(at("b", 10, 1, 1), func(r *Replica) { r.Released = true }), on(Delete), Lost,
			"the only consistent replica of db, on a"},
		{"a preserved state is evidence", at("a", 10, 1, 1), with(with(at("b", 10, 1, 1), inconsistent), func(r *Replica) { r.Preserved = true }), on(Delete), Nothing,
			"nothing: the data for db is also on b"},
		{"a repair that preserves the state", at("a", 10, 1, 1), Replica{Node: "b"}, Action{Kind: Invalidate, Nodes: []string{"a"}, Preserve: true}, Nothing,
			"nothing: no usable data for db is discarded"},
		{"a dead node next to the active", dead, with(at("b", 10, 1, 1), active), on(Remove), Nothing,
			"unknown: the current data for db is on b, but a could not be checked for divergent writes"},
		{"a dead node next to a replica that is not in sync", dead, at("b", 10, 1, 1), on(Remove), Unknown,
			"unknown: a is unreachable and may have writes of db that no other replica has"},
		{"an unconfirmed site knows nothing of the other", with(dead, remote), with(at("b", 10, 1, 1), func(r *Replica) { r.InSync, r.Unconfirmed = true, true }), on(Remove), Unknown,
			"unknown: a is unreachable and may have writes of db that no other replica has"},
		{"the active is ahead of its synchronous standby", with(at("a", 15, 1, 1), active), with(at("b", 10, 1, 1), standby), on(Remove), Nothing,
			"nothing: the data for db is also on b"},
		{"the active does not wait for its standby", with(at("a", 10, 1, 1), active), with(at("b", 10, 1, 1), following), on(Remove), Unknown,
			"unknown: a is writing to db and no remaining replica is in sync"},
		{"the journal reaches the fork", with(at("a", 20, 1, 1), journalFrom(11)), at("b", 30, 1, 1, 2, 11), saving, Nothing,
			"nothing: 10 operations of db will be saved as divergent writes"},
		{"the journal does not reach the fork", with(at("a", 20, 1, 1), journalFrom(12)), at("b", 30, 1, 1, 2, 11), saving, Lost,
			"10 operations of db on a that no remaining replica has"},
		{"another node has saved such writes", at("a", 9, 1, 1), with(at("b", 30, 1, 1, 2, 6), withSet), saving, Lost,
			"4 operations of db on a that no remaining replica has, unless they are in the divergent set s on b"},
		{"another node has saved earlier writes", at("a", 20, 1, 1), with(at("b", 30, 1, 1, 2, 11), withSet), saving, Lost,
			"10 operations of db on a that no remaining replica has"},
		{"a trimmed history", at("a", 10, 1, 1), at("b", 5000, 7, 4000), on(Delete), Unknown,
			"unknown: all data for db on a, which no remaining replica is known to have; the replica on b cannot be compared because a history is missing"},
		{"a divergent set leaves with its node", with(at("a", 10, 1, 1), withSet), at("b", 10, 1, 1), on(Remove), Lost, "1 divergent set of db saved on a"},
		{"a divergent set stays when its replica is deleted", with(at("a", 10, 1, 1), withSet), at("b", 10, 1, 1), on(Delete), Nothing, "nothing: the data for db is also on b"},
		{"a divergent set exists twice", with(at("a", 10, 1, 1), withSet), with(at("b", 10, 1, 1), withSet), on(Remove), Nothing, "nothing: the data for db is also on b"},
	} {
		got := Assess(Inventory{Service: "db", Replicas: []Replica{c.a, c.b}}, c.action)
		if got.Verdict != c.verdict || got.Sentence != c.sentence {
			t.Errorf("%s: %v, %q; want %v, %q", c.name, got.Verdict, got.Sentence, c.verdict, c.sentence)
		}
	}
}

func TestASiteLosesItsOnlyUsableReplica(t *testing.T) {
	inv := Inventory{Service: "db", Replicas: []Replica{with(at("a", 10, 1, 1), active), with(at("c", 9, 1, 1), remote)}}
	action := Action{Kind: Overwrite, Nodes: []string{"c"}, Source: "a"}
	if got := Assess(inv, action); !got.Safe() || !slices.Equal(got.SitesWithoutReplica, []string{"lyon"}) {
		t.Errorf("without a preserved state: %+v", got)
	}
	action.Preserve = true
	if got := Assess(inv, action); !got.Safe() || len(got.SitesWithoutReplica) > 0 {
		t.Errorf("with a preserved state: %+v", got)
	}
}

func TestAServiceThatNeverRanHasNothingToLose(t *testing.T) {
	inv := Inventory{Service: "db", NeverStarted: true, Replicas: []Replica{{Node: "a"}, {Node: "b", Reachable: true, Consistent: true}}}
	if got := Assess(inv, Action{Kind: Remove, Nodes: []string{"a"}}); !got.Safe() {
		t.Errorf("%+v", got)
	}
}
