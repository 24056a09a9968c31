package cgroup

import (
	"context"
	"errors"
	"testing"
	"time"
)

// The daemon waits at real-time priority. If it spun, it would starve the volume server that a killed process must
// hear from before it can exit.
func TestWaitingForAGroupDoesNotSpin(t *testing.T) {
	g, err := testRoot(t, false).Group("slow")
	if err != nil {
		t.Fatal(err)
	}
	family(t, g)
	ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
	defer cancel()
	polls := 0
	err = g.wait(ctx, "end", func(populated, _ bool) bool { polls++; return !populated })
	if !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("the wait ended with %v", err)
	}
	if limit := 2 * int(attentive/look); polls > limit {
		t.Errorf("the group was polled %d times in 500 ms, want at most %d", polls, limit)
	}
}
