package specs

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/internal/api"
)

func withVolumes(names string) *cluster.ServiceSpec {
	sv := &cluster.ServiceSpec{Name: "db"}
	for _, v := range strings.Fields(names) {
		sv.Volumes = append(sv.Volumes, cluster.VolumeSpec{Name: v, Path: v, Backing: v})
	}
	return sv
}

func TestWhichChangesOfVolumesAreRefused(t *testing.T) {
	now := withVolumes("data wal logs")
	for next, refusal := range map[string]string{
		"data wal logs more": "", "data logs": "", "data": "", "data other": "",
		"wal logs": "cannot be removed",
	} {
		err := whyVolumesCannotChange(now, withVolumes(next), cluster.LevelMachines)
		if (err == nil) != (refusal == "") || err != nil && !strings.Contains(err.Error(), refusal) {
			t.Errorf("%s: got %v, want %q", next, err, refusal)
		}
	}
	if err := whyVolumesCannotChange(now, withVolumes("data"), cluster.LevelSites); err == nil {
		t.Error("the change is accepted although older members could not follow it")
	}
}

func TestADatabaseIsConvertedInTwoSteps(t *testing.T) {
	in := func(was *cluster.ServiceSpec) *inForce {
		return &inForce{spec: &cluster.Spec{Services: []cluster.ServiceSpec{*was}}}
	}
	block, volume, plain := &cluster.ServiceSpec{Name: "db", Replication: new(cluster.ReplicationSpec)}, withVolumes("data"), withVolumes("")
	for _, c := range []struct {
		was, is *cluster.ServiceSpec
		remedy  string
	}{{block, volume, "remove the block"}, {volume, block, "volume release db/data"}, {block, plain, ""}, {plain, block, ""}, {block, block, ""}} {
		_, err := new(Handlers).checkVolumeChanges(in(c.was), in(c.is).spec)
		if (err == nil) != (c.remedy == "") || err != nil && !strings.Contains(api.AsError(err).Do, c.remedy) {
			t.Errorf("got %v, want the remedy %q", err, c.remedy)
		}
	}
}

func TestANodeThatLeavesTogetherWithTheReplicationBlockIsExamined(t *testing.T) {
	was := &cluster.ServiceSpec{Name: "db", Nodes: []string{"a", "b"}, Replication: new(cluster.ReplicationSpec)}
	if !dropsReplicas(was, &cluster.ServiceSpec{Name: "db", Nodes: []string{"a"}}) {
		t.Error("the replica on b leaves the service without a check of what it has")
	}
}

func TestWhichChangesOfVolumesRenumberAnArchive(t *testing.T) {
	for next, want := range map[string]bool{"data wal logs more": false, "data wal": false, "data logs": true, "data wal other": true, "data more wal logs": true} {
		if got := renumbers(withVolumes("data wal logs"), withVolumes(next), 0); got != want {
			t.Errorf("%s: got %v, want %v", next, got, want)
		}
	}
}

func TestVolumesCannotChangeWhileTheHolderMayBeBehind(t *testing.T) {
	const a, b = 1, 2
	for _, c := range []struct {
		name             string
		inSync, rebooted cluster.MemberSet
		want             bool
	}{
		{"healthy", cluster.SetOf(a, b), 0, false},
		{"the holder has rebooted", cluster.SetOf(a, b), cluster.SetOf(a), true},
		{"the standby has rebooted", cluster.SetOf(a, b), cluster.SetOf(b), false},
		{"both have rebooted", cluster.SetOf(a, b), cluster.SetOf(a, b), false},
		{"the only replica in sync has rebooted", cluster.SetOf(a), cluster.SetOf(a), false},
		{"only the standby is in sync", cluster.SetOf(b), 0, true},
	} {
		l := lock.Service{Epoch: 3, Data: true, Holder: lock.Holder{Node: a, Inc: 1}, Eligible: cluster.SetOf(a, b), InSync: c.inSync, Boots: []lock.MemberBoot{{Node: a}, {Node: b}}}
		g := lock.Group{Admitted: []lock.Admission{a: {Inc: 2}, b: {Inc: 2}}}
		for _, n := range c.rebooted.List() {
			g.Admitted[n].Boot = cluster.BootID{1}
		}
		if got := holderMayBeBehind(&l, &g); got != c.want {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}
