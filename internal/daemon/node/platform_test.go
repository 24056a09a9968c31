package node

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/service"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/internal/test/nstest"
)

func hostedWith(t *testing.T, sv cluster.ServiceSpec) *hosted {
	root, err := cgroup.Open(cgroup.Options{Name: "platform", Processes: true})
	if err != nil {
		t.Fatal(err)
	}
	group, _ := root.Group(sv.Name)
	run, err := service.New(service.Config{Spec: sv, Group: group, Supervisor: struct{ service.Supervisor }{}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { run.Page.Close() })
	return &hosted{Runner: run}
}

func TestAnIncompleteGateIsADoubtForServicesWithAddresses(t *testing.T) {
	with, without := hostedWith(t, cluster.ServiceSpec{Name: "web", VIPs: make([]cluster.VIPSpec, 1)}), hostedWith(t, cluster.ServiceSpec{Name: "job"})
	lookAtGate(with, "interface eth0")
	lookAtGate(without, "interface eth0")
	if len(with.Needs.Doubts()) != 1 || !strings.Contains(with.Needs.ForTakeover(1), "eth0") || len(without.Needs.Doubts()) != 0 {
		t.Errorf("doubts with addresses: %v, without: %v", with.Needs.Doubts(), without.Needs.Doubts())
	}
	if lookAtGate(with, ""); len(with.Needs.Doubts()) != 0 {
		t.Errorf("the doubt outlives its cause: %v", with.Needs.Doubts())
	}
}

func TestAStandbyWithoutFUSEIsNotReadyForAVolume(t *testing.T) {
	n, s := &Node{dir: &member.Dir{}}, hostedWith(t, cluster.ServiceSpec{Name: "db", Volumes: []cluster.VolumeSpec{{Name: "data"}}})
	nstest.HideDevices(t)
	if n.lookAt(s); !strings.Contains(s.Needs.ForTakeover(rt.Now()), `volume "data": cannot open /dev/fuse`) {
		t.Errorf("unready because %q", s.Needs.ForTakeover(rt.Now()))
	}
}
