package operator

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/sandbox/lab/world"
)

// patience is the deadline for everything that the product has promised. It is generous because the machine may be busy.
const patience = 60 * time.Second

// scenario is two sites with one service, and what the operator knows about them.
type scenario struct {
	job
	ctx        context.Context
	rand       *rand.Rand
	world      *world.World
	transcript *os.File
	result     Result

	paris, lyon *site
	machines    []*machine
	arbiter     *machine // nil if there is none
	spec        spec
	rejoin      []*machine // former members of a cluster that was recovered or restored
	linked      bool
	wan         world.Wire
	partitioned bool // a fault of the network is active

	judge         *judge
	acksRead      int
	changed       time.Time // the last fault, repair or command
	lastCommand   string
	overwritten   []*machine            // a command lets the product overwrite their replicas at any moment
	savedOn       map[string][]*machine // for each write, the nodes that listed it in a divergent set at the last audit
	staleGuests   []*machine            // replaced or removed while the other site could not be told
	stopped       bool                  // by "service stop"
	moveTried     bool                  // the other site may have taken the service since it last started
	dataDestroyed bool
	volumesAdded  int

	archived  bool // the service has the blocks rewind, drill and backup
	marks     int
	bookmarks []restorePoint
}

// end unwinds a scenario. The result says why.
type end struct{}

// TranscriptPath is the file with the commands and screens of a scenario.
func TranscriptPath(out string, seed uint64) string {
	return filepath.Join(out, fmt.Sprintf("seed-%d.txt", seed))
}

func play(j job) Result {
	s := &scenario{job: j, ctx: context.Background(), result: Result{Seed: j.Seed, Counts: map[string]int{}}}
	s.archived = j.Archive == "always" || j.Archive == "" && hasArchive(j.Seed)
	s.judge = newJudge(func(node string) string { return s.machine(node).site.name })
	began := time.Now()
	untilEnd(func() {
		s.reseed(0)
		s.open()
		if j.Seed >= firstLifeSeed {
			playLife(s)
			return
		}
		first := situations[j.Seed%uint64(len(situations))]
		if s.build(first); j.Seed == revertedVolumeSeed {
			s.loseSiteWithNewVolume()
		}
		for i := range j.Episodes {
			s.reseed(i + 1)
			if i == 0 {
				s.episode(first)
			} else {
				s.episode(pick(s, situations))
			}
		}
	})
	untilEnd(s.lookForPanics)
	if s.world != nil {
		if s.result.Violation != "" || s.result.LabError != "" {
			untilEnd(s.collectEvidence)
		}
		_ = s.world.Close() // the mounts end with this process
	}
	s.result.Took = time.Since(began)
	s.note("%v", s.result)
	return s.result
}

func untilEnd(f func()) {
	defer func() {
		if r := recover(); r != nil && r != (end{}) {
			panic(r)
		}
	}()
	f()
}

// reseed makes the choices of each stage independent of how many were made before.
func (s *scenario) reseed(stage int) { s.rand = rand.New(rand.NewPCG(s.Seed, uint64(stage))) }

func (s *scenario) open() {
	var err error
	s.transcript, err = os.Create(TranscriptPath(s.Out, s.Seed))
	s.must(err)
	s.must(unix.Mount("tmpfs", s.Dir, "tmpfs", 0, "mode=755"))
	s.must(os.WriteFile(filepath.Join(s.Dir, acksFile), nil, 0o644))
	s.world, err = world.Up(s.ctx, world.Config{Self: []string{s.Self}, Dir: s.Dir, Links: 3, Keep: true})
	s.must(err)
}

var panicPattern = regexp.MustCompile(`(?m)(^|[ "=])(panic|fatal error): .*`)

func (s *scenario) lookForPanics() {
	for _, m := range s.machines {
		log, _ := os.ReadFile(m.host.Log("daemon")) // a machine that never ran has none
		if line := panicPattern.Find(log); line != nil {
			s.violated(crash, "the log of %s has: %s", m.name, line)
		}
	}
}

// collectEvidence adds each node's view to the transcript, and keeps the logs.
func (s *scenario) collectEvidence() {
	dir := strings.TrimSuffix(TranscriptPath(s.Out, s.Seed), ".txt")
	s.must(os.MkdirAll(dir, 0o755))
	for _, m := range s.machines {
		log, _ := os.ReadFile(m.host.Log("daemon")) // a machine that never ran has none
		s.must(os.WriteFile(filepath.Join(dir, m.name+".log"), log, 0o644))
		if m.witness {
			continue
		}
		if len(s.judge.runs) > 0 {
			s.note("the replica on %s lacks %d of %d owed writes (powered on: %v)", m.name, s.lacks(m), len(s.judge.owed()), m.host.Alive())
		}
		if m.running() {
			s.show(m, "status")
			s.show(m, "site", "status")
			s.show(m, "volume", "status", service)
			s.show(m, "explain", service)
		}
	}
}

func (s *scenario) note(format string, args ...any) {
	fmt.Fprintf(s.transcript, "%s  -- %s\n", clock(time.Now()), fmt.Sprintf(format, args...))
}

func (s *scenario) count(what string) { s.result.Counts[what]++ }

func (s *scenario) violated(kind, format string, args ...any) {
	if s.result.Violation == "" {
		s.result.Violation, s.result.Detail = kind, fmt.Sprintf(format, args...)
		s.note("VIOLATION %s: %s", kind, s.result.Detail)
	}
	panic(end{})
}

func (s *scenario) must(err error) {
	if err != nil {
		s.result.LabError = err.Error()
		panic(end{})
	}
}

// within polls a condition until it holds or the time is over.
func (s *scenario) within(d, every time.Duration, holds func() bool) bool {
	for deadline, tick := time.Now().Add(d), time.Tick(every); !holds(); <-tick {
		if time.Now().After(deadline) {
			return false
		}
	}
	return true
}

// letRun gives the service and the product time between two steps. No verdict depends on its length.
func (s *scenario) letRun(d time.Duration) {
	s.within(d, writeEvery, func() bool { s.readAcks(); return false })
}

func (s *scenario) chance(percent int) bool { return s.rand.IntN(100) < percent }

func (s *scenario) upTo(d time.Duration) time.Duration {
	return time.Duration(s.rand.Float64() * float64(d))
}

// pick returns a random element, or the zero value of an empty list. It always consumes one random number.
func pick[T any](s *scenario, from []T) (one T) {
	if r := s.rand.Float64(); len(from) > 0 {
		return from[int(r*float64(len(from)))]
	}
	return one
}
