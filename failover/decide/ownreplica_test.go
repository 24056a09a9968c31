package decide

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
)

// remount ends the tenure of a with a disk error, reports a remount, and commits the resulting proposals.
func (k *bench) remount() { k.reopenAs(cluster.ReplicaRemounted) }

func (k *bench) reopenAs(found cluster.ReplicaState) {
	k.step(DiskFailed{Service: 1, Text: "EIO", Ended: true})
	k.step(Shut{Service: 1, Epoch: 1})
	facts, _ := k.c.Facts(1)
	var commands []*state.Command
	acts := k.step(OwnReplica{Service: 1, Seq: 1, State: found, Before: &facts.Facts})
	for _, act := range append(acts, k.step(Tick{})...) {
		if p, ok := act.(Propose); ok {
			commands = append(commands, p.Command)
		}
	}
	for _, c := range commands {
		k.apply(c)
	}
}

func TestAServiceIsNotMovingIfOnlyARemountedReplicaIsReachable(t *testing.T) {
	k := dataBench(t)
	k.remount()
	k.pass(time.Second, w)
	if look, _ := k.c.Look(k.c.View(k.now, 0), 1); look.Moving || !k.lock().Remounted(a) {
		t.Errorf("moving: %v, verdict: %s", look.Moving, look.Verdict)
	}
}

func TestAStartThatWaitsForItsReplicaHasNotFailed(t *testing.T) {
	k := dataBench(t)
	k.step(DiskFailed{Service: 1, Ended: true})
	k.c.svcs[0].releasing.What, k.c.svcs[0].releasing.To = "stop", 0
	k.step(Shut{Service: 1, Epoch: 1})
	if look, _ := k.c.Look(k.c.View(k.now, 0), 1); !look.Moving {
		t.Errorf("not moving: %s", look.Verdict)
	}
}

func TestAFailedShutdownDoesNotHideAnOpenReplica(t *testing.T) {
	k := dataBench(t)
	k.step(DiskFailed{Service: 1, Ended: true})
	k.step(Shut{Service: 1, Epoch: 1, Err: context.Canceled})
	k.step(OwnReplica{Service: 1, Seq: 1})
	if got := k.c.report(k.c.svcs[0]).Replica; got != cluster.ReplicaOpen {
		t.Errorf("the state is %d", got)
	}
}

func TestARemountedHolderEndsTheStickyStateUnlessItWasAlone(t *testing.T) {
	for _, alone := range []bool{false, true} {
		k := dataBench(t)
		k.apply(&state.Command{Sticky: &state.Sticky{Service: 1, Sticky: lock.Sticky{Epoch: 1, Gen: k.lock().Gen, Holder: k.c.me()}}})
		if alone {
			k.c.goAlone(k.c.svcs[0], k.lock())
		}
		if k.remount(); k.lock().Sticky != alone || !k.lock().InSync.Has(b) {
			t.Errorf("alone %v: %+v", alone, k.lock())
		}
	}
}

func TestAManualFailoverStaysPossibleAfterTheDiskRecovers(t *testing.T) {
	k := dataBench(t)
	k.c.spec(k.c.svcs[0]).Failover = "manual"
	k.step(DiskFailed{Service: 1, Text: "the disk does not respond"})
	k.step(Shut{Service: 1, Epoch: 1})
	k.step(OwnReplica{Service: 1, Seq: 1})
	if look, _ := k.c.Look(k.c.View(k.now, 0), 1); look.Moving || !strings.Contains(look.Verdict, "hanode failover web") {
		t.Errorf("it does not wait for an operator: %s", look.Verdict)
	}
	k.apply(&state.Command{Desired: &state.Desired{Service: "web", Want: "clear"}})
	if d := k.c.view().Decide(k.c.facts(k.c.svcs[0])); d.To.Node != a {
		t.Errorf("after clear: %s", d.Sentence)
	}
}

