package decide

import (
	"context"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
)

func TestOnlyAStickyHolderContinuesAloneWhenADegradeTimesOut(t *testing.T) {
	for _, sticky := range []bool{false, true} {
		k := dataBench(t)
		if sticky {
			k.pin()
		}
		k.c.degrade(k.c.svcs[0], k.lock(), cluster.SetOf(b), "its stream is blocked")
		p := find[Propose](k.c.take())
		if alone := find[GoAlone](k.step(Proposed{ID: p.ID, Err: context.DeadlineExceeded})) != nil; alone != sticky {
			t.Errorf("sticky %v, alone %v", sticky, alone)
		}
	}
}

func (k *bench) pin() {
	k.apply(&state.Command{Sticky: &state.Sticky{Service: 1, Sticky: lock.Sticky{Epoch: 1, Gen: k.lock().Gen, Holder: k.c.me()}}})
}

func TestAPinnedServiceLeavesAHungDiskUnlessItWasAlone(t *testing.T) {
	for _, alone := range []bool{false, true} {
		k := dataBench(t)
		k.pass(100*time.Millisecond, b, w)
		if k.pin(); alone {
			k.c.goAlone(k.c.svcs[0], k.lock())
		}
		if stays := find[Close](k.step(DiskFailed{Service: 1, Text: "no response", Hung: true})) == nil; stays != alone {
			t.Fatalf("alone %v, stays %v", alone, stays)
		}
		if alone {
			continue
		}
		if find[Propose](k.step(Tick{})) != nil {
			t.Fatal("the pin is given up before the service is fenced")
		}
		k.apply(find[Propose](append(k.step(Shut{Service: 1, Epoch: 1}), k.step(Tick{})...)).Command)
		if d := k.c.view().Decide(k.c.facts(k.c.svcs[0])); d.Awaited != b { // it has not reported an open replica
			t.Errorf("b does not take over: %s", d.Sentence)
		}
	}
}

func TestAStickyHolderDoesNotWaitLongForItsDegrade(t *testing.T) {
	k := dataBench(t)
	k.pin()
	k.step(waitingForB(1700))
	if find[GoAlone](k.pass(300*time.Millisecond, b)) == nil {
		t.Error("writes still wait after 2 s")
	}
}
