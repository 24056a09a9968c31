package service

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/supervise"
	"github.com/hanode/hanode/internal/base/page"
)

// stopProcesses stops the processes gracefully, unless they are known to hang. Until they are started again, checks that fail say nothing.
func (s *Runner) stopProcesses(ctx context.Context) error { return s.stopUsing(ctx, s.procs.Stop) }

func (s *Runner) stopUsing(ctx context.Context, stop func(context.Context) error) error {
	if !s.halted.Swap(true) {
		s.awaitVerdict(ctx)
		stop = s.unlessHung(stop)
		s.runHooks(ctx, "before-stop", nil)
	}
	return stop(ctx)
}

// makeReadyToMove stops, in good order, what must not run on two nodes: everything cold; everything at all when the service is to stop.
func (s *Runner) makeReadyToMove(ctx context.Context, o orderPrepare) error {
	if !s.isCurrent(o.epoch) {
		// The core heeds this answer only while it holds the lease. The runner is then being replaced.
		return fmt.Errorf("this node is no longer active, or %w", decide.ErrMadeAnew)
	}
	s.prepared = true
	if o.sync {
		return s.stopForShutdown(ctx)
	}
	if !s.Spec().Hot() || o.stop || s.replicator != nil {
		stop := s.procs.Stop
		// A database cannot finish its shutdown on a full disk, and would wait for space while it serves nobody.
		if !o.stop && s.Needs.noRoom(s.w.Now()) != "" {
			stop = s.procs.StopHung
		}
		if err := s.stopUsing(ctx, stop); err != nil {
			return fmt.Errorf("cannot stop the processes of %s: %w", s.Name, err)
		}
	} else if !s.halted.Load() {
		s.runHooks(ctx, "before-stop", nil)
	}
	return s.drainData(ctx)
}

// stopForShutdown cannot be canceled, so it saves as much as it can after an error.
func (s *Runner) stopForShutdown(ctx context.Context) error {
	err := errors.Join(s.stopProcesses(ctx), s.drainData(ctx))
	if s.data != nil {
		err = errors.Join(err, s.data.Sync(ctx))
	}
	if err != nil {
		s.w.Log.Warn("cannot stop the service gracefully before the shutdown; writes that were not fsynced may be lost", "service", s.Name, "err", err)
	}
	return err
}

// restartProcesses restarts the processes where they are.
func (s *Runner) restartProcesses(ctx context.Context, o orderRestart) {
	defer s.restarted.Add(1)
	if s.moving.Load() {
		return // the move, or its end, starts what is to run
	}
	if o.retry && s.needsNoRetry() {
		s.TellHealth() // if it is still failing, the core keeps looking for another node
		return
	}
	s.w.Log.Info("restarting the processes", "service", s.Name, "why", o.why)
	stop, hung := s.procs.Stop, s.checkHangs() // before noteFall discards the results of the checks
	if hung {
		stop = s.procs.StopHung
	}
	s.mu.Lock()
	failed := !o.ordered || s.health.gaveUp != ""
	if s.active.Load() {
		s.health.gaveUp = "" // the core would take another report of it for a new failure
	}
	if o.ordered {
		s.outage = outage{}
	}
	s.mu.Unlock()
	if !o.ordered {
		s.noteFall(o.why)
	}
	if hung && !o.ordered && s.active.Load() { // the node clears it when the service is ready again
		s.w.Raise(alarm.Down, s.Name, fmt.Sprintf("%s is not responding on %s, and is being restarted: %s", s.Name, s.w.Node, o.why),
			"check its output with hanode service logs "+s.Name)
	}
	if failed {
		s.reportRestart(o.why)
	}
	role := s.role()
	if role == supervise.Standby && (!s.Spec().Hot() || s.w.IsStopped(s.No) || s.rewinding.Load()) {
		s.startStandby(ctx) // nothing runs here: neither processes nor hooks begin anything
		return
	}
	if s.stopForRestart(ctx, stop) {
		s.startAgain(ctx, role)
	}
}

