package service

import (
	"context"
	"strings"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/agent"
	"github.com/hanode/hanode/failover/remedy"
	"github.com/hanode/hanode/failover/supervise"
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
	served, life := s.hasServed, s.life.Load()
	s.mu.Unlock()
	shared := false
	if !served {
		move := s.w.MoveOf(context.Background(), s.No, cluster.Epoch(s.grant.Load())) // it has its own timeout
		if shared = move != nil && len(move.WithoutPage) > 0; shared {
			why += ". " + strings.Join(move.WithoutPage, " and ") + " had the same result, so the service was neither restarted nor moved"
		}
	}
	s.mu.Lock()
	outdated := s.hasServed != served || s.life.Load() != life
	s.mu.Unlock()
	if outdated {
		return
	}
	if shared { // no Release will carry this result
		s.AddStepOf(state.StepMissingPage, "the checked page or name is missing here too", "")
		s.RecordSteps()
	}
	s.recordFailure(supervise.Active, why, remedy.WithoutPage(s.Spec(), shared), true)
}

// needsNoRetry reports whether a restart of a service that was given up would be useless, because it has recovered or only lacks a page.
func (s *Runner) needsNoRetry() bool {
	running := s.allRunning()
	s.mu.Lock()
	defer s.mu.Unlock()
	return running && (s.isUp() || s.health.missingPage)
}

// LacksPage reports whether the service is active here, and has failed only because of a missing page or name.
func (s *Runner) LacksPage() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.active.Load() && s.health.missingPage
}
