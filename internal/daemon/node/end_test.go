package node

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// All machines of a cluster may be shut down at one moment: no majority is left then to grant anything, and none must wait for the others.
func TestTheEndOfADaemonWaitsForATakeoverOnlyWhileOneIsLikely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var active atomic.Bool
		active.Store(true)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		time.AfterFunc(20*time.Second, func() { active.Store(false) }) // it has long to stop, and nobody takes it then
		began := time.Now()
		if !awaitTaken(ctx, active.Load) {
			t.Error("the wait did not end by itself")
		}
		if d := time.Since(began); d < 20*time.Second+takenTime || d > 21*time.Second+takenTime {
			t.Errorf("it took %s: 20 s to stop, and then %s were to be waited", d, takenTime)
		}
		taken, end := context.WithCancel(t.Context())
		end()
		if awaitTaken(taken, active.Load) {
			t.Error("one that was taken over counts as left alone")
		}
	})
}
