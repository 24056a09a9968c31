package service

import (
	"context"
	"errors"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/supervise"
)

// startTenure makes the service serve: addresses, then processes. The gate has been opened already.
func (s *Runner) startTenure(ctx context.Context, o orderOpen) {
	if !s.isCurrent(o.epoch) {
		return
	}
	s.opening.Store(true)
	defer s.opening.Store(false)
	s.beginTimeline(o)
	s.prepared = false
	s.halted.Store(false)
	if s.data != nil && !s.leadData(ctx, o.epoch) {
		return
	}
	move := s.presentMove(ctx, o.epoch)
	if s.arrival = s.arrivalEnv(o.epoch); s.arrival != nil {
		s.runHooks(ctx, "before-site", move)
	}
	if move.failover() {
		s.runHooks(ctx, "before-failover", move)
	}
	if !s.announcesLate() {
		if err := s.claimAddresses(ctx, move); err != nil {
			return
		}
	}
	if !s.isCurrent(o.epoch) {
		return // closed meanwhile: the order to close is next in line and takes the addresses away
	}
	if !s.acquireShared(ctx) {
		return
	}
	hot := s.Spec().Hot()
	if err := s.runHooks(ctx, "before-start", move); !s.isCurrent(o.epoch) {
		return
	} else if err != nil {
		s.noteFailure(err.Error(), s.Spec().OnFailure.Then)
		s.RecordSteps()
		return
	}
	defer s.beginStart()()
	if err := s.unlessStopped(ctx, func(ctx context.Context) error {
		return s.procs.Start(ctx, supervise.Active, cluster.Epoch(s.epoch.Load()))
	}); err != nil {
		if errors.Is(err, context.Canceled) {
			return
		}
		s.noteFailure("cannot start the processes: "+err.Error(), supervise.Then(err, s.Spec().OnFailure.Then))
		s.RecordSteps()
		return
	}
	switch {
	case len(s.Spec().Processes) == 0:
	case s.replicator != nil:
		s.AddStep("the database accepts writes", "")
	case hot:
		s.AddStepOf(state.StepNotified, "processes notified of their promotion", "")
	default:
		s.AddStep("processes started", "")
	}
	s.runHooks(ctx, "after-start", move)
	s.noteStarted("processes running")
	s.RecordSteps()
}

// beginStart keeps Tend from judging a start by its running processes. A promotion and the hooks have their own time limits.
func (s *Runner) beginStart() (end func()) {
	s.starting.Store(true)
	return func() { s.starting.Store(false) }
}

// noteStarted reports that a start of the processes has succeeded. The service is ready if its checks have already passed.
func (s *Runner) noteStarted(how string) {
	s.noteUp()
	s.wakeChecks()
	if len(s.Spec().Checks) == 0 {
		s.noteReady(how)
	} else if s.serving() {
		s.judgeChecks("checks ok")
	}
}

// startStandby starts what runs on a standby too.
func (s *Runner) startStandby(ctx context.Context) {
	if s.active.Load() || s.keepsRunning() {
		return
	}
	s.becomeStandby()
	stopped := s.w.IsStopped(s.No)
	s.dormant.Store(stopped && !s.RunsEverywhere())
	if stopped || s.rewinding.Load() && s.Spec().Hot() {
		s.stopByOrder(ctx)
		return
	}
	if s.RunsEverywhere() {
		s.startEverywhere(ctx)
		return
	}
	s.runStandby(ctx)
}

// runStandby starts the processes of a hot standby. A cold standby is up without them.
func (s *Runner) runStandby(ctx context.Context) {
	if s.Spec().Hot() {
		if s.data != nil {
			if err := s.unlessStopped(ctx, s.data.Ready); err != nil || s.rewinding.Load() {
				return
			}
		}
		err := s.unlessStopped(ctx, func(ctx context.Context) error {
			return s.procs.Start(ctx, supervise.Standby, cluster.Epoch(s.epoch.Load()))
		})
		if err != nil {
			if !errors.Is(err, context.Canceled) {
				s.noteFailure("cannot start the standby processes: "+err.Error(), "ignore")
			}
			return
		}
	}
	s.noteUp()
}

