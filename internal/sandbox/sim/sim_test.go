package sim

import (
	"flag"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/tier"
)

var oneSeed = flag.Uint64("seed", 0, "run this seed only, with its transcript")

// usualSeeds is over four times as many as the best hidden of the planted bugs needs. HANODE_SIM_SEEDS chooses more.
const usualSeeds = 2500

// seeds returns how many seeds a test runs, given their number outside the gate.
func seeds(t *testing.T, n int) int {
	if s := os.Getenv("HANODE_SIM_SEEDS"); s != "" {
		v, err := strconv.Atoi(s)
		if err != nil {
			t.Fatalf("HANODE_SIM_SEEDS=%q is not a number", s)
		}
		return v
	}
	return tier.Size(n*300/usualSeeds, n)
}

// each runs f for the seeds from first on, on all processors, until one says stop.
func each(first uint64, n int, f func(seed uint64) (stop bool)) {
	var next atomic.Uint64
	var stop atomic.Bool
	var wg sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		wg.Add(1)
		go func() {
			defer wg.Done()
			for !stop.Load() {
				i := next.Add(1) - 1
				if i >= uint64(n) {
					return
				}
				if f(first + i) {
					stop.Store(true)
				}
			}
		}()
	}
	wg.Wait()
}

// transcript is the end of what happened in a seed.
func transcript(o Options, lines int) string {
	o.Trace = true
	r := Run(o)
	if n := len(r.Transcript); n > lines {
		r.Transcript = r.Transcript[n-lines:]
	}
	return strings.Join(r.Transcript, "\n")
}

func TestSimulation(t *testing.T) {
	if *oneSeed != 0 {
		r := Run(Options{Seed: *oneSeed, Trace: true})
		fmt.Println(strings.Join(r.Transcript, "\n"))
		if r.Err != nil {
			t.Fatalf("seed %d: %v", r.Seed, r.Err)
		}
		return
	}
	n := seeds(t, usualSeeds)
	defer debug.SetGCPercent(debug.SetGCPercent(800))
	began := time.Now()
	var mu sync.Mutex
	var sum Result
	failed := 0
	ran := 0
	each(1, n, func(seed uint64) bool {
		r := Run(Options{Seed: seed})
		mu.Lock()
		defer mu.Unlock()
		ran++
		sum.Events += r.Events
		sum.Faults += r.Faults
		sum.Grants += r.Grants
		sum.Moves += r.Moves
		sum.Bumps += r.Bumps
		sum.Stickies += r.Stickies
		sum.Settles += r.Settles
		sum.Restores += r.Restores
		sum.Acked += r.Acked
		sum.Lost += r.Lost
		sum.Alones += r.Alones
		sum.Powerless += r.Powerless
		sum.Simulated += r.Simulated
		sum.Hash ^= r.Hash
		if r.Err != nil {
			failed++
			t.Errorf("seed %d: %v", seed, firstLine(r.Err))
			if failed == 1 {
				t.Logf("the last events of seed %d:\n%s\n%v", seed, transcript(Options{Seed: seed}, 60), r.Err)
			}
			t.Logf("replay: go test ./internal/sandbox/sim -run TestSimulation -seed=%d -v", seed)
		}
		return failed >= 20
	})
	took := time.Since(began)
	t.Logf("%d seeds, %v simulated in %v: %d events (%.0f/s), %d faults, %d grants, %d moves, %d bumps, %d sticky, %d settled, %d snapshots, hash %016x; of data %d acknowledged, %d given up, %d times alone, %d grants after a power loss of all", ran,
		sum.Simulated.Round(time.Minute), took.Round(time.Millisecond), sum.Events, float64(sum.Events)/took.Seconds(), sum.Faults, sum.Grants, sum.Moves,
		sum.Bumps, sum.Stickies, sum.Settles, sum.Restores, sum.Hash, sum.Acked, sum.Lost, sum.Alones, sum.Powerless)
}

func firstLine(err error) string {
	s, _, _ := strings.Cut(err.Error(), "\n")
	return s
}

func TestTheSameSeedGivesTheSameEvents(t *testing.T) {
	for seed := uint64(1); seed <= 5; seed++ {
		a, b := Run(Options{Seed: seed}), Run(Options{Seed: seed, Trace: true})
		if a.Hash != b.Hash || a.Events != b.Events {
			t.Errorf("seed %d: %d events with hash %016x, and %d with hash %016x", seed, a.Events, a.Hash, b.Events, b.Hash)
		}
	}
}

func TestThePlantedBugsAreCaught(t *testing.T) { catch(t, Plants(), "I1") }

// The data path has bugs of its own to find: each must lose an acknowledged operation.
func TestThePlantedBugsOfTheDataAreCaught(t *testing.T) { catch(t, DataPlants(), "I2") }

// recordedSeeds has, for each planted bug, a seed that shows it.
var recordedSeeds = map[string]uint64{
	"serve-past-deadline":    1,
	"promise-at-once":        2,
	"ack-after-promise":      84,
	"release-before-shut":    2,
	"lease-from-receipt":     54,
	"restart-does-not-wait":  47,
	"restart-forgets":        22,
	"grant-without-promises": 6,
	"sticky-relied-on":       693,
	"degrade-without-commit": 2,
	"in-sync-before-waiting": 139,
	"remount-unreported":     1,
	"grant-before-open":      25,
}

func catch(t *testing.T, plants []string, rule string) {
	for _, plant := range plants {
		t.Run(plant, func(t *testing.T) { mustBreak(t, rule, Options{Seed: recordedSeeds[plant], Plant: plant}) })
	}
}

// mustBreak fails unless a run with these options breaks a rule. It begins with their seed. A change of
// the protocol or of the simulator changes what that seed does, so it then searches the seeds of a full run.
func mustBreak(t *testing.T, rule string, o Options) {
	defer debug.SetGCPercent(debug.SetGCPercent(800))
	var broken atomic.Bool
	breaks := func(seed uint64) bool {
		o := o
		o.Seed, o.Calm = seed, time.Millisecond
		if err := Run(o).Err; err != nil && strings.Contains(err.Error(), rule) {
			t.Logf("seed %d: %s", seed, firstLine(err))
			broken.Store(true)
		}
		return broken.Load()
	}
	if breaks(o.Seed) {
		return
	}
	t.Logf("seed %d does not break %s; record the seed that follows to skip this search", o.Seed, rule)
	if each(1, max(usualSeeds, seeds(t, usualSeeds)), breaks); !broken.Load() {
		t.Errorf("no seed breaks %s", rule)
	}
}

// With clocks that run wrong by more than the protocol assumes, two members are active: the simulator sees what the assumption is for.
func TestClocksBeyondTheAssumptionBreakTheLease(t *testing.T) {
	mustBreak(t, "I1", Options{Seed: 1, Drift: 120_000})
}

func TestSeedsThatHaveFailedOnceDoNotFailAgain(t *testing.T) {
	b, err := os.ReadFile("testdata/seeds")
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range strings.Split(string(b), "\n") {
		number, what, _ := strings.Cut(line, "\t")
		seed, err := strconv.ParseUint(number, 10, 64)
		if err != nil {
			continue // a comment
		}
		if r := Run(Options{Seed: seed}); r.Err != nil {
			t.Errorf("seed %d (%s): %v", seed, what, firstLine(r.Err))
		}
	}
}
