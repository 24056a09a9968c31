package sim

import (
	"os"
	"strings"
	"sync/atomic"
	"testing"
)

// These seeds start with the profile ultrafast, and operators switch between it and slower ones. They have about ten times the events of other seeds.
func TestSimulationWithUltrafast(t *testing.T) {
	first, n := uint64(1), seeds(t, 20)
	if *oneSeed != 0 {
		first, n = *oneSeed, 1
	}
	var grants, bumps atomic.Int64
	each(first, n, func(seed uint64) bool {
		o := Options{Seed: seed, Ultrafast: true}
		r := Run(o)
		grants.Add(int64(r.Grants))
		bumps.Add(int64(r.Bumps))
		if r.Err != nil {
			t.Errorf("seed %d: %v\n%s", seed, firstLine(r.Err), transcript(o, 60))
		}
		return r.Err != nil
	})
	t.Logf("%d seeds: %d grants, %d bumps", n, grants.Load(), bumps.Load())
}

func TestAPlantedBugIsCaughtWithUltrafast(t *testing.T) {
	if os.Getenv("HANODE_SIM_SEEDS") == "" {
		t.Skip("runs only with HANODE_SIM_SEEDS")
	}
	var caught atomic.Bool
	each(1, usualSeeds, func(seed uint64) bool {
		r := Run(Options{Seed: seed, Ultrafast: true, Plant: "lease-from-receipt", Calm: 1})
		if r.Err != nil && strings.Contains(r.Err.Error(), "I1") {
			caught.Store(true)
		}
		return caught.Load()
	})
	if !caught.Load() {
		t.Error("no seed shows split brain with a lease that counts from the acknowledgment")
	}
}
