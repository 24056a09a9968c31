package decide

import (
	"testing"
	"time"

	"github.com/hanode/hanode/cluster/state"
)

func TestANodeThatShutsDownKeepsASlowStandby(t *testing.T) {
	k := dataBench(t)
	k.step(ShuttingDown{})
	k.step(waitingForB(10))
	if len(degrades(k.pass(lostStreamAtShutdown-time.Second, b, w))) != 0 {
		t.Fatal("the only standby was dropped during the shutdown")
	}
	if len(degrades(k.pass(2*time.Second, b, w))) == 0 {
		t.Error("a standby that never answers blocks writes without a limit")
	}
}

func TestANodeThatShutsDownDropsAnUnreachableStandby(t *testing.T) {
	k := dataBench(t)
	k.step(ShuttingDown{})
	k.step(waitingForB(10))
	if len(degrades(k.pass(200*time.Millisecond, w))) == 0 {
		t.Error("the last writes wait for a standby that is unreachable")
	}
}

func TestADroppedStandbyMayRejoinWhileItIsReachable(t *testing.T) {
	k := dataBench(t)
	if k.c.StandbyMayRejoin(1) {
		t.Error("true for a standby that is in sync")
	}
	k.step(waitingForB(10))
	k.apply(&state.Command{Degrade: degrades(k.pass(lostStream, b, w))[0]})
	if !k.c.StandbyMayRejoin(1) {
		t.Error("false for a standby that was just dropped")
	}
	if k.pass(time.Second, w); k.c.StandbyMayRejoin(1) {
		t.Error("true for a standby that is unreachable")
	}
}
