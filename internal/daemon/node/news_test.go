package node

import (
	"testing"
	"testing/synctest"

	"github.com/hanode/hanode/internal/daemon/snapshot"
)

func TestAWaitDoesNotSucceedAfterTheMemberHasStopped(t *testing.T) {
	for _, stopped := range []bool{false, true} {
		w := &news{stopped: func() bool { return stopped }}
		if got := w.Wait(t.Context(), func() bool { return true }); got == stopped {
			t.Errorf("stopped: %v, but Wait returned %v", stopped, got)
		}
	}
}

func TestAnIdleWorkerWakesAtTheNextEntryWithoutTakingASnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &news{ch: make(chan struct{}), stopped: func() bool { return false }}
		snapshots, woke := 0, false
		go func() {
			snapshot.IdleUnless(t.Context(), w, func() bool { snapshots++; return false })
			woke = true
		}()
		if synctest.Wait(); woke {
			t.Fatal("the worker did not wait")
		}
		w.applied(1)
		if synctest.Wait(); !woke || snapshots != 1 {
			t.Fatalf("woke: %v, after %d snapshots", woke, snapshots)
		}
	})
}
