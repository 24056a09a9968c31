package service

import (
	"time"
)

// A service that runs everywhere has no lease, no address and no data: each node of its list runs it for itself, as long as its daemon lives. What it
// says of its health is for the services that require it.

func (s *Runner) RunsEverywhere() bool { return s.Spec().Run == "everywhere" }

// serving says whether the processes run here in the role of the active.
func (s *Runner) serving() bool { return s.active.Load() || s.RunsEverywhere() }

// noteUpEverywhere notes that the checks of a service that runs everywhere have succeeded.
func (s *Runner) noteUpEverywhere() {
	if !s.RunsEverywhere() {
		return
	}
	s.mu.Lock()
	was := s.health.up
	s.health.up = true
	s.mu.Unlock()
	if !was {
		s.TellHealth()
	}
}

// againEvery is after how long a service that gave up is started once more where nobody else can take it: one that runs everywhere.
const againEvery = 30 * time.Second

// retryEverywhere starts a service that runs everywhere once more after it has given up.
func (s *Runner) retryEverywhere() {
	if !s.RunsEverywhere() || s.w.IsStopped(s.No) {
		return
	}
	s.mu.Lock()
	due := s.health.gaveUp != "" && !s.health.byCheck && s.health.then != "stop" && time.Since(s.gaveUpAt) >= againEvery
	if due {
		s.gaveUpAt = time.Now()
	}
	s.mu.Unlock()
	if due {
		s.postOrder(orderRestart{why: "retrying after a failure"})
	}
}
