package service

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/agent"
	"github.com/hanode/hanode/failover/remedy"
)

const (
	verdictWait = 5 * time.Second // the longest that a stop waits for a failing check; StopTime allows for it
	verdictPoll = 50 * time.Millisecond
)

// isHung reports whether the service has failed by its checks, and one of them gets no response.
func (s *Runner) isHung() bool {
	s.mu.Lock()
	givenUp := s.health.byCheck
	s.mu.Unlock()
	return givenUp && s.checkHangs() || s.stoppedResponding(agent.StateFailed)
}

// showsHang reports whether a result is evidence that the program hangs. It requires mu.
func (s *Runner) showsHang(c agent.Status) bool {
	spec := s.Spec()
	isAdvisory := func(k cluster.CheckSpec) bool { return k.Name == c.Name && remedy.IsAdvisory(spec, &k) }
	return c.Hung && !s.checkPaused(c.Name) && !slices.ContainsFunc(spec.Checks, isAdvisory)
}

// stoppedResponding reports whether a check that used to pass is in the given state for lack of a response,
// and the service fails if that check does.
func (s *Runner) stoppedResponding(state agent.State) (found bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	results := maps.Clone(s.checks)
	for name, c := range results {
		if c.State == state && c.LastOK != 0 && s.showsHang(c) {
			c.State = agent.StateFailed
			results[name], found = c, true
		}
	}
	if !found || !s.serving() {
		return false
	}
	_, failed, _ := s.judgePrograms(results)
	return failed
}

// awaitVerdict lets a check without a response pass or reach its limit. One timeout does not justify a kill,
// and after the stop signal a hang looks the same as a slow shutdown.
func (s *Runner) awaitVerdict(ctx context.Context) {
	for range verdictWait / verdictPoll {
		if s.isHung() || !s.stoppedResponding(agent.StateFailing) || !s.waitUntil(ctx, s.w.Now().Add(verdictPoll)) {
			return
		}
	}
}

// unlessHung returns stop, or the short stop if the program is known to hang. Call it before the before-stop hooks,
// which may keep a healthy program from responding.
func (s *Runner) unlessHung(stop func(context.Context) error) func(context.Context) error {
	if s.isHung() {
		return s.procs.StopHung
	}
	return stop
}
