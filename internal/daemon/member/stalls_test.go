package member

import (
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
)

func TestStallsAreMeasuredFromHeartbeats(t *testing.T) {
	const ms = time.Millisecond
	s, now, inc := newStalls(), cluster.Instant(time.Hour), cluster.Incarnation(1)
	beats := func(interval, lasting time.Duration) {
		for end := now.Add(lasting); now < end; {
			now = now.Add(interval)
			s.heartbeat(now, 2, inc, interval)
		}
	}
	expect := func(when string, want time.Duration) time.Duration {
		t.Helper()
		got, observed := s.worst(now)
		if got != want {
			t.Errorf("%s: the worst stall is %v, want %v", when, got, want)
		}
		return observed
	}
	beats(100*ms, time.Minute)
	now = now.Add(time.Second)
	if beats(100*ms, time.Minute); expect("with slow heartbeats", 0) != 0 {
		t.Error("slow heartbeats count as evidence")
	}
	now = now.Add(75 * ms)
	beats(25*ms, time.Minute+stallSettle)
	now = now.Add(17 * ms)
	if beats(8*ms, time.Minute); expect("after changes of the profile", 0).Round(time.Second) != 2*time.Minute {
		t.Error("the observation did not continue across fast profiles")
	}
	now, inc = now.Add(time.Second), 2
	beats(8*ms, time.Minute)
	expect("after a restart of the sender", 0)
	now = now.Add(time.Minute)
	beats(8*ms, time.Second)
	expect("after an outage", 0)
	now = now.Add(21 * ms)
	beats(8*ms, 59*time.Minute)
	expect("59 minutes after one stall", 20*ms)
	beats(8*ms, 6*time.Minute)
	expect("65 minutes after it", 0)
	if beats(100*ms, time.Second); expect("after a return to slow heartbeats", 0) != 0 {
		t.Error("the observation continues with slow heartbeats")
	}
}