func TestARemountIsReportedAsUnhealthyDuringAnUpgrade(t *testing.T) {
	k := dataBench(t)
	k.c.st.FeatureLevel = state.KnowsGuests
	k.remount()
	if r := k.c.report(k.c.svcs[0]); !r.Unhealthy || r.Replica != cluster.ReplicaOpen {
		t.Errorf("%+v", r)
	}
}

func TestAReplicaThatStaysClosedCountsAsFailed(t *testing.T) {
	k := dataBench(t)
	k.grant(1, b, b, w)
	k.step(Shut{Service: 1, Epoch: 1})
	k.step(OwnReplica{Service: 1, Seq: 2, State: cluster.ReplicaClosed})
	k.step(OwnReplica{Service: 1, Seq: 1, State: cluster.ReplicaOpen}) // outdated
	for _, want := range []cluster.ReplicaState{cluster.ReplicaClosed, cluster.ReplicaFailed} {
		k.pass(openWithin*2/3, b, w)
		if got := k.c.report(k.c.svcs[0]).Replica; got != want {
			t.Errorf("the state is %d, want %d", got, want)
		}
	}
}

func TestAServiceKeepsItsNodeWhileItsReplicaOpens(t *testing.T) {
	k := newBench(t, w)
	spec := &cluster.Spec{Profile: "fast", Services: []cluster.ServiceSpec{
		{Name: "web", Nodes: []string{"a", "b"}, Run: "active", Apart: []string{"worker"}, Volumes: []cluster.VolumeSpec{{Name: "data"}}},
		{Name: "worker", Nodes: []string{"a"}, Run: "active"}}}
	compiled, err := spec.Encode()
	if err != nil {
		t.Fatal(err)
	}
	k.apply(&state.Command{SpecApply: &state.SpecApply{Base: k.c.State().Spec.N, Compiled: compiled}})
	k.grant(0, a)
	beat := func(replica cluster.ReplicaState) []Action {
		k.now += 20 * ms
		reports := []Report{{Service: 1, Epoch: 1, Serving: true, Ready: true, Replica: replica}, {Service: 2, Ready: true}}
		return append(k.hear(a, &Beat{Inc: 1, Heard: []Heard{{No: w}}, Reports: reports}), k.step(Tick{})...)
	}
	beat(cluster.ReplicaClosed)
	k.step(Leadership{Leader: w, Mine: true})
	released := k.hear(a, &Release{Service: 1, Epoch: 1, Inc: 1, To: a, What: "restart", By: "policy"})
	if p := find[Propose](append(released, beat(cluster.ReplicaClosed)...)); p != nil {
		t.Fatalf("while the replica is closed: %+v", p.Command.Decision)
	}
	if p := find[Propose](beat(cluster.ReplicaOpen)); p == nil || p.Command.Grant.Service != 1 {
		t.Errorf("web was not granted: %s", k.c.svcs[0].verdict)
	}
}

func TestADistrustedReplicaIsNeverChosen(t *testing.T) {
	for level, want := range map[uint64]cluster.ReplicaState{cluster.LevelMachines: cluster.ReplicaFailed, cluster.LevelEvidence: cluster.ReplicaDistrusted} {
		k := dataBench(t)
		k.c.st.FeatureLevel = level
		k.apply(&state.Command{Degrade: &state.Degrade{Service: 1, Degrade: lock.Degrade{Epoch: 1, Gen: k.lock().Gen, Out: cluster.SetOf(b)}}})
		k.step(Replica{Service: 1, Copy: cluster.Copy{Member: a, Good: true, Pos: cluster.Position{Epoch: 1, Seq: 9}}})
		k.reopenAs(cluster.ReplicaDistrusted)
		if r := k.c.report(k.c.svcs[0]); r.Replica != want || !r.Durable || r.DurSeq != 0 {
			t.Errorf("level %d reports %+v", level, r)
		}
		if d := k.c.view().Decide(k.c.facts(k.c.svcs[0])); d.Move || !d.Blocked {
			t.Errorf("level %d decides %+v", level, d)
		}
	}
}
