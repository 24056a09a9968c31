package main

import (
	"fmt"
	"strings"
	"testing"
)

func TestALongerTimeAndALowerRateAreBothSlower(t *testing.T) {
	report := func(outage, creates, rsync float64) []figure {
		return figuresOf(fmt.Appendf(nil, `[{"fault": "node-dead", "outage_ms": {"median": %g}},
			{"system": "hanode-sync", "workload": "create_4k", "unit": "op/s", "median": %g},
			{"system": "rsync", "workload": "first copy", "unit": "s", "median": %g},
			{"name": "checkpoint_64k", "per_second": 9000}]`, outage, creates, rsync))
	}
	var all table
	all.add(report(250, 8000, 1), report(500, 6000, 9))
	all.add(report(250, 8000, 1), report(500, 6000, 9))
	all.add(report(250, 8000, 1), report(125, 16000, 9)) // one lucky pair saves nothing
	var out strings.Builder
	err := all.print(&out)
	const want = "FIGURE UNIT EARLIER NOW SPEED FROM TO PAIRS node-dead: outage ms 250 500 0.50 0.50 2.00 3 " +
		"hanode-sync: create_4k op/s 8000 6000 0.75 0.75 2.00 3 checkpoint_64k /s 9000 9000 1.00 1.00 1.00 3"
	if got := strings.Join(strings.Fields(out.String()), " "); got != want {
		t.Errorf("the table:\n%s", out.String())
	}
	if err == nil || !strings.Contains(err.Error(), ": node-dead: outage, hanode-sync: create_4k;") {
		t.Errorf("the verdict: %v", err)
	}
}

// The ranks are those of the binomial distribution.
func TestTheIntervalOfAMedianNarrowsWithMorePairs(t *testing.T) {
	for n, rank := range map[int]int{1: 1, 5: 1, 10: 2, 20: 6, 40: 14, 100: 40} {
		var v []float64
		for i := range n {
			v = append(v, float64(n-i))
		}
		if low, high := interval(v); low != float64(rank) || high != float64(n+1-rank) {
			t.Errorf("1 to %d: %v to %v, want rank %d from each end", n, low, high, rank)
		}
	}
}
