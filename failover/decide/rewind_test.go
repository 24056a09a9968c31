package decide

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
)

// requestRewind gives web a volume that both nodes have, and requests its rewind on a node.
func (k *bench) requestRewind(on cluster.MemberNo) {
	spec := *k.c.st.Compiled()
	spec.Services = []cluster.ServiceSpec{spec.Services[0]}
	spec.Services[0].Volumes = []cluster.VolumeSpec{{Name: "data", Mode: "sync"}}
	compiled, err := spec.Encode()
	if err != nil {
		k.t.Fatal(err)
	}
	k.apply(&state.Command{SpecApply: &state.SpecApply{Base: 1, Compiled: compiled}})
	l := &k.c.st.Services[0].Lock
	k.apply(&state.Command{InSync: &state.InSync{Service: 1, InSync: lock.InSync{Epoch: l.Epoch, Gen: l.Gen, Node: lock.Holder{Node: b, Inc: 1}}}})
	k.apply(&state.Command{Who: "alice", Rewind: &state.Rewind{Service: "web", Request: &state.RewindRequest{Number: 1, Epoch: 1, Node: on, Point: "noon"}}})
}

func TestAStoppedOrRunningServiceIsPromotedOnceForARewind(t *testing.T) {
	k := serve(t)
	k.ready()
	k.step(Leadership{Leader: a, Mine: true})
	k.requestRewind(a)
	if p := find[Prepare](k.step(Tick{})); p == nil || !p.Stop {
		t.Fatalf("hot processes must stop too: %+v", p)
	}
	k.step(Drained{Service: 1, Epoch: 1})
	k.step(OwnReplica{Service: 1, Seq: 1})
	p := find[Propose](k.step(Shut{Service: 1, Epoch: 1}))
	if p == nil || p.Command.Grant == nil || p.Command.Grant.To.Node != a || p.Command.Grant.Automatic || p.Command.Decision.Kind != "rewind" {
		t.Fatalf("granted: %+v", p)
	}
	if f := find[FactsChanged](k.apply(p.Command)); f == nil || !f.Facts.Rewind.MayStage() {
		t.Fatalf("the volume server is told %+v", f)
	}
	if g := sent[*Granted](k.step(Proposed{ID: p.ID, Outcome: state.Outcome{Epoch: 2, Rewinding: true}})); len(g) > 0 {
		t.Error("the grant was pushed ahead of the log, which alone tells of the rewind")
	}
	k.ack(w, 2)

	if done := find[OrderDone](k.order(1)); done == nil || done.Err == nil || !strings.Contains(done.Err.Error(), "being rewound to noon") {
		t.Errorf("a switchover meanwhile: %+v", done)
	}
	k.apply(&state.Command{Desired: &state.Desired{Service: "web", Want: "stop"}})
	if find[Prepare](k.step(Tick{})) != nil {
		t.Error("a stop interrupts the rewind")
	}
	p = find[Propose](k.step(Rewound{Service: 1, Result: cluster.RewindResult{Number: 1, Attempt: 2, Grant: 2, Outcome: cluster.Rewound}}))
	if p == nil {
		t.Fatal("the result was not proposed")
	}
	if f := find[FactsChanged](k.apply(p.Command)); f == nil || f.Facts.Rewind.Number != 0 {
		t.Errorf("after the result, the volume server is told %+v", f)
	}
	if find[Prepare](k.step(Tick{})) == nil {
		t.Error("the service is not stopped after the rewind")
	}
}

func TestARewindWhoseServiceCannotBeStoppedIsNotTriedAgain(t *testing.T) {
	k := serve(t)
	k.ready()
	k.requestRewind(b)
	k.step(Tick{})
	acts := k.step(Drained{Service: 1, Epoch: 1, Err: errors.New("a process hangs")})
	p := find[Propose](acts)
	if find[Restore](acts) == nil || p == nil || p.Command.Rewind == nil || p.Command.Rewind.Result.Outcome != cluster.NotRewound {
		t.Fatalf("%+v", acts)
	}
	acts = append(k.step(Proposed{ID: p.ID, Err: errors.New("no leader")}), k.step(Tick{})...)
	if p = find[Propose](acts); find[Prepare](acts) != nil || p == nil || p.Command.Rewind == nil {
		t.Fatalf("after a lost proposal: %+v", acts)
	}
	k.apply(p.Command)
}

func TestAStoppedServiceIsGrantedForARewindEvenWhilePaused(t *testing.T) {
	k := leads(t)
	k.apply(&state.Command{Desired: &state.Desired{Service: "web", Want: "stop"}})
	k.apply(&state.Command{Desired: &state.Desired{Service: "web", Want: "pause", Until: 1 << 50}})
	k.hear(a, &Release{Service: 1, Epoch: 1, Inc: 1, What: "stop"})
	idle := func() []Action { return k.beats(0) }
	if g := k.granting(time.Second, idle); g != nil {
		t.Fatalf("granted without a rewind: %+v", g.Grant)
	}
	k.requestRewind(b)
	if g := k.granting(time.Second, idle); g == nil || g.Grant.To.Node != b || g.Grant.Automatic {
		t.Fatalf("granted: %+v", g)
	}
}
