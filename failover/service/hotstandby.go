package service

import (
	"cmp"
	"context"
	"time"

	"github.com/hanode/hanode/failover/supervise"
)

// WhyStandbyFailed returns why the processes of a hot standby have failed on this node, or "".
func (s *Runner) WhyStandbyFailed() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.serving() || !s.Spec().Hot() {
		return ""
	}
	return cmp.Or(s.health.unhealthy, s.outage.why)
}

// retryStandby starts a failed hot standby again, but only while another node serves. Otherwise a process that has lost
// its state could become ready, and be promoted.
func (s *Runner) retryStandby() {
	s.mu.Lock()
	due := s.health.gaveUp != "" && !s.serving() && s.Spec().Hot() && time.Since(s.gaveUpAt) >= againEvery
	if due {
		s.gaveUpAt = time.Now()
	}
	s.mu.Unlock()
	if due && s.w.IsServed != nil && s.w.IsServed(s.No) {
		s.postOrder(orderRetryStandby{})
	}
}

// restartStandby leaves the standby unhealthy until it has run for provesItself.
func (s *Runner) restartStandby(ctx context.Context) {
	why := s.WhyStandbyFailed()
	if why == "" || s.w.IsStopped(s.No) || s.rewinding.Load() { // it may have been promoted or cleared meanwhile
		return
	}
	s.w.Log.Info("restarting the failed standby", "service", s.Name, "why", why)
	if err := s.procs.Stop(ctx); err != nil {
		s.noteFailureAs(supervise.Standby, "cannot stop the standby processes: "+err.Error(), "ignore")
		return
	}
	s.life.Add(1)
	s.mu.Lock()
	s.health, s.checks = healthState{}, nil
	s.outage.begin(why, s.w.Now())
	s.mu.Unlock()
	s.runStandby(ctx)
}
