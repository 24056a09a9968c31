package sim

import (
	"fmt"
	"os"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster/ticket"
)

// seedsPerDay is how many runs of two sites make a simulated day.
const seedsPerDay = 144

// HANODE_SIM_DAYS says for how many simulated days this runs; without it, half a day.
func TestTwoSitesNeverServeAtOnce(t *testing.T) {
	if *oneSeed != 0 {
		r := RunSites(Options{Seed: *oneSeed, Trace: true})
		fmt.Println(strings.Join(r.Transcript, "\n"))
		if r.Err != nil {
			t.Fatal(r.Err)
		}
		return
	}
	n := seedsPerDay / 2
	if s := os.Getenv("HANODE_SIM_DAYS"); s != "" {
		days, err := strconv.Atoi(s)
		if err != nil || days < 1 {
			t.Fatalf("HANODE_SIM_DAYS=%q is not a number of days", s)
		}
		n = days * seedsPerDay
	}
	defer debug.SetGCPercent(debug.SetGCPercent(800))
	var mu sync.Mutex
	var sum SitesResult
	ran, failed := 0, 0
	each(1, n, func(seed uint64) bool {
		r := RunSites(Options{Seed: seed})
		mu.Lock()
		defer mu.Unlock()
		sum.Events, sum.Faults, sum.Simulated = sum.Events+r.Events, sum.Faults+r.Faults, sum.Simulated+r.Simulated
		sum.VotesRefused, sum.TooOld = sum.VotesRefused+r.VotesRefused, sum.TooOld+r.TooOld
		for op, times := range r.Accepted {
			sum.Accepted[op] += times
		}
		if r.Err != nil {
			failed++
			t.Errorf("%v\nreplay: go test ./internal/sandbox/sim -run %s -seed=%d -v", r.Err, t.Name(), seed)
		}
		if ran++; ran%(5*seedsPerDay) == 0 {
			t.Logf("%d days", ran/seedsPerDay)
		}
		return failed >= 10
	})
	did := sum.Accepted
	t.Logf("%.1f days: %d events, %d faults; %d planned moves, %d declarations, %d automatic takeovers, %d times armed; %d votes refused, %d replicas beyond max_loss",
		sum.Simulated.Hours()/24, sum.Events, sum.Faults, did[ticket.Release], did[ticket.Declare], did[ticket.Seize], did[ticket.Arm], sum.VotesRefused, sum.TooOld)
	if min(did[ticket.Release], did[ticket.Declare], did[ticket.Seize], did[ticket.Vouch]) == 0 {
		t.Errorf("a kind of move never happened: %v", did)
	}
	if sum.VotesRefused == 0 || sum.TooOld == 0 {
		t.Error("the arbiter or max_loss never refused a takeover")
	}
}

// Random faults reach this about once in a simulated day. Only the arbiter's refusal prevents split brain here.
func TestASiteThatReachesTheArbiterJustBeforeTheVoteKeepsTheService(t *testing.T) {
	refused := 0
	for seed := uint64(1); seed <= 12; seed++ {
		r := playSites(Options{Seed: seed}, func(p *pair, all [3]*world) {
			for _, w := range all {
				w.healed = true // no random faults or commands
			}
			p.build()
			runTogether(all, int64(time.Minute))
			p.cutLines(0, 1)
			p.cutLines(0, 2)
			p.onSearch = func() {
				x := &p.arbiter
				if p.res.VotesRefused == 0 { // a delayed heartbeat of paris arrives
					x.register.Answer(x.now(), ticket.Question{Want: ticket.Ack, Holds: true, Word: x.register.Kept.Word, Time: p.timeout})
					return
				}
				p.calmLines() // paris reaches the arbiter again, and lyon is isolated
				p.cutLines(1, 0)
				p.cutLines(1, 2)
			}
			runTogether(all, int64(3*time.Minute))
		})
		if refused += r.VotesRefused; r.Err != nil {
			t.Errorf("seed %d: %v", seed, r.Err)
		}
	}
	if refused < 3 {
		t.Errorf("the arbiter refused only %d votes", refused)
	}
}

func TestTheSameSeedGivesTheSameEventsAtTwoSites(t *testing.T) {
	for seed := uint64(1); seed <= 3; seed++ {
		for _, run := range []func(Options) SitesResult{RunSites, runMoves} {
			a, b := run(Options{Seed: seed}), run(Options{Seed: seed, Trace: true})
			if a.Hash != b.Hash || a.Events != b.Events {
				t.Errorf("seed %d: %d events with hash %016x, and %d with hash %016x", seed, a.Events, a.Hash, b.Events, b.Hash)
			}
		}
	}
}

// sitePlantSeeds has a seed that shows each planted bug. If it no longer does, the test searches for another one.
var sitePlantSeeds = map[string]uint64{"vote-does-not-wait": 173, "time-from-receipt": 149, "arbiter-forgets": 19,
	"nonce-outlives-start": 25, "declared-without-arbiter": 14, "back-without-contact": 1, "ack-without-log": 2,
	"manual-without-ack": 4}

func TestThePlantedBugsOfTheTicketAreCaught(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(800))
	for _, plant := range SitePlants() {
		t.Run(plant, func(t *testing.T) {
			shows := func(seed uint64) bool {
				r := RunSites(Options{Seed: seed, Plant: plant, Calm: time.Millisecond})
				return r.Err != nil && strings.Contains(r.Err.Error(), "I6")
			}
			if shows(sitePlantSeeds[plant]) {
				return
			}
			for seed := uint64(1); seed <= 5*seedsPerDay; seed++ {
				if shows(seed) {
					t.Logf("record seed %d in sitePlantSeeds", seed)
					return
				}
			}
			t.Error("five simulated days did not find it")
		})
	}
}
