package lab

import (
	"context"
	"path/filepath"
	"testing"
	"time"
)

// lines gives what a tour prints to the test.
type lines struct{ *testing.T }

func (l lines) Write(b []byte) (int, error) { l.Logf("%s", b); return len(b), nil }

func TestTenThousandCallsAreKeptWhateverDies(t *testing.T) {
	onlyInLongSuite(t)
	alongside(t)
	dir := programs(t)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	s := &session{cfg: Config{Self: testSelf(t), Profile: "fast", every: 10 * time.Millisecond}}
	defer func() { must(t, s.close()) }()
	must(t, s.openWith(ctx, func(p *product) { p.hanode, p.witness = filepath.Join(dir, "hanode"), filepath.Join(dir, "witness") }))
	var r Report
	must(t, s.callsTour(ctx, &r, lines{t}))
	if len(r.Calls) != len(callFaults) || len(r.Problems) > 0 {
		t.Errorf("%d of %d faults shown, %q", len(r.Calls), len(callFaults), r.Problems)
	}
}
