package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanode/hanode/internal/api"
)

// MaxRuns is the largest number of runs of one Play.
const MaxRuns = 10_000

// PlayOptions say what Play simulates.
type PlayOptions struct {
	Events  string // as a user types them
	Runs    int
	Version string // of this program; "": do not compare it with the members' versions
}

// Play predicts what events do to a live cluster. Every run rebuilds the cluster from in, and fails with a refusal unless
// the simulated status is the real one. The same input gives the same result, unless the deadline of ctx passes: the result
// then has the runs that were completed, if there are any. Errors are of type *api.Error.
func Play(ctx context.Context, in *api.SimulationInput, o PlayOptions) (*api.Simulation, error) {
	if o.Runs < 1 || o.Runs > MaxRuns {
		return nil, api.Errorf(api.CodeUsage, "invalid number of runs %d: must be from 1 to %d", o.Runs, MaxRuns)
	}
	l, err := load(in)
	if err != nil {
		return nil, err
	}
	steps, err := parseEvents(o.Events, l)
	if err != nil {
		return nil, err
	}
	runs, errs := make([]map[string]outcome, o.Runs), make([]error, o.Runs)
	var next atomic.Int64
	var workers sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			for i := next.Add(1) - 1; i < int64(o.Runs); i = next.Add(1) - 1 {
				if runs[i], errs[i] = playOnce(ctx, l, steps, uint64(i+1)); errs[i] != nil {
					next.Store(int64(o.Runs))
				}
			}
		})
	}
	workers.Wait()
	for _, err := range errs {
		if err != nil && !errors.Is(err, errContextEnded) {
			return nil, err
		}
	}
	runs = slices.DeleteFunc(runs, func(run map[string]outcome) bool { return run == nil })
	switch {
	case len(runs) == o.Runs:
	case !errors.Is(ctx.Err(), context.DeadlineExceeded):
		return nil, errContextEnded
	case len(runs) == 0:
		return nil, &api.Error{Code: api.CodeTimeout, What: "the timeout expired before the first run of the simulation had finished", Do: "use shorter durations or a longer --timeout"}
	}
	out := &api.Simulation{At: in.At, Node: in.Node, Cluster: l.state.Name, Profile: l.final.Timing().Profile, Runs: len(runs), RunsRequested: o.Runs,
		NotCovered: l.notCovered(steps, o.Version)}
	for _, s := range steps {
		out.Events = append(out.Events, api.SimulatedEvent{AtMs: api.Ms(s.at), Text: s.text})
	}
	for i := range l.final.Services {
		name := l.final.Services[i].Name
		v := summarize(name, runs)
		if start, ok := in.StartMs[name]; ok {
			v.StartMs = start
		}
		out.Services = append(out.Services, v)
	}
	return out, nil
}

// errContextEnded ends a run.
var errContextEnded = &api.Error{Code: api.CodeTimeout, What: "the simulation was interrupted", Do: "to get a result sooner, use fewer --runs or a shorter --timeout"}

// playOnce is one run. It returns the outcome of each service.
func playOnce(ctx context.Context, l *live, steps []step, seed uint64) (_ map[string]outcome, err error) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case *api.Error:
			err = r
		case violation:
			err = &api.Error{Code: api.CodeFailed, What: fmt.Sprintf("run %d of the simulation broke a rule of the protocol", seed), Why: r.text,
				Do: "report this as a bug, with your events and the output of hanode debug bundle"}
		default:
			panic(r)
		}
	}()
	// Only a pinned node that has stopped its service knows whether it has accepted writes alone. The runs differ in that,
	// unless only one answer reproduces the status.
	var s *script
	var differences string
	for _, wroteAlone := range []bool{seed%2 == 0, seed%2 != 0} {
		s = newScript(ctx, newWorld(Options{Seed: seed, Drift: 100}, rand.New(rand.NewPCG(seed, 0x706c6179))), l)
		s.wroteAlone = wroteAlone
		s.rebuild()
		if differences = s.differences(); differences == "" {
			break
		}
	}
	if differences != "" {
		return nil, api.Refusal("simulation refused because the simulated status differs from the real one", differences,
			"the cluster may be in the middle of a change; wait until hanode status is stable, then try again")
	}
	if l.next != nil {
		s.applySpec()
	}
	s.begin()
	for _, e := range steps {
		s.runUntil(s.began + int64(e.at))
		s.apply(e)
	}
	s.runFor(l.settleTime())
	// After a full outage, the other nodes wait for the previous active node.
	for end := s.w.t + int64(l.longestColdStart()); s.rebooted && s.anyDown() && s.w.t < end; {
		s.runFor(time.Second)
	}
	return s.outcomes(), nil
}

func (s *script) runFor(d time.Duration) { s.runUntil(s.w.t + int64(d)) }

// runUntil runs the world, and ends the run if the context ends.
func (s *script) runUntil(t int64) {
	for s.w.t < t {
		if s.ctx.Err() != nil {
			panic(errContextEnded)
		}
		s.w.run(min(t, s.w.t+int64(time.Second)))
	}
}
