package decide

import (
	"testing"

	"github.com/hanode/hanode/cluster/state"
)

func TestANewActiveDoesNotRepeatAnEarlierRestart(t *testing.T) {
	k := newBench(t, a)
	restart := func() []Action {
		return k.apply(&state.Command{Desired: &state.Desired{Service: "web", Want: "restart"}})
	}
	restarts := func(acts []Action) bool {
		for range 4 {
			k.now += 50 * ms
			acts = append(append(acts, k.ack(w, 1)...), k.step(Tick{})...)
		}
		return find[Restart](acts) != nil
	}
	restart()
	if restarts(append(k.grant(0, a), k.ack(w, 1)...)) {
		t.Error("a restart that was requested before this tenure is carried out in it")
	}
	if !restarts(restart()) {
		t.Error("a restart that is requested in this tenure is not carried out")
	}
}

func TestClearResetsTheCountersOfAHealthyServiceWithoutARestart(t *testing.T) {
	k := newBench(t, a)
	k.grant(0, a)
	k.ack(w, 1)
	acts := k.apply(&state.Command{Desired: &state.Desired{Service: "web", Want: "clear"}})
	if find[ResetRestarts](acts) == nil || find[Restart](acts) != nil {
		t.Errorf("the actions are %#v", acts)
	}
}
