package decide

import (
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
)

// releasedForRewind returns the leader w after a has released web for a rewind on itself. Node a is still reopening its replica.
// web requires service 2, which runs everywhere.
func releasedForRewind(t *testing.T) *bench {
	k := leads(t)
	k.requestRewind(a)
	spec := *k.c.st.Compiled()
	spec.Services = []cluster.ServiceSpec{spec.Services[0], {Name: "zone", Nodes: []string{"a", "b"}, Run: "everywhere"}}
	spec.Services[0].Requires = []string{"zone"}
	compiled, err := spec.Encode()
	if err != nil {
		t.Fatal(err)
	}
	k.apply(&state.Command{SpecApply: &state.SpecApply{Base: k.c.st.Spec.N, Compiled: compiled}})
	k.beatOfB()
	k.beatOfA(0, cluster.ReplicaClosed)
	k.releaseForRewind()
	return k
}

func (k *bench) releaseForRewind() []Action {
	return k.hear(a, &Release{Service: 1, Epoch: 1, Inc: 1, To: a, What: "rewind", By: "alice"})
}

// beatOfA is a heartbeat from a, which last received anything heardMs ago.
func (k *bench) beatOfA(heardMs uint32, replica cluster.ReplicaState) []Action {
	return k.hear(a, &Beat{Inc: 1, Heard: []Heard{{No: b, Ms: heardMs}, {No: w, Ms: heardMs}},
		Reports: []Report{{Service: 1, Epoch: 1, Serving: true, Ready: true, Replica: replica}, {Service: 2, Ready: true}}})
}

func (k *bench) beatOfB() []Action {
	return k.hear(b, &Beat{Inc: 1, Heard: []Heard{{No: a}, {No: w}}, Reports: []Report{{Service: 1, Ready: true}, {Service: 2, Ready: true}}})
}

func TestAShortPauseDoesNotRedirectAMove(t *testing.T) {
	const oneTick = 10 * time.Millisecond
	for name, pause := range map[string]func(*bench) *state.Command{
		"the leader decides before it has read the target's heartbeats": func(k *bench) *state.Command {
			k.now = k.now.Add(k.c.timing.TTL)
			return k.granting(oneTick, k.beatOfB)
		},
		"the target is silent": func(k *bench) *state.Command {
			return k.granting(k.c.timing.TTL, k.beatOfB)
		},
		"the target repeats its Release before it reports on the required service": func(k *bench) *state.Command {
			if g := k.granting(k.c.timing.TTL, k.beatOfB); g != nil {
				return g
			}
			return k.granting(oneTick, k.releaseForRewind)
		},
		"the target's first heartbeat says that it hears nobody": func(k *bench) *state.Command {
			k.beatOfA(uint32(k.c.deafFor().Milliseconds()), cluster.ReplicaOpen)
			return k.granting(k.c.timing.Renew, k.beatOfB)
		},
	} {
		t.Run(name, func(t *testing.T) {
			k := releasedForRewind(t)
			healthy := func(replica cluster.ReplicaState) func() []Action {
				return func() []Action { return append(k.beatOfA(0, replica), k.beatOfB()...) }
			}
			for range 3 { // the pauses must not add up
				if g := pause(k); g != nil {
					t.Fatalf("%s %v", g.Decision.Sentence, g.Decision.WhyNot)
				}
				if g := k.granting(k.c.timing.Renew, healthy(cluster.ReplicaClosed)); g != nil {
					t.Fatalf("granted before the replica is open: %s", g.Decision.Sentence)
				}
			}
			if g := k.granting(time.Second, healthy(cluster.ReplicaOpen)); g == nil || g.Grant.To.Node != a || g.Decision.Kind != "rewind" {
				t.Fatalf("granted: %+v", g)
			}
		})
	}
}

func TestATargetThatStaysUnreachableIsPassedOver(t *testing.T) {
	k := releasedForRewind(t)
	timing := k.c.timing
	if g := k.granting(timing.Kick+timing.TTL+2*planEvery, k.beatOfB); g == nil || g.Grant.To.Node != b {
		t.Fatalf("granted: %+v", g)
	}
}

// A reservation would displace the services that are allowed to run there.
func TestAnExcludedTargetIsNotReserved(t *testing.T) {
	k := releasedForRewind(t)
	k.granting(k.c.timing.TTL, k.beatOfB)
	view := k.c.view()
	k.c.neighbours(view)
	if web := view.Others[0]; web.Name != "web" || web.Coming != 0 || !strings.Contains(k.c.find(1).verdict, "waiting for the target") {
		t.Errorf("%s is expected on member %d, verdict: %s", web.Name, web.Coming, k.c.find(1).verdict)
	}
}
