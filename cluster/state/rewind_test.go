package state

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
)

// withVolume is a cluster whose service web has a volume, and is active on a in epoch 1.
func withVolume(t *testing.T, change func(*cluster.ServiceSpec)) *State {
	s := group(t)
	s.FeatureLevel = FeatureLevel
	spec := &cluster.Spec{Profile: "fast", Services: []cluster.ServiceSpec{{Name: "web", Nodes: []string{"a", "b"}, Volumes: []cluster.VolumeSpec{{Name: "data"}}}}}
	change(&spec.Services[0])
	compiled, err := spec.Encode()
	if err != nil {
		t.Fatal(err)
	}
	must(t, s, &Command{SpecApply: &SpecApply{Base: 1, Compiled: compiled}})
	grantWeb(t, s, 1)
	return s
}

func grantWeb(t *testing.T, s *State, to cluster.MemberNo) Outcome {
	t.Helper()
	l := &s.Services[0].Lock
	return must(t, s, &Command{Grant: &Grant{Service: 1, Grant: lock.Grant{Epoch: l.Epoch, To: lock.Holder{Node: to, Inc: 1}, TTL: 1e9,
		Promises: []lock.Promise{{Node: 1, Inc: 1}, {Node: 2, Inc: 1}}}}})
}

func rewindRequest(number uint64, epoch cluster.Epoch, node cluster.MemberNo) *Command {
	return &Command{Who: "alice", Rewind: &Rewind{Service: "web", Request: &RewindRequest{Number: number, Epoch: epoch, Node: node, ToSeq: 5}}}
}

func rewindResult(attempt, grant cluster.Epoch, outcome cluster.RewindOutcome) *Command {
	return &Command{Rewind: &Rewind{Service: "web", Result: &cluster.RewindResult{Number: 1, Attempt: attempt, Grant: grant, Outcome: outcome, Why: "disk full"}}}
}

func TestARewindIsRefusedWithItsReason(t *testing.T) {
	plain := func(*cluster.ServiceSpec) {}
	for _, x := range []struct {
		want    string
		spec    func(*cluster.ServiceSpec)
		before  func(*State)
		request *Command
	}{
		{"no volumes", func(v *cluster.ServiceSpec) { v.Volumes = nil }, nil, rewindRequest(1, 1, 1)},
		{"memory regions", func(v *cluster.ServiceSpec) { v.Memories = []cluster.MemorySpec{{Name: "m"}} }, nil, rewindRequest(1, 1, 1)},
		{"hanode upgrade finish", plain, func(s *State) { s.FeatureLevel = 4 }, rewindRequest(1, 1, 1)},
		{"requested by alice, is still in progress", plain, func(s *State) { must(t, s, rewindRequest(1, 1, 1)) }, rewindRequest(2, 1, 1)},
		{"has moved", plain, func(s *State) { grantWeb(t, s, 1) }, rewindRequest(1, 1, 1)},
		{"b cannot take over", plain, nil, rewindRequest(1, 1, 2)},
		{"could not be applied: disk full", plain, func(s *State) {
			must(t, s, rewindRequest(1, 1, 1))
			grantWeb(t, s, 1)
			must(t, s, rewindResult(2, 2, cluster.RewindFailed))
		}, rewindRequest(2, 2, 1)},
	} {
		s := withVolume(t, x.spec)
		if x.before != nil {
			x.before(s)
		}
		if o := apply(t, s, x.request); o.Err() == nil || !strings.Contains(o.Text, x.want) {
			t.Errorf("%+v, want %q", o, x.want)
		}
	}
}

func TestOnlyTheLatestTenureReportsTheResultOfARewind(t *testing.T) {
	s := withVolume(t, func(*cluster.ServiceSpec) {})
	must(t, s, rewindRequest(1, 1, 1))
	if o := grantWeb(t, s, 1); !o.Rewinding || !s.Services[0].Rewind.Pending().MayStage() {
		t.Fatalf("the first grant is not the attempt: %+v", s.Services[0].Rewind)
	}
	grantWeb(t, s, 1)
	s = s.Clone()
	if r := s.Services[0].Rewind; r.Pending().MayStage() || apply(t, s, rewindResult(2, 2, cluster.NotRewound)).Err() == nil {
		t.Fatalf("after the second grant: %+v", r)
	}
	must(t, s, rewindResult(2, 3, cluster.Rewound))
	if text := s.Events[len(s.Events)-1].Text; !strings.Contains(text, "before-rewind-1") || grantWeb(t, s, 1).Rewinding {
		t.Errorf("after the result: %s", text)
	}
}

