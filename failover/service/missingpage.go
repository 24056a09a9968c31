package service

import (
	"context"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/agent"
	"github.com/hanode/hanode/failover/remedy"
)

// onlyNotFound reports whether checks have failed, and all of them only because the server does not have what they ask for.
func onlyNotFound(results map[string]agent.Status) (found bool) {
	for _, c := range results {
		if c.State == agent.StateFailed && !c.NotFound {
			return false
		}
		found = found || c.State == agent.StateFailed
	}
	return found
}

// failWithoutPage marks the service as failed, and leaves its processes running.
func (s *Runner) failWithoutPage(why string) {
	s.mu.Lock()
	served := s.hasServed
	s.mu.Unlock()
	var move *Move
	if grant := cluster.Epoch(s.grant.Load()); !served && !s.RunsEverywhere() {
		move = s.w.MoveOf(context.Background(), s.No, grant) // it has its own timeout
	}
	s.markFailed(why, remedy.WithoutPage(s.Spec(), move.failover() && move.GaveUp))
	s.mu.Lock()
	s.health.missingPage = s.health.byCheck // unless the tenure has ended
	s.mu.Unlock()
}

// needsNoRetry reports whether a restart of a service that was given up would be useless, because it has recovered or only lacks a page.
func (s *Runner) needsNoRetry() bool {
	running := s.allRunning()
	s.mu.Lock()
	defer s.mu.Unlock()
	return running && (s.isUp() || s.health.missingPage)
}
