package decide

import (
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
)

func TestWhatCountsAsAFailedFailback(t *testing.T) {
	spec := &cluster.ServiceSpec{Name: "db", Nodes: []string{"a", "b"}}
	for name, c := range map[string]struct {
		readyMs           int64
		kind, by, outcome string
		trigger           state.Trigger
		want              int
	}{
		"a rollback without a mark":        {0, "switchover", "policy", "done", "", 1},
		"a shutdown without a mark":        {100, "switchover", "policy", "done", "", 0},
		"a shutdown during the start":      {0, "switchover", "policy", "done", state.TriggerShutdown, 0},
		"a late rollback":                  {100, "switchover", "policy", "done", state.TriggerRollback, 1},
		"an overload":                      {100, "switchover", "policy", "done", state.TriggerOverload, 1},
		"a failure":                        {100, "failover", "policy", "done", "", 1},
		"a displacement":                   {100, "failover", "policy", "done", state.TriggerDisplacement, 0},
		"an operator's switchover":         {0, "switchover", "root", "done", "", 0},
		"a stop by on_failure":             {100, "stop", "policy", "done", "", 1},
		"a stop that has been rolled back": {100, "stop", "policy", "restored", "", 0},
	} {
		next := state.Decision{Kind: c.kind, Service: "db", From: "a", OrderedBy: c.by, Outcome: c.outcome, At: 5000, EpochFrom: 2}
		if c.kind != "stop" {
			next.To, next.EpochTo = "b", 3
			next.NoteGrant(state.CauseGaveUp, 0)
			next.NoteTrigger(c.trigger)
		}
		failback := state.Decision{Kind: "failback", Service: "db", From: "b", To: "a", OrderedBy: "policy", EpochFrom: 1, EpochTo: 2, ReadyMs: c.readyMs}
		if got, _ := failedFailbacks([]state.Decision{failback, next}, spec); got != c.want {
			t.Errorf("%s: got %d failures, want %d", name, got, c.want)
		}
	}
}

// The service is stopped while a failback waits for a frame from its target.
func TestAFailbackWaitsAtMostTheKickTimeForItsTarget(t *testing.T) {
	for _, target := range []string{"reachable", "failed", "reachable by the witness"} {
		k := serve(t)
		l := &k.c.st.Services[0].Lock
		l.Data, l.InSync, l.Boots = true, cluster.SetOf(a, b), []lock.MemberBoot{{Node: a}, {Node: b}}
		k.ready()
		began := k.now
		k.c.moveAway(k.c.svcs[0], &Order{Service: 1, to: b, To: "b", What: "failback", By: "policy"})
		acts := k.step(Drained{Service: 1, Epoch: 1})
		for find[Close](acts) == nil && find[Restore](acts) == nil && k.now < began+10000*ms {
			k.now += 10 * ms
			switch target {
			case "reachable":
				k.ready()
			case "reachable by the witness":
				k.hear(w, &Beat{Inc: 1, Heard: []Heard{{No: a}, {No: b}}})
			}
			acts = append(k.ack(w, 1), k.step(Tick{})...)
		}
		if waited := k.now.Sub(began); waited == 0 || waited > k.c.timing.Kick || (find[Close](acts) != nil) != (target == "reachable") {
			t.Errorf("target %s: after %v: %+v", target, waited, acts)
		}
	}
}

// A frame that arrived before the tenure began does not show that the target is still up.
func TestAFailbackWaitsForAnotherFrameInANewTenure(t *testing.T) {
	k := serve(t)
	k.change(func(s *cluster.Spec) { s.Services[0].Nodes, s.Services[0].Failback = []string{"b", "a"}, "automatic" })
	k.step(Leadership{Leader: w})
	stops := func() bool {
		k.now = k.now.Add(lookEvery)
		return find[Prepare](append(k.ack(w, k.lock().Epoch), k.step(Tick{})...)) != nil
	}
	if k.ready(); stops() {
		t.Fatal("the failback begins as soon as it is due")
	}
	k.step(MadeAnew{Service: 1, Since: k.now})
	k.now += ms
	k.ready()
	k.now += ms
	if k.grant(1, a, a, w); stops() {
		t.Fatal("the failback begins although b has sent nothing in this tenure")
	}
	k.now += ms
	if k.ready(); !stops() {
		t.Error("the failback does not begin after a frame from b")
	}
}
