package agent

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
)

func TestAWakeBeginsTheChecksOfANewRoleAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, wake := newBench(), make(chan struct{}, 1)
		b.role = "standby"
		ctx, cancel := context.WithTimeout(t.Context(), 100*ms)
		defer cancel()
		time.AfterFunc(10*ms, func() { b.set("active", 1); wake <- struct{}{} })
		deps := Deps{Now: b.now, Wake: wake, Role: func() string { b.mu.Lock(); defer b.mu.Unlock(); return b.role }}
		if err := run(ctx, []cluster.CheckSpec{spec3()}, deps.filled(), b.probe, func(Status) {}); err != nil {
			t.Fatal(err)
		}
		b.wantRuns(t, 10*ms)
	})
}