// stopForRestart stops the processes, and begins their health anew.
func (s *Runner) stopForRestart(ctx context.Context, stop func(context.Context) error) bool {
	if s.active.Load() && !s.RunsEverywhere() && s.WhyUnwell() == "" { // a failure has been reported already
		s.cycling.Store(true)
		defer s.cycling.Store(false)
		s.TellHealth()
	}
	if err := s.stopUsing(ctx, stop); err != nil {
		s.noteFailure("cannot stop the processes for a restart: "+err.Error(), s.Spec().OnFailure.Then)
		return false
	}
	s.life.Add(1)
	s.mu.Lock()
	s.health, s.checks, s.readyAt, s.openedAt = healthState{}, nil, 0, s.w.Now()
	s.mu.Unlock()
	s.runHooks(ctx, "after-stop", nil)
	return true
}

// restUnderLease stops everything of an active service in good order, because it ends here or is made anew. Its lease is renewed meanwhile.
func (s *Runner) restUnderLease(ctx context.Context) {
	if !s.active.Load() {
		return
	}
	s.rested.Store(int64(s.w.Now()))
	s.cycling.Store(true) // until this runner ends
	s.TellHealth()
	if err := s.stopProcesses(ctx); err != nil {
		s.w.Log.Warn("cannot stop the processes", "service", s.Name, "err", err)
	}
	if err := s.drainData(ctx); err != nil {
		s.w.Log.Warn("the service is stopping with writes still pending", "service", s.Name, "err", err)
	} else {
		s.flushed = !s.Spec().Replication.Async()
	}
	s.runHooks(ctx, "after-stop", nil)
}

// stopByOrder stops the processes by order of an operator.
func (s *Runner) stopByOrder(ctx context.Context) {
	stop := s.procs.Stop
	if s.RunsEverywhere() {
		s.halted.Store(true)
		s.awaitVerdict(ctx)
		stop = s.unlessHung(stop)
		s.haltEverywhere()
	}
	if s.allRunning() && len(s.procs.Processes()) > 0 {
		s.runHooks(ctx, "before-stop", nil)
		defer s.runHooks(ctx, "after-stop", nil)
	}
	if err := stop(ctx); err != nil {
		s.w.Log.Warn("cannot stop the processes", "service", s.Name, "err", err)
	}
}

// freezeWait bounds how long a Release waits for the application to stand still (rule H6).
const freezeWait = 50 * time.Millisecond

// endTenure makes sure that nothing of the service acts any more, says so, and then clears up.
func (s *Runner) endTenure(ctx context.Context, o orderClose) {
	defer s.releaseShared()
	s.prepared = false
	err := errors.Join(s.fenceEverything(ctx, o), o.gate)
	s.w.Step(decide.Shut{Service: s.No, Epoch: o.epoch, Err: err})
	if len(s.Addresses) > 0 {
		if e := s.w.Addresses.Drop(s.No); e != nil {
			s.w.Log.Error("cannot remove the virtual IPs", "service", s.Name, "err", e)
		}
		if _, e := s.w.Sever(s.Addresses); e != nil {
			s.w.Log.Warn("cannot close the sockets on the virtual IPs", "service", s.Name, "err", e)
		}
	}
	if o.planned && err == nil && s.Spec().Hot() && s.data == nil && s.replicator == nil && s.allRunning() {
		if e := s.demoteProcesses(ctx, o.epoch); e == nil {
			s.runHooks(ctx, "after-stop", nil)
			if s.allRunning() {
				s.noteUp()
			} else { // a process with a promote command is demoted by a restart
				s.releaseShared()
				s.startStandby(ctx)
			}
			return
		}
	}
	if !s.killUntilDead(ctx) {
		return
	}
	// A process that is born into a frozen group never gets to its exec, and the thread that made it waits for that.
	if e := s.procs.Thaw(); e != nil {
		s.w.Log.Error("cannot thaw the service's cgroup", "service", s.Name, "err", e)
		return
	}
	if s.data != nil {
		c, cancel := context.WithTimeout(ctx, goneWait)
		e := s.data.Gone(c)
		cancel()
		if e != nil {
			if ctx.Err() == nil { // otherwise the daemon is shutting down, and the server exits with it
				s.w.Log.Error("cannot stop the volume server", "service", s.Name, "err", e)
			}
			return
		}
	}
	if err != nil && (o.gate == nil || s.waitUntil(ctx, o.passes)) { // what could not be frozen is dead now
		s.w.Step(decide.Shut{Service: s.No, Epoch: o.epoch})
	}
	s.runHooks(ctx, "after-stop", nil)
	s.releaseShared()
	s.startStandby(ctx)
}

