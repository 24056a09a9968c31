package state

import (
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
)

// fenced is a cluster of a, b and w whose service db has a shared disk and is active on a.
type fenced struct {
	*State
	t     *testing.T
	index uint64
}

func sharedDiskSpec() *cluster.Spec {
	return &cluster.Spec{FenceDevices: []cluster.FenceDeviceSpec{{Name: "ipmi", Nodes: []string{"a"}, Level: 1}, {Name: "pdu", Nodes: []string{"a"}, Level: 2}},
		Services: []cluster.ServiceSpec{{Name: "db", Nodes: []string{"a", "b"}, Fence: cluster.FenceRequired, Disks: []cluster.DiskSpec{{Device: "/dev/sdb"}}}}}
}

func newFenced(t *testing.T) *fenced {
	f := &fenced{State: &State{ClusterID: "old", FeatureLevel: KnowsMachines}, t: t}
	for i, name := range []string{"a", "b", "w"} {
		no := cluster.MemberNo(i + 1)
		f.Members = append(f.Members, Member{No: no, ID: cluster.NodeID{byte(no)}, Name: name, Role: cluster.RoleNode})
		f.Group.Join(no, 1, cluster.BootID{})
	}
	f.Group.SetVoters(cluster.SetOf(1, 2, 3))
	f.expect(lock.Accepted, f.specCommand(sharedDiskSpec()))
	f.expect(lock.Accepted, f.grantTo(1))
	return f
}

func (f *fenced) expect(want lock.Result, c *Command) {
	f.t.Helper()
	f.index++
	f.State = f.Clone() // everything must survive a snapshot
	if o, err := f.Apply(f.index, c); err != nil || o.Result != want {
		f.t.Fatalf("got %v (%s, %v), want %v", o.Result, o.Text, err, want)
	}
}

func (f *fenced) specCommand(s *cluster.Spec, remove ...string) *Command {
	b, _ := s.Encode()
	return &Command{SpecApply: &SpecApply{Base: f.Spec.N, Compiled: b, Remove: remove}}
}

func (f *fenced) run(n cluster.MemberNo) lock.Holder {
	return lock.Holder{Node: n, Inc: f.Group.Admission(n).Inc}
}

func (f *fenced) grantTo(n cluster.MemberNo) *Command {
	return &Command{Grant: &Grant{Service: 1, Grant: lock.Grant{Epoch: f.Services[0].Lock.Epoch, To: f.run(n), Promises: []lock.Promise{f.run(2), f.run(3)}}}}
}

func TestAnUncleanNodeKeepsItsProtection(t *testing.T) {
	f := newFenced(t)
	without := sharedDiskSpec()
	without.Services[0].Disks = nil
	f.expect(lock.NotFenced, f.grantTo(2))
	f.expect(lock.Conflict, f.specCommand(without))
	f.expect(lock.Conflict, f.specCommand(&cluster.Spec{}, "db"))
	f.expect(lock.Conflict, &Command{MemberRemove: &MemberRemove{Name: "a"}})
	f.expect(lock.Accepted, &Command{Fence: &Fence{Op: FenceCleaned, Service: 1, Epoch: 1, By: f.run(1)}})
	f.expect(lock.Accepted, f.specCommand(without))
	f.expect(lock.Accepted, &Command{MemberRemove: &MemberRemove{Name: "a"}})
	f.expect(lock.Accepted, f.grantTo(2))
}

func TestAConfirmationDoesNotCoverALaterRun(t *testing.T) {
	f := newFenced(t)
	old := f.run(1)
	f.expect(lock.Accepted, &Command{Fence: &Fence{Op: FenceRequest, Service: 1, Epoch: 1, Target: old, By: f.run(2), Promises: []lock.Promise{f.run(2), f.run(3)}}})
	id := f.index
	f.expect(lock.Accepted, &Command{Join: &Join{ID: f.Members[0].ID, Inc: 2}})
	f.expect(lock.BeingFenced, f.grantTo(1))
	f.expect(lock.NotAdmitted, &Command{Fence: &Fence{Op: FenceStart, Service: 1, ID: id, Target: old}})
	f.expect(lock.Accepted, &Command{Fence: &Fence{Op: FenceCancel, ID: id, Target: old}})
	f.expect(lock.Accepted, f.grantTo(1))
	confirm := &Command{Fence: &Fence{Op: FenceConfirm, Target: old}}
	f.expect(lock.NotAdmitted, confirm)
	f.expect(lock.Accepted, &Command{Fence: &Fence{Op: FenceOff, ID: id, Target: old}})
	f.expect(lock.NotFenced, f.grantTo(2))
	if FromWitness(confirm, "w") == nil {
		t.Error("a witness may confirm that a node is off")
	}
	f.expect(lock.Accepted, &Command{Fork: &Fork{ClusterID: "new", Keep: f.Members[1].ID}})
	if got := f.UncleanOn(1); got != nil {
		t.Errorf("after recover, %v still wait for a", got)
	}
}

func TestALateFailureRaisesNoAlarm(t *testing.T) {
	f := newFenced(t)
	f.expect(lock.Accepted, &Command{Fence: &Fence{Op: FenceRequest, Service: 1, Epoch: 1, Target: f.run(1), By: f.run(2), Promises: []lock.Promise{f.run(1)}}})
	id := f.index
	f.expect(lock.Accepted, &Command{Fence: &Fence{Op: FenceCleaned, Service: 1, Epoch: 1, By: f.run(1)}})
	f.expect(lock.Accepted, &Command{Fence: &Fence{Op: FenceFail, ID: id, Target: f.run(1), Text: "timed out"}})
	if got := f.Members[0].Fencing; got.Failures != 0 || f.Group.AttemptOn(1) != nil {
		t.Errorf("a has cleaned up, but the log says %+v, %+v", got, f.Group.Attempts)
	}
}

func TestOneWorkingLevelIsEnough(t *testing.T) {
	f := newFenced(t)
	test := func(device int, failure string, want FenceReadiness) {
		t.Helper()
		result := TestResult(&f.Compiled().FenceDevices[device], &f.Members[0], 2)
		result.Text = failure
		f.expect(lock.Accepted, &Command{Fence: &result})
		if got, why := f.FenceReadiness("a", "b"); got != want {
			t.Errorf("got %v (%s), want %v", got, why, want)
		}
	}
	test(0, "timed out", FenceUntested)
	test(1, "timed out", FenceBroken)
	test(1, "", FenceWorks)
	changed := sharedDiskSpec()
	changed.FenceDevices[1].Params = map[string]string{"ip": "10.0.9.2"}
	f.expect(lock.Accepted, f.specCommand(changed))
	test(0, "timed out", FenceUntested)
}
