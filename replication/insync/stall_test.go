package insync

import (
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
)

// busyWriter submits an operation every 100 ms for a while. Member 2 accepts each, less lag, and its disk stays at durable.
func busyWriter(a *Active, now cluster.Instant, d time.Duration, lag, durable uint64) cluster.Instant {
	for end := now.Add(d); now < end; {
		now = now.Add(100 * time.Millisecond)
		a.Submitted(a.last + 1)
		a.Ack(now, 2, 1, a.facts.Epoch, a.last-min(lag, a.last), durable, true)
		a.Tick(now)
	}
	return now
}

func TestAHungFlushIsAStallAlthoughWritesContinue(t *testing.T) {
	a, _ := led(t, 2)
	follow(t, a, 1)
	a.Submitted(200)
	a.Wanted(200)
	now := busyWriter(a, 3, 10*time.Second, 150, 0)
	if d := a.Replicas(now, nil)[0].Stalled; d > 0 {
		t.Errorf("stalled for %v while the operations are still on a slow link", d)
	}
	now = busyWriter(a, now, flushGrace+3*time.Second, 0, 0)
	if d := a.Replicas(now, nil)[0].Stalled; d < 2*time.Second || d > 3*time.Second {
		t.Errorf("stalled for %v, want almost 3 s", d)
	}
	for _, durable := range []uint64{100, 200} { // a part of the sync, and all of it
		if now = busyWriter(a, now, flushGrace, 0, durable); a.Replicas(now, nil)[0].Stalled > 0 {
			t.Errorf("still stalled after its disk has reached %d", durable)
		}
	}
	if now = busyWriter(a, now, time.Minute, 0, 200); a.Replicas(now, nil)[0].Stalled > 0 {
		t.Error("stalled although it owes no sync")
	}
}

func TestWritersLeaveAJoiningMemberThatHangsUnlessItMayBeInSync(t *testing.T) {
	for name, c := range map[string]struct{ caughtUp, bumped, waits bool }{
		"before CaughtUp":           {},
		"after CaughtUp":            {caughtUp: true, waits: true},
		"after CaughtUp and a Bump": {caughtUp: true, bumped: true},
	} {
		a, f := led(t)
		a.Submitted(2)
		follow(t, a, 1)
		a.Ack(3, 2, 1, 3, 2, 0, true)
		a.Submitted(5)
		a.Ack(3, 2, 1, 3, 5, 2, true) // its first sync has finished, and writers wait for it from now on
		if c.caughtUp && !has[CaughtUp](a.Ack(4, 2, 1, 3, 5, 5, true)) {
			t.Fatalf("%s: it has not caught up", name)
		}
		if c.bumped {
			f.Epoch++
			a.SetFacts(5, f)
		}
		a.Submitted(6)
		a.Wanted(6)
		now := cluster.Instant(6)
		a.Tick(now)
		if a.Tick(now.Add(joinStall - time.Millisecond)); !a.Needed(2) {
			t.Errorf("%s: writers do not wait for it", name)
		}
		if a.Tick(now.Add(joinStall)); a.Needed(2) != c.waits {
			t.Errorf("%s: after %v, Needed is %v", name, joinStall, a.Needed(2))
		}
	}
}