// killUntilDead retries until the processes are dead, and returns false if ctx ends first. They must stay frozen
// meanwhile, because another node may be active already.
func (s *Runner) killUntilDead(ctx context.Context) bool {
	err := s.procs.Kill(ctx)
	if err == nil || ctx.Err() != nil { // a daemon that is shutting down does not wait for the exit
		return err == nil
	}
	const source = "kill"
	s.w.Log.Error("cannot kill the processes", "service", s.Name, "err", err)
	s.Needs.SetDoubt(source, Doubt{Why: "its previous processes cannot be killed: " + err.Error(), Remedy: "kill them manually, or reboot this node"})
	s.TellHealth()
	for s.waitUntil(ctx, s.w.Now().Add(time.Second)) {
		if s.procs.Kill(ctx) == nil {
			s.Needs.ClearDoubt(source)
			return true
		}
	}
	return false
}

// freezeProcesses freezes the application, or kills it where it cannot be frozen in time.
func (s *Runner) freezeProcesses(ctx context.Context) error {
	if len(s.Spec().Processes) == 0 && !s.hooksRan.Load() {
		return nil
	}
	c, cancel := context.WithTimeout(ctx, freezeWait)
	defer cancel()
	if err := s.procs.Freeze(c); err != nil {
		k, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		return s.procs.Kill(k)
	}
	return nil
}

// becomeStandby says on the page that the service does not act here, and that the guard has nothing to kill; health begins anew.
func (s *Runner) becomeStandby() {
	s.w.OnLoop(func() {
		if !s.active.Load() {
			s.Page.Set(cluster.Epoch(s.epoch.Load()), 0, page.Standby)
			s.w.Look()
		}
	})
	s.mu.Lock()
	s.health, s.checks, s.outage = healthState{}, nil, outage{}
	s.mu.Unlock()
}

// stopForGood is the end of the daemon: nothing of the service stays.
func (s *Runner) stopForGood() {
	ctx, cancel := context.WithTimeout(context.Background(), s.StopTime())
	defer cancel()
	stop := s.unlessHung(s.procs.Stop) // the checks have ended, so there is no verdict to wait for
	if s.RunsEverywhere() {
		s.runHooks(ctx, "before-stop", nil)
	}
	if err := stop(ctx); err != nil {
		s.w.Log.Warn("cannot stop the processes", "service", s.Name, "err", err)
	}
	if s.RunsEverywhere() {
		s.runHooks(ctx, "after-stop", nil)
	}
	if len(s.Addresses) > 0 {
		if err := s.w.Addresses.Drop(s.No); err != nil {
			s.w.Log.Warn("cannot remove the virtual IPs", "service", s.Name, "err", err)
		}
	}
}

// StopTime is how long the service may take to stop: the stop_timeout of its processes, and its hooks.
func (s *Runner) StopTime() time.Duration {
	d := 5 * time.Second
	spec := s.Spec()
	if spec.RequiresFence() {
		d += spec.CleanupTime()
	}
	for i := range spec.Processes {
		d += spec.Processes[i].StopTimeout
	}
	for i := range spec.Hooks {
		if spec.Hooks[i].At == "before-stop" || spec.Hooks[i].At == "after-stop" {
			d += spec.Hooks[i].Timeout
		}
	}
	return d
}

// waitUntil waits until an instant; false: ctx ended first.
func (s *Runner) waitUntil(ctx context.Context, until cluster.Instant) bool {
	t := time.NewTimer(until.Sub(s.w.Now()))
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}
