package native

import (
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
)

// reader is a node that is sampled every 100 ms, with max_lag = 2 s.
type reader struct {
	ReadVerdict
	Freshness
	Sample
	now             cluster.Instant
	inSync, serving bool
}

// after runs for a time, in which the replica receives and replays this much per sample.
func (r *reader) after(t *testing.T, d time.Duration, received, replayed Position, want string) {
	t.Helper()
	for ; d > 0; d -= 100 * time.Millisecond {
		r.now, r.Position = r.now.Add(100*time.Millisecond), r.Position+received
		r.Applied = min(r.Applied+replayed, r.Position)
		r.Freshness = r.After(r.now, r.Sample, r.inSync)
		r.Update(r.now, r.Freshness, 2*time.Second, r.serving)
	}
	if (r.Why == "") != (want == "") || !strings.Contains(r.Why, want) {
		t.Fatalf("the replica %q, want %q", r.Why, want)
	}
}

func TestReadersLeaveAStandbyThatFallsBehind(t *testing.T) {
	r := &reader{inSync: true, serving: true}
	r.after(t, time.Second, 10, 0, "")
	r.after(t, time.Minute, 10, 10, "") // always behind, but by only 1 s
	r.after(t, 2*time.Second, 0, 0, "")
	r.after(t, 300*time.Millisecond, 0, 0, "max_lag")
	r.serving = false
	r.after(t, 2900*time.Millisecond, 10, 1000, "current for less than 3s")
	r.after(t, 200*time.Millisecond, 10, 1000, "")
	r.after(t, time.Hour, 0, 0, "") // nothing is written
}

func TestOnlyTheNodeWithTheReadersIsGivenTime(t *testing.T) {
	r := &reader{serving: true}
	r.after(t, 900*time.Millisecond, 1, 1, "")
	r.serving = false
	r.after(t, 100*time.Millisecond, 1, 1, "not in sync")
	r.Primary = true
	r.after(t, 100*time.Millisecond, 1, 1, "")
	if r.Update(r.now.Add(6*time.Second), r.Freshness, time.Hour, false); r.Why == "" {
		t.Error("an old sample counts as current")
	}
}
