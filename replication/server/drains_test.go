package server

import (
	"testing"
	"testing/synctest"
)

func TestAnAbortedMoveNeverLeavesTheVolumesDrained(t *testing.T) {
	simulate(t, func(b *testbed) {
		a := b.active()
		for range 5 { // a server that was stalled reads both requests at once
			a.h.handle(message{Kind: kindDrain, Seq: 1})
			a.h.handle(message{Kind: kindUndrain})
			synctest.Wait()
			a.write("f", "after the move")
		}
	})
}

func TestUndrainCancelsOnlyEarlierDrains(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := &twin{drain: make(chan struct{})}
		s := serveEngine(t, e)
		drain := func() <-chan error {
			defer synctest.Wait()
			return inBackground(func() error { return s.Drain(t.Context()) })
		}
		done := drain()
		s.Undrain()
		wantErr(t, <-done, "canceled")
		done = drain()
		close(e.drain)
		noErr(t, <-done)
	})
}