// startEverywhere starts it; what runs already is left alone.
func (s *Runner) startEverywhere(ctx context.Context) {
	if s.isBarred() {
		s.killEverywhere(ctx)
		return
	}
	if len(s.procs.Processes()) > 0 && s.allRunning() {
		s.noteUp()
		return
	}
	s.life.Add(1)
	s.mu.Lock()
	s.openedAt, s.readyAt, s.zero = s.w.Now(), 0, s.w.Now()
	s.mu.Unlock()
	if err := s.runHooks(ctx, "before-start", nil); err != nil {
		s.noteFailure(err.Error(), "ignore")
		return
	}
	s.halted.Store(false)
	if err := s.unlessStopped(ctx, func(ctx context.Context) error { return s.procs.Start(ctx, supervise.Active, 0) }); err != nil {
		if !errors.Is(err, context.Canceled) {
			s.noteFailure("cannot start the processes: "+err.Error(), "ignore")
		}
		return
	}
	s.runHooks(ctx, "after-start", nil)
	s.mu.Lock()
	s.health.up = len(s.Spec().Checks) == 0 // else the checks say so
	s.mu.Unlock()
	s.TellHealth()
	if len(s.Spec().Checks) == 0 {
		s.noteReady("processes running")
	}
}

// resumeTenure brings back what prepare stopped.
func (s *Runner) resumeTenure(ctx context.Context, o orderRestore) {
	if !s.isCurrent(o.epoch) || !s.prepared {
		return
	}
	s.prepared = false
	if s.data != nil {
		s.data.Undrain()
		if !s.data.Leads() && !s.leadData(ctx, o.epoch) { // the move came before they were led
			return
		}
		if !s.claimIfMissing(ctx) {
			return
		}
	}
	if s.unclaimed && !s.claimIfMissing(ctx) || !s.acquireShared(ctx) {
		return
	}
	if err := s.runHooks(ctx, "before-start", nil); err != nil {
		s.noteFailure(err.Error(), s.Spec().OnFailure.Then)
		return
	}
	s.halted.Store(false)
	defer s.beginStart()()
	err := s.unlessStopped(ctx, func(ctx context.Context) error {
		return s.procs.Start(ctx, supervise.Active, cluster.Epoch(s.epoch.Load()))
	})
	if err != nil {
		if !errors.Is(err, context.Canceled) {
			s.noteFailure("cannot restart the processes after an aborted move: "+err.Error(), supervise.Then(err, s.Spec().OnFailure.Then))
		}
		return
	}
	s.runHooks(ctx, "after-start", nil)
	if s.WhyUnwell() == "" { // the move may have interrupted an earlier start
		s.noteStartedAgain(supervise.Active)
	}
}

// startAgain starts the processes in the role in which they were stopped, unless what is next in line says otherwise.
func (s *Runner) startAgain(ctx context.Context, role string) {
	if s.moving.Load() || role != s.role() || s.RunsEverywhere() && (s.isBarred() || s.w.IsStopped(s.No)) {
		return
	}
	if s.data != nil && role == supervise.Active && !s.data.Leads() && !(s.leadData(ctx, cluster.Epoch(s.epoch.Load())) && s.claimIfMissing(ctx)) {
		return
	}
	if role == supervise.Active && (s.unclaimed && !s.claimIfMissing(ctx) || !s.acquireShared(ctx)) {
		return
	}
	if err := s.runHooks(ctx, "before-start", nil); err != nil {
		s.noteFailure(err.Error(), s.Spec().OnFailure.Then)
		return
	}
	s.halted.Store(false)
	defer s.beginStart()()
	if err := s.unlessStopped(ctx, func(ctx context.Context) error { return s.procs.Start(ctx, role, cluster.Epoch(s.epoch.Load())) }); err != nil {
		if !errors.Is(err, context.Canceled) {
			s.noteFailure("cannot restart the processes: "+err.Error(), supervise.Then(err, s.Spec().OnFailure.Then))
		}
		return
	}
	s.runHooks(ctx, "after-start", nil)
	s.noteStartedAgain(role)
}

// noteStartedAgain reports that the processes run after a restart or an aborted move.
func (s *Runner) noteStartedAgain(role string) {
	s.noteStarted("processes running again")
	s.mu.Lock()
	untold := role == supervise.Active && s.told.Outcome == ""
	s.mu.Unlock()
	if untold { // the start with which the tenure began was broken off
		s.RecordSteps()
	}
}

// unlessStopped starts processes, or waits for what they need, unless an order in line would stop them at once. It ends with context.Canceled then.
func (s *Runner) unlessStopped(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s.started.Store(&cancel)
	defer s.started.Store(nil)
	if s.stops.Load() > 0 {
		return context.Canceled
	}
	err := f(ctx)
	if err != nil && ctx.Err() != nil {
		return context.Canceled // whatever was said last of what it waited for
	}
	return err
}

func (s *Runner) demoteProcesses(ctx context.Context, e cluster.Epoch) error {
	if err := s.killHookLeftovers(ctx); err != nil {
		return err
	}
	s.becomeStandby()
	if err := s.procs.Thaw(); err != nil {
		return err
	}
	return s.procs.Demote(ctx, e)
}

func (s *Runner) allRunning() bool {
	for _, p := range s.procs.Processes() {
		if p.State != "running" {
			return false
		}
	}
	return true
}
