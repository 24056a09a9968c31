package decide

import (
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
)

// withFence gives web a fence mode, and both nodes a device.
func (k *bench) withFence(mode string) *bench {
	spec := *k.c.st.Compiled()
	spec.Services = append([]cluster.ServiceSpec(nil), spec.Services...)
	spec.Services[0].Fence = mode
	spec.FenceDevices = []cluster.FenceDeviceSpec{{Name: "pdu", Nodes: []string{"a", "b"}, Level: 1, Timeout: time.Second}}
	compiled, err := spec.Encode()
	if err != nil {
		k.t.Fatal(err)
	}
	k.apply(&state.Command{SpecApply: &state.SpecApply{Base: k.c.st.Spec.N, Compiled: compiled}})
	return k
}

func (k *bench) onlyB() []Action {
	return k.hear(b, &Beat{Inc: 1, Heard: []Heard{{No: w}}, Reports: []Report{{Service: 1, Ready: true}}})
}

// fencesWithin lets time pass, in which b promises and the log accepts every Grant, until the leader requests an attempt.
func (k *bench) fencesWithin(d time.Duration, hear func() []Action) bool {
	for end := k.now.Add(d); k.now < end; k.now += 10 * ms {
		acts := append(hear(), k.step(Tick{})...)
		for i := 0; i < len(acts); i++ {
			for _, r := range sent[*PromiseReq](acts[i : i+1]) {
				acts = append(acts, k.hear(b, &Promise{Service: 1, Epoch: r.Epoch, Inc: 1, Yes: true})...)
			}
			switch p, ok := acts[i].(Propose); {
			case !ok:
			case p.Command.Grant != nil:
				k.apply(p.Command)
				acts = append(acts, k.step(Proposed{ID: p.ID, Outcome: state.Outcome{Epoch: k.lock().Epoch}})...)
			case p.Command.Fence != nil && p.Command.Fence.Op == state.FenceRequest:
				k.step(Proposed{ID: p.ID})
				return true
			}
		}
	}
	return false
}

func TestANodeThatUnmountsSlowlyMayMissHeartbeats(t *testing.T) {
	k := leads(t).withFence(cluster.FenceRequired)
	k.beats(1)
	k.hear(a, &Release{Service: 1, Epoch: 1, Inc: 1, To: b, What: "switchover", By: "alice"})
	if k.fencesWithin(k.c.timing.TTL-20*time.Millisecond, k.onlyB) {
		t.Fatal("a is fenced although it has been unreachable for less than a lease")
	}
	if !k.fencesWithin(100*time.Millisecond, k.onlyB) {
		t.Error("a is not fenced after a whole lease")
	}
}

func TestANodeThatComesBackGetsTimeToCleanUp(t *testing.T) {
	k := leads(t).withFence(cluster.FenceRequired)
	limit := k.c.spec(k.c.svcs[0]).CleanupTime()
	for end := k.now.Add(2 * limit); k.now < end; k.now += 100 * ms { // no request has any effect
		if !k.fencesWithin(time.Second, k.onlyB) {
			t.Fatal("the unreachable node is not fenced")
		}
	}
	k.apply(&state.Command{Join: &state.Join{ID: id(a), Inc: 2}})
	back := func() []Action {
		return append(k.hear(a, &Beat{Inc: 2, Heard: []Heard{{No: b}, {No: w}}, Reports: []Report{{Service: 1, Ready: true}}}), k.onlyB()...)
	}
	if k.fencesWithin(limit-time.Second, back) {
		t.Fatal("a is fenced before it could report its cleanup")
	}
	if !k.fencesWithin(2*time.Second, back) {
		t.Error("a is not fenced although it never cleans up")
	}
}

func TestTryFencesOnlyANodeThatHasFailed(t *testing.T) {
	if k := leads(t).withFence(cluster.FenceTry); !k.fencesWithin(time.Second, k.onlyB) {
		t.Error("a has failed, but is not fenced")
	}
	k := leads(t).withFence(cluster.FenceTry)
	k.apply(&state.Command{Desired: &state.Desired{Service: "web", Want: "stop"}})
	k.hear(a, &Release{Service: 1, Epoch: 1, Inc: 1, What: "stop"})
	k.fencesWithin(time.Second, k.onlyB)
	k.apply(&state.Command{Desired: &state.Desired{Service: "web", Want: "run"}})
	if fenced := k.fencesWithin(100*time.Millisecond, k.onlyB); fenced || k.lock().Holder.Node != b {
		t.Errorf("a stopped the service long ago; fenced: %t, holder: %v", fenced, k.lock().Holder)
	}
}

func TestAttemptsTogetherLeaveAQuorum(t *testing.T) {
	k := leads(t).withFence(cluster.FenceRequired)
	if got := k.c.view().Fencers(k.lock(), a); len(got) != 1 {
		t.Fatalf("got %v, want b", got)
	}
	k.c.st.Group.Attempts = []lock.Attempt{{Target: lock.Holder{Node: w, Inc: 1}}} // as if w were a third node
	if got := k.c.view().Fencers(k.lock(), a); got != nil {
		t.Errorf("%v may power off the second of three voters", got)
	}
}

func TestADaemonReportsItsCleanupBeforeItExits(t *testing.T) {
	wantCleanupAtExit(t, serve(t).withFence(cluster.FenceRequired))
}

func TestAPinnedNodeReportsItsCleanupBeforeItExits(t *testing.T) {
	k := serve(t).withFence(cluster.FenceRequired)
	k.pass(100*time.Millisecond, b, w)
	k.pin()
	wantCleanupAtExit(t, k)
}

func wantCleanupAtExit(t *testing.T, k *bench) {
	if k.step(ShuttingDown{}); k.c.OwesCleanup() {
		t.Fatal("a cleanup is due while the service runs")
	}
	stop := find[Prepare](k.step(Exiting{}))
	if stop == nil || !stop.Sync || !k.c.OwesCleanup() {
		t.Fatal("the service is not stopped and flushed")
	}
	acts := k.step(Drained{Service: 1, Epoch: 1, Try: stop.Try})
	if k.lock().Sticky { // the end of the pin is never committed
		acts = append(acts, k.pass(recordFlushWithin+time.Second, b, w)...)
	}
	if acts = append(acts, k.step(Tick{})...); find[Close](acts) == nil {
		t.Fatal("the tenure does not end")
	}
	acts = append(acts, k.step(Shut{Service: 1, Epoch: 1})...)
	acts = append(acts, k.pass(time.Second, b, w)...)
	if find[CleanUp](acts) == nil || len(sent[*Release](acts)) > 0 || !k.c.ownReport(k.c.svcs[0]).Serving {
		t.Fatalf("want a cleanup, and nothing that leads to a new Grant: %+v", acts)
	}
	if !k.c.shutdown.stopping {
		t.Error("the voters may exit before the cleanup is committed")
	}
	k.apply(find[Propose](k.step(CleanedUp{Service: 1, Epoch: 1})).Command)
	if k.c.OwesCleanup() || k.lock().AwaitsFence(b) {
		t.Error("a is still unclean")
	}
	if k.step(Tick{}); k.c.shutdown.stopping {
		t.Error("the voters still have to wait")
	}
}
