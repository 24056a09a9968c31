package state

import (
	"reflect"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/ticket"
)

func TestARestoreDerivesWhatApplyDerives(t *testing.T) {
	compiled, _ := (&cluster.Spec{Services: []cluster.ServiceSpec{{Name: "db", Nodes: []string{"a"}, Drill: &cluster.DrillSpec{},
		Volumes: []cluster.VolumeSpec{{Name: "data"}}}}}).Encode()
	found := func(level uint64, from *Restored) *State {
		s := new(State)
		must(t, s, &Command{Init: &Init{ClusterID: "id", Level: level, Restored: from}})
		must(t, s, &Command{MemberAdd: &MemberAdd{Member: Member{ID: id(1), Name: "a", Role: cluster.RoleNode}}})
		must(t, s, &Command{Join: &Join{ID: id(1), Inc: 1, Level: FeatureLevel}})
		return s
	}
	old := found(KnowsMachines, nil)
	must(t, old, &Command{SpecApply: &SpecApply{Compiled: compiled}})

	want, got := old.Services[0], found(FeatureLevel, old.Restore()).Services[0]
	if !got.AwaitsFirstStart() || want.AwaitsFirstStart() || got.Files != 3 || len(got.Jobs) != 1 {
		t.Fatalf("restored as %+v", got)
	}
	got.Stopped, got.StoppedBy, got.Files, got.VRID, got.Jobs[0].Rev = false, "", want.Files, want.VRID, want.Jobs[0].Rev
	got.Lock.Epoch, got.Lock.Gen = want.Lock.Epoch, want.Lock.Gen
	if !reflect.DeepEqual(got, want) {
		t.Errorf("restored as\n%+v, but applied as\n%+v", got, want)
	}

	byOlderVersion := found(KnowsMachines, old.Restore())
	if v := byOlderVersion.Services[0]; len(v.Jobs) != 0 || v.Files != 1 {
		t.Errorf("the log of an older version leads to another state: %+v", v)
	}
	must(t, byOlderVersion, &Command{Level: &Level{Level: cluster.LevelEvidence}})
	if len(byOlderVersion.Services[0].Jobs) != 1 {
		t.Error("the upgrade did not resume the schedule")
	}
}

func TestAMoveBetweenSitesIsNotARestore(t *testing.T) {
	v := Service{Files: 3}
	if v.Lock.Epoch = 1<<40 + 1; v.AwaitsFirstStart() {
		t.Error("a service that has arrived from the other site counts as restored")
	}
	if v.Lock.Epoch += forkEpochs; !v.AwaitsFirstStart() {
		t.Error("its restore is not recognized")
	}
}

func TestOnlyANewMemberOfARestoredClusterTakesThePlaceOfTheFirstNode(t *testing.T) {
	for _, history := range []string{"restored", "recovered", "replaced before the upgrade", "owned by the other site"} {
		s := new(State)
		must(t, s, &Command{Init: &Init{ClusterID: "id", Level: FeatureLevel, Restored: withVolume(t, func(*cluster.ServiceSpec) {}).Restore()}})
		must(t, s, &Command{MemberAdd: &MemberAdd{Member: Member{ID: id(1), Name: "a", Role: cluster.RoleNode}}})
		add := func(n byte, name, replace string) {
			must(t, s, &Command{TokenCreate: &Token{Hash: []byte{n}, Role: cluster.RoleNode, Until: 1 << 60, Replace: replace}})
			must(t, s, &Command{MemberAdd: &MemberAdd{TokenHash: []byte{n}, Member: Member{ID: cluster.NodeID{n, n}, Name: name, Role: cluster.RoleNode}}})
		}
		switch history {
		case "recovered":
			must(t, s, &Command{Fork: &Fork{ClusterID: "next", Keep: id(1)}})
		case "replaced before the upgrade":
			s.FeatureLevel = cluster.LevelEvidence - 1
		case "owned by the other site":
			s.Services[0].Lock.Ticket.Phase = ticket.Released
		}
		add(2, "b", "")
		add(3, "a", "a")
		s.FeatureLevel = FeatureLevel
		add(4, "c", "")
		if got := s.Services[0].Lock.InSync; got.Has(3) != (history == "restored") {
			t.Errorf("%s: members %v are in sync", history, got.List())
		}
	}
}
