package sim

import (
	"runtime/debug"
	"strings"
	"sync/atomic"
	"testing"
)

func TestNoGrantGoesToARemountedReplicaWhileAnotherIsIntact(t *testing.T) {
	if *oneSeed != 0 {
		r := Run(Options{Seed: *oneSeed, Remounts: true, Trace: true})
		if t.Log(strings.Join(r.Transcript, "\n")); r.Err != nil {
			t.Error(r.Err)
		}
		return
	}
	var remounts atomic.Int64
	defer debug.SetGCPercent(debug.SetGCPercent(800))
	each(1, seeds(t, 100), func(seed uint64) bool {
		r := Run(Options{Seed: seed, Remounts: true})
		if remounts.Add(int64(r.Remounts)); r.Err != nil {
			t.Errorf("seed %d: %v", seed, r.Err)
		}
		return false
	})
	if t.Logf("%d remounts were recorded", remounts.Load()); remounts.Load() == 0 {
		t.Error("the runs do not exercise the rule")
	}
}

func TestThePlantedBugsOfRemountsAreCaught(t *testing.T) {
	for _, plant := range []string{"remount-unreported", "grant-before-open"} {
		t.Run(plant, func(t *testing.T) {
			mustBreak(t, "I2", Options{Seed: recordedSeeds[plant], Remounts: true, Plant: plant})
		})
	}
}

func TestRareRemounts(t *testing.T) {
	for _, seed := range []uint64{
		1020,
		7204, 7405, 9176, // a replica catches up before the active node has applied its Grant, and then fails
		7473, // failbacks keep failing
		8303, // a Grant commits 20 s after it was proposed
	} {
		if r := Run(Options{Seed: seed, Remounts: true}); r.Err != nil {
			t.Errorf("seed %d: %v", seed, r.Err)
		}
	}
}
