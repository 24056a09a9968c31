package sim

import (
	"runtime/debug"
	"sync"
	"testing"
	"time"
)

func lameOptions(seed uint64) Options {
	return Options{Seed: seed, Faults: time.Second, Calm: 12 * time.Second, Lame: 15 * time.Second}
}

func TestAMemberThatHearsNothingKeepsNoServiceFromTheOthers(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(800))
	if *oneSeed != 0 {
		t.Log(transcript(lameOptions(*oneSeed), 3000))
	}
	var mu sync.Mutex
	failed, ran := 0, 0
	leaders := map[int]int{}
	each(1, seeds(t, 1000), func(seed uint64) bool {
		r := Run(lameOptions(seed))
		mu.Lock()
		defer mu.Unlock()
		ran++
		leaders[r.Leaders]++
		if r.Err != nil {
			if failed++; failed == 1 {
				t.Logf("the last events of seed %d:\n%s", seed, transcript(lameOptions(seed), 60))
			}
			t.Errorf("seed %d: %v", seed, firstLine(r.Err))
		}
		return failed >= 20
	})
	t.Logf("%d seeds; leaders elected: %v", ran, leaders)
}
