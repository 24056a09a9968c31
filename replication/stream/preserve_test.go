package stream

import (
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/loss"
)

// A repair from an older active, as after "hanode force", would destroy the preserved state.
func TestAReplicaInRepairIsHeldAgainstAnOlderActive(t *testing.T) {
	first := replication.History{{Epoch: 1, Gen: 1, First: 1}}
	activeFrom := func(seq uint64) *hello {
		return &hello{Leads: true, Epoch: 2, Gen: 1, Origin: "o", Last: 200, History: first.Add(cluster.Position{Epoch: 2, Gen: 1, Seq: seq})}
	}
	p := journal.Preserved{Pos: first.Last(100), Shared: 100, History: first, Origin: "o"}
	s := &standbyCopy{copyRun: &copyRun{cfg: Config{Journal: newGroup(t, 1).nodes[0].j}}}
	s.disk.state = journal.State{Inconsistent: true, Preserved: &p}
	held := func(active *hello) bool { return loss.WhyHeld(s.atStakeLocked(), active.asReplica("active"), 2) != "" }
	recreated := activeFrom(150)
	recreated.History[len(recreated.History)-1].NewVolumes = "logs"
	if p.Filled = []string{"logs"}; !held(recreated) {
		t.Error("it gives up the preserved files of an earlier volume")
	}
	p.History = first.Append(replication.Turn{Epoch: 1, Gen: 2, First: 101, NewVolumes: "logs"})
	if held(recreated) {
		t.Error("it is held for files that its divergent set has saved")
	}
	older := activeFrom(51)
	if held(activeFrom(150)) || !held(older) {
		t.Fatal("it must follow an active that has its preserved state, and no other")
	}
	if s.disk.state.Discard = &p.Pos; held(older) {
		t.Error("it is held although the operator has released it")
	}
	st := resyncAfter(older.History, older.Last)
	st.Origin = "o"
	if s.disk.state.Discard, s.disk.state.Preserved = nil, sharedWith(p, st); held(older) {
		t.Error("it is held for operations that it has already saved or discarded")
	}
}

func TestTheLagOfADistrustedRemoteReplicaIsUnknown(t *testing.T) {
	s := &standbyCopy{copyRun: &copyRun{cfg: Config{Journal: newGroup(t, 1).nodes[0].j}}}
	s.away, s.reach.At = new(cluster.Source), 5
	for _, s.disk.state.Distrusted = range []string{"", "changed"} {
		if _, known := s.reachLocked().Age(9); known != (s.disk.state.Distrusted == "") {
			t.Errorf("distrusted %q, but known is %v", s.disk.state.Distrusted, known)
		}
	}
}

func TestAnAlteredActiveHoldsAReplicaOfAnOlderVersion(t *testing.T) {
	s := newGroup(t, 1).nodes[0].s
	h := replication.History{{Epoch: 1, First: 1}, {Epoch: 2, First: 6, Promise: replication.Promise{Altered: true}}}
	sends := func(last uint64, peer hello) bool {
		return s.maySendTo(&hello{Leads: true, History: h.Cut(last)}, &peer)
	}
	if sends(9, hello{}) || !sends(5, hello{}) || !sends(9, hello{Gated: true}) {
		t.Error("it must refuse only an older version, and only after the altered turn")
	}
}
