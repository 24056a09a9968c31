package decide

import (
	"context"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
)

func TestOnlyAStickyHolderContinuesAloneWhenADegradeTimesOut(t *testing.T) {
	for _, sticky := range []bool{false, true} {
		k := dataBench(t)
		if sticky {
			k.apply(&state.Command{Sticky: &state.Sticky{Service: 1, Sticky: lock.Sticky{Epoch: 1, Gen: k.lock().Gen, Holder: k.c.me()}}})
		}
		k.c.degrade(k.c.svcs[0], k.lock(), cluster.SetOf(b), "its stream is blocked")
		p := find[Propose](k.c.take())
		if alone := find[GoAlone](k.step(Proposed{ID: p.ID, Err: context.DeadlineExceeded})) != nil; alone != sticky {
			t.Errorf("sticky %v, alone %v", sticky, alone)
		}
	}
}
