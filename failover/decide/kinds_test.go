package decide

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
)

// withoutA is a heartbeat of b, which no longer receives those of a.
func (k *bench) withoutA() []Action {
	return k.hear(b, &Beat{Inc: 1, Heard: []Heard{{No: w}}, Reports: []Report{{Service: 1, Ready: true}}})
}

func TestAGrantRecordsItsCauseAndTheKindsOfItsSteps(t *testing.T) {
	k := leads(t)
	lost := k.granting(3*time.Second, k.withoutA)
	k = leads(t)
	release := &Release{Service: 1, Epoch: 1, Inc: 1, What: "failover", By: "policy", To: b, Why: "exit status 1", Since: 20 * time.Millisecond}
	handedOver := k.granting(time.Second, func() []Action { return append(k.beats(0), k.hear(a, release)...) })
	for _, c := range []struct {
		cmd   *state.Command
		cause state.Cause
		kinds []state.StepKind
	}{
		{lost, state.CauseOther, []state.StepKind{state.StepLastSeen, state.StepUnreachable, state.StepPromise, state.StepQuorum}},
		{handedOver, state.CauseGaveUp, []state.StepKind{state.StepReleased, state.StepQuorum}},
	} {
		if c.cmd == nil {
			t.Fatalf("%s: no grant", c.cause)
		}
		stored, err := state.Decode(c.cmd.Encode())
		if err != nil {
			t.Fatal(err)
		}
		d := stored.Decision
		if d.Cause() != c.cause || d.Lease() != 250*time.Millisecond {
			t.Errorf("cause %q and lease %v, want %q and 250ms", d.Cause(), d.Lease(), c.cause)
		}
		for _, kind := range c.kinds {
			if !slices.ContainsFunc(d.Steps, func(s state.Step) bool { return s.Kind == kind }) {
				t.Errorf("%s: no step of kind %s: %+v", c.cause, kind, d.Steps)
			}
		}
	}
}

func TestAFailoverOfAnAsynchronousVolumeDoesNotClaimThatNothingWasLost(t *testing.T) {
	for modes, want := range map[[2]string]string{
		{"sync", "sync"}:          "no acknowledged writes",
		{"async", "sync"}:         "possibly the latest writes",
		{"sync-on-fsync", "sync"}: "possibly writes that were not fsynced",
		{"sync", "timed"}:         "possibly changes to memory",
		{"sync", "async"}:         "possibly changes to memory",
	} {
		k := newBench(t, w)
		spec := &cluster.Spec{Profile: "fast", Services: []cluster.ServiceSpec{{Name: "web", Nodes: []string{"a", "b"}, Run: "active", Failover: "automatic",
			Volumes: []cluster.VolumeSpec{{Name: "data", Mode: modes[0]}}, Memories: []cluster.MemorySpec{{Name: "state", Size: 4096, Checkpoint: modes[1]}}}}}
		compiled, err := spec.Encode()
		if err != nil {
			t.Fatal(err)
		}
		k.apply(&state.Command{SpecApply: &state.SpecApply{Base: k.c.State().Spec.N, Compiled: compiled}})
		k.grant(0, a)
		k.apply(&state.Command{InSync: &state.InSync{Service: 1, InSync: lock.InSync{Epoch: 1, Gen: k.lock().Gen, Node: lock.Holder{Node: b, Inc: 1}}}})
		k.beats(1)
		k.step(Leadership{Leader: w, Mine: true})
		cmd := k.granting(3*time.Second, k.withoutA)
		if cmd == nil {
			t.Fatalf("%s: no grant", modes)
		}
		if !strings.HasPrefix(cmd.Decision.Lost, want) {
			t.Errorf("%s: lost %q, want %q", modes, cmd.Decision.Lost, want)
		}
	}
}
