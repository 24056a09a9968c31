package service

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/supervise"
	"github.com/hanode/hanode/internal/base/human"
)

// Hooks are programs of the operator at moments of the service's life. They run on the service's own goroutine, one after the other in file order, and
// what comes next waits for them. One that fails, or takes longer than its timeout, is an alarm; only before-start and before-announce keep the
// service from going on here: whoever says "not yet" in the others would make an outage longer, or keep a node that must stop from stopping. A
// service that is fenced is not asked: there is no before-stop then.

// Move is what the log says of the move that made an epoch.
type Move struct {
	Kind, From, To, Decision, Sentence string

	WithoutPage []string // see state.NodesWithoutPage
}

func (m *Move) failover() bool { return m != nil && (m.Kind == "failover" || m.Kind == "force") }

// presentMove is asked for only where a hook wants to know it.
func (s *Runner) presentMove(ctx context.Context, e cluster.Epoch) *Move {
	if len(s.Spec().Hooks) == 0 || s.w.MoveOf == nil {
		return nil
	}
	return s.w.MoveOf(ctx, s.No, e)
}

// runHooks runs the hooks of one moment. The error is that of the first one that failed.
func (s *Runner) runHooks(ctx context.Context, at string, m *Move) error {
	var errs []error
	sv := s.Spec()
	for i := range sv.Hooks {
		h := &sv.Hooks[i]
		if h.At != at {
			continue
		}
		began := s.w.Now()
		err := s.runOneHook(ctx, sv, h, m)
		took := s.w.Now().Sub(began)
		object := s.Name + "/" + h.Name
		if err == nil {
			s.AddStep(fmt.Sprintf("hook %s (%s)", h.Name, at), fmt.Sprintf("took %s", human.Duration(took)))
			s.w.Log.Info("hook", "service", s.Name, "hook", h.Name, "at", at, "took", took)
			s.w.Clear(alarm.HookFailed, object)
			continue
		}
		err = fmt.Errorf("hook %s (%s): %w", h.Name, at, err)
		if h.MayFail {
			s.AddStep(err.Error(), "ignored because of may_fail")
			s.w.Log.Warn("a hook with may_fail failed", "service", s.Name, "err", err)
			s.w.Clear(alarm.HookFailed, object)
			continue
		}
		s.AddStep(err.Error(), "")
		s.w.Raise(alarm.HookFailed, object, err, s.w.Node)
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

func (s *Runner) runOneHook(ctx context.Context, sv *cluster.ServiceSpec, h *cluster.HookSpec, m *Move, more ...string) error {
	ctx, cancel := context.WithTimeout(ctx, h.Timeout)
	defer cancel()
	env := []string{"HANODE_SERVICE=" + s.Name, "HANODE_NODE=" + s.w.Node, "HANODE_HOOK=" + h.Name, "HANODE_AT=" + h.At,
		"HANODE_EPOCH=" + strconv.FormatUint(s.epoch.Load(), 10), "HANODE_ROLE=" + s.role()}
	if m != nil {
		env = append(env, "HANODE_KIND="+m.Kind, "HANODE_FROM="+m.From, "HANODE_TO="+m.To, "HANODE_DECISION="+m.Decision, "HANODE_REASON="+m.Sentence)
	}
	if h.OfSiteMove() {
		env = append(env, s.arrival...)
	}
	p, err := supervise.HookProgram(sv, h, append(env, more...))
	if err != nil {
		return err
	}
	if p.Cgroup, err = s.groupOfHook(h); err != nil {
		return err
	} else if p.Cgroup != nil {
		defer p.Cgroup.Close()
		p.Lingers = true
	}
	err = s.w.run(ctx, p)
	if err != nil && p.Lingers && !s.MayServe(s.w.Now()) {
		return errors.New("the lease expired while the hook was running")
	}
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return fmt.Errorf("timed out after %v", h.Timeout)
	}
	return err
}
