package service

import (
	"context"
	"strings"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/base/cgroup"
)

// Residue is what a service needs of failover/residue.
type Residue interface {
	Acquire(context.Context, *cluster.ServiceSpec, *cgroup.Group) error
	Release(service string)
}

// acquireShared records the service's lasting effects and mounts its disks, before its hooks and processes start. It runs on the service's
// goroutine, so nothing is mounted after Shut (F2).
func (s *Runner) acquireShared(ctx context.Context) bool {
	sv := s.Spec()
	if s.w.Residue == nil || !sv.RequiresFence() {
		return true
	}
	err := s.unlessStopped(ctx, func(ctx context.Context) error {
		if !s.active.Load() {
			return context.Canceled
		}
		s.hooksRan.Store(s.hooksRan.Load() || len(sv.Disks) > 0) // mount(8) runs in the service's cgroup, as a hook does
		return s.w.Residue.Acquire(ctx, sv, s.Group)
	})
	switch {
	case err == context.Canceled || !s.active.Load():
		return false
	case err != nil:
		why := err.Error()
		s.mu.Lock()
		news := s.outage.why != why
		s.mu.Unlock()
		if s.noteFailure(why, "failover"); news { // retries are not recorded
			s.RecordSteps()
		}
		return false
	}
	var paths []string
	for _, d := range sv.Disks {
		paths = append(paths, d.Path)
	}
	if paths != nil {
		s.AddStepOf(state.StepData, "shared disks mounted", strings.Join(paths, ", "))
	}
	return true
}

// releaseShared has the lasting effects removed in the background.
func (s *Runner) releaseShared() {
	if s.w.Residue != nil {
		s.w.Residue.Release(s.Name)
	}
}
