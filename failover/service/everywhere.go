package service

import (
	"context"
	"time"
)

// A service that runs everywhere has no lease, no address and no data: each node of its list runs it for itself, as long as its daemon lives. What it
// says of its health is for the services that require it.

func (s *Runner) RunsEverywhere() bool { return s.Spec().Run == "everywhere" }

// serving says whether the processes run here in the role of the active.
func (s *Runner) serving() bool { return s.active.Load() || s.RunsEverywhere() }

// noteUpEverywhere notes that the checks of a service that runs everywhere have succeeded.
func (s *Runner) noteUpEverywhere() {
	if !s.RunsEverywhere() || s.halted.Load() || !s.allRunning() {
		return
	}
	s.mu.Lock()
	was := s.health.up
	if !was {
		s.health.up, s.outage.rose = true, s.w.Now()
	}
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
	running := s.allRunning()
	s.mu.Lock()
	due := s.health.gaveUp != "" && !(s.health.byCheck && running) && s.health.then != "stop" && time.Since(s.gaveUpAt) >= againEvery
	if due {
		s.gaveUpAt = time.Now()
	}
	s.mu.Unlock()
	if due {
		s.postOrder(orderRestart{why: "retrying after a failure"})
	}
}

// awaitsChecks reports whether only its checks can show that the service is up. Other services are placed by that result.
func (s *Runner) awaitsChecks() bool { return s.RunsEverywhere() && len(s.Spec().Checks) > 0 }

// keepsRunning reports whether a request to start the service finds it running. The results of its checks must be kept
// then, because a check reports only changes.
func (s *Runner) keepsRunning() bool {
	return s.awaitsChecks() && !s.halted.Load() && !s.w.IsStopped(s.No) && !s.isBarred() && len(s.procs.Processes()) > 0 && s.allRunning()
}

func (s *Runner) isBarred() bool { return s.Spec().StopsOnPartition() && s.w.Barred(s.No) != "" }

// OrderKill kills the processes of a service that a partition bars from this node. It runs on the loop.
func (s *Runner) OrderKill() { s.orderOnLoop(orderKill{}) }

// haltEverywhere notes that the processes are about to end, so that their checks neither restart them nor report them as healthy.
func (s *Runner) haltEverywhere() {
	s.halted.Store(true)
	s.life.Add(1)
	s.mu.Lock()
	s.health, s.checks, s.outage, s.readyAt = healthState{}, nil, outage{}, 0
	s.mu.Unlock()
	s.TellHealth()
}

// killEverywhere does not stop the processes gracefully, because they could wait for their peers, or accept more writes in the meantime.
func (s *Runner) killEverywhere(ctx context.Context) {
	ran := !s.halted.Load() && s.life.Load() > 0
	s.haltEverywhere()
	if err := s.procs.Kill(ctx); err != nil {
		s.noteFailure("cannot kill the processes: "+err.Error(), "ignore")
		return
	}
	if ran {
		s.w.Log.Warn("killed the service because of a network partition", "service", s.Name)
		s.runHooks(ctx, "after-stop", nil)
	}
}
