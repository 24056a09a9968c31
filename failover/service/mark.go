package service

import (
	"context"
	"errors"
	"fmt"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/alarm"
)

// AroundMark runs the before-mark hooks, then mark if they succeeded, and then always the after-mark hooks.
// marked reports whether mark succeeded. It does not use the service's queue, so a slow hook cannot delay a switchover.
func (s *Runner) AroundMark(ctx context.Context, name string, mark func() error) (marked bool, err error) {
	s.marking.Lock()
	defer s.marking.Unlock()
	if err = s.runMarkHooks(ctx, cluster.BeforeMark, name); err == nil {
		err = mark()
	}
	return err == nil, errors.Join(err, s.runMarkHooks(context.WithoutCancel(ctx), cluster.AfterMark, name))
}

// runMarkHooks stops at the first before-mark hook that fails.
func (s *Runner) runMarkHooks(ctx context.Context, at, name string) error {
	var errs []error
	sv := s.Spec()
	for i := range sv.Hooks {
		h := &sv.Hooks[i]
		if h.At != at {
			continue
		}
		switch err := s.runOneHook(ctx, sv, h, nil, "HANODE_BOOKMARK="+name); {
		case err == nil:
			s.w.Clear(alarm.HookFailed, s.Name+"/"+h.Name)
		case h.MayFail:
			s.w.Log.Warn("a hook with may_fail failed", "service", s.Name, "hook", h.Name, "err", err)
		default:
			err = fmt.Errorf("hook %s (%s): %w", h.Name, at, err)
			s.w.Raise(alarm.HookFailed, s.Name+"/"+h.Name, err, s.w.Node)
			if errs = append(errs, err); at == cluster.BeforeMark {
				return err
			}
		}
	}
	return errors.Join(errs...)
}
