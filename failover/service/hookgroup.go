package service

import (
	"context"
	"errors"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/cgroup"
)

// A hook that runs while the service is active here runs in the service's cgroup, so whatever it leaves in the background is fenced with the service.
// Hooks at before-stop and after-stop run outside: they must be able to finish after the lease has ended.

// hooksGroup holds the groups of the hooks. No process can have this name.
const hooksGroup = "@hooks"

// groupOfHook returns the cgroup in which a hook is to run now, or nil. The caller closes it.
func (s *Runner) groupOfHook(h *cluster.HookSpec) (*cgroup.Group, error) {
	if !h.IsFenced() || !s.active.Load() || s.Group == nil || !s.Group.Cgroups() {
		return nil, nil
	}
	all, err := s.Group.Sub(hooksGroup)
	if err != nil {
		return nil, err
	}
	defer all.Close()
	s.hooksRan.Store(true)
	return all.Sub(h.Name)
}

// killHookLeftovers ends what hooks have left running, and leaves the processes of a hot service alone.
func (s *Runner) killHookLeftovers(ctx context.Context) error {
	if !s.hooksRan.Load() {
		return nil
	}
	all, err := s.Group.Sub(hooksGroup)
	if err != nil {
		return err
	}
	defer all.Close()
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if err := errors.Join(all.Kill(), all.WaitEmpty(ctx)); err != nil {
		return err
	}
	s.hooksRan.Store(false)
	return nil
}