func TestAWitnessCannotRequestARewind(t *testing.T) {
	if FromWitness(rewindRequest(1, 1, 1), "w") == nil {
		t.Error("it was accepted")
	}
}

func TestARecoveredClusterDoesNotCarryOutAnOldRequest(t *testing.T) {
	s := withVolume(t, func(*cluster.ServiceSpec) {})
	must(t, s, rewindRequest(1, 1, 1))
	must(t, s, &Command{Fork: &Fork{ClusterID: "new", Keep: s.Members[0].ID}})
	if r := s.Services[0].Rewind; r.Running() {
		t.Errorf("the next grant would rewind the service: %+v", r)
	}
}

func TestTheVolumesAndTheArchiveStayDuringARewind(t *testing.T) {
	for _, x := range []struct {
		change  func(*cluster.ServiceSpec)
		refused bool
	}{
		{func(v *cluster.ServiceSpec) { v.Volumes = nil }, true},
		{func(v *cluster.ServiceSpec) { v.Rewind = nil }, true},
		{func(v *cluster.ServiceSpec) { v.Rewind = &cluster.RewindSpec{MaxSize: 1 << 30} }, false},
	} {
		s := withVolume(t, func(v *cluster.ServiceSpec) { v.Rewind = &cluster.RewindSpec{} })
		must(t, s, rewindRequest(1, 1, 1))
		next := cluster.Spec{Profile: "fast", Services: []cluster.ServiceSpec{*s.Compiled().Service("web")}}
		x.change(&next.Services[0])
		compiled, _ := next.Encode()
		if o := apply(t, s, &Command{SpecApply: &SpecApply{Base: s.Spec.N, Compiled: compiled}}); strings.Contains(o.Text, "being rewound") != x.refused || (o.Err() != nil) != x.refused {
			t.Errorf("%+v: %+v", next.Services[0], o)
		}
	}
}

func TestTheDecisionOfARewindWithoutUndoNamesItsLoss(t *testing.T) {
	s, request := withVolume(t, func(*cluster.ServiceSpec) {}), rewindRequest(1, 1, 1)
	s.FeatureLevel, request.Rewind.Request.NoUndo = cluster.LevelEvidence, true
	must(t, s, request)
	grantWeb(t, s, 1)
	s.Decisions, s.Services[0].LastMove = []Decision{{ID: 1, Lost: "no acknowledged writes"}}, 1
	if must(t, s, rewindResult(2, 2, cluster.Rewound)); !strings.Contains(s.Decisions[0].Lost, "--no-undo") {
		t.Errorf("data lost: %s", s.Decisions[0].Lost)
	}
}

func TestAFailedRewindInPlaceKeepsItsArchives(t *testing.T) {
	for _, x := range []struct {
		level                    uint64
		inPlace, failed, refused bool
		next                     *cluster.RewindSpec
	}{
		{6, true, true, true, nil},
		{6, true, true, true, &cluster.RewindSpec{Dir: "/other"}},
		{6, true, true, true, &cluster.RewindSpec{Nodes: []string{"b"}}},
		{6, true, true, false, &cluster.RewindSpec{MinFree: 1}},
		{6, false, true, false, nil},
		{6, false, false, true, &cluster.RewindSpec{Nodes: []string{"b"}}},
		{5, false, false, false, &cluster.RewindSpec{Nodes: []string{"b"}}},
	} {
		s, request := withVolume(t, func(v *cluster.ServiceSpec) { v.Rewind = &cluster.RewindSpec{} }), rewindRequest(1, 1, 1)
		s.FeatureLevel, request.Rewind.Request.NoUndo, request.Rewind.Request.InPlace = x.level, x.inPlace, x.inPlace
		must(t, s, request)
		if grantWeb(t, s, 1); x.failed {
			must(t, s, rewindResult(2, 2, cluster.RewindFailed))
		}
		next := cluster.Spec{Services: []cluster.ServiceSpec{*s.Compiled().Service("web")}}
		next.Services[0].Rewind = x.next
		compiled, _ := next.Encode()
		if o := apply(t, s, &Command{SpecApply: &SpecApply{Base: s.Spec.N, Compiled: compiled}}); (o.Err() != nil) != x.refused {
			t.Errorf("%+v: %+v", x, o)
		}
		compiled, _ = new(cluster.Spec).Encode()
		must(t, s, &Command{SpecApply: &SpecApply{Base: s.Spec.N, Compiled: compiled, Remove: []string{"web"}}})
	}
}
