package service

import (
	"context"
	"fmt"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/failover/supervise"
)

// Effect is what a change of a service's spec does here. The table of the spec's keys decides (cluster/spec), which `hanode apply --plan` shows.
type Effect int

const (
	TakesOver         Effect = iota // policy, or for the next grant: nothing stops
	RestartsProcesses               // the processes stop in good order, and the new ones start; addresses, volumes and lease stay
	NeedsNewService                 // all of the service here ends in good order and is made anew
)

// EffectOf compares two specs of a service. The regions of a standby begin anew for the next grant.
func EffectOf(old, new *cluster.ServiceSpec, active bool) Effect {
	if cluster.ChangesInSync(old, new) {
		return NeedsNewService
	}
	out := TakesOver
	units := supervise.HasUnits(old.Processes) || supervise.HasUnits(new.Processes) // the guard gets their slice with the service
	for _, c := range spec.DiffService(old, new) {
		switch block := c.Block(); {
		case c.Class == spec.NeedsStop && !units && (block == "process" || block == "on_failure"):
			out = max(out, RestartsProcesses)
		case c.Class == spec.NeedsStop, c.Class == spec.Refused, c.Class == spec.NextGrant && block == "memory" && !active:
			return NeedsNewService
		}
	}
	return out
}

// LatestSpec is the spec that the service is to have: one that it does not have yet may be in line.
func (s *Runner) LatestSpec() *cluster.ServiceSpec {
	if next := s.next.Load(); next != nil {
		return next
	}
	return s.Spec()
}

// ChangeSpec takes over a spec for which nothing has to be made anew: at once, or in line where processes have to be restarted for it or for the one before.
func (s *Runner) ChangeSpec(next cluster.ServiceSpec) error {
	if s.next.Load() == nil && EffectOf(s.Spec(), &next, s.active.Load()) == TakesOver {
		s.adoptSpec(next)
		return nil
	}
	for i := range next.Processes { // while the old ones run
		if err := supervise.Check(&next.Processes[i], s.Group); err != nil && s.w.Supervise == nil {
			return err
		}
	}
	s.next.Store(&next)
	if !s.takeOrder(orderChange{}) {
		s.next.Store(nil)
		return fmt.Errorf("%s is not accepting operations; run hanode service restart %s", s.Name, s.Name)
	}
	return nil
}

func (s *Runner) adoptSpec(next cluster.ServiceSpec) {
	was := s.Unverified()
	if s.setSpec(next); s.Unverified() != was {
		s.TellHealth()
	}
	if s.data != nil {
		s.data.SpecChanged()
	}
}

// changeProcesses has the processes of the newest spec run instead of the present ones: these stop in good order, for as long as stop_timeout allows, under the lease that the service has.
func (s *Runner) changeProcesses(ctx context.Context) {
	next := s.next.Load()
	if next == nil {
		return // an order before this one has done it
	}
	defer s.next.CompareAndSwap(next, nil)
	if EffectOf(s.Spec(), next, s.active.Load()) == TakesOver {
		s.adoptSpec(*next)
		return
	}
	s.w.Log.Info("restarting the processes", "service", s.Name, "why", "its spec was changed")
	active := s.active.Load()
	idle := !active && (s.w.IsStopped(s.No) || !s.Spec().Hot() && !s.RunsEverywhere())
	if !idle && !s.stopForRestart(ctx, s.procs.Stop) {
		return
	}
	if err := s.exchangeProcesses(ctx, next); err != nil {
		if ctx.Err() == nil {
			s.noteFailure("cannot run the new processes: "+err.Error(), next.OnFailure.Then)
		}
		return
	}
	s.adoptSpec(*next)
	s.mu.Lock()
	s.outage = outage{} // the failures were those of the old processes
	s.mu.Unlock()
	if !active {
		s.startStandby(ctx)
		return
	}
	s.startAgain(ctx, supervise.Active)
}

// exchangeProcesses gives the service the supervisor of other processes. None of the present ones runs.
func (s *Runner) exchangeProcesses(ctx context.Context, next *cluster.ServiceSpec) error {
	if err := s.procs.Stop(ctx); err != nil {
		return err
	}
	sup, err := s.supervisor(next)
	if err != nil {
		return err
	}
	if err := s.procs.(*crew).exchange(ctx, sup); err != nil {
		return err
	}
	if real, ok := sup.(*supervise.Supervisor); ok {
		s.reports.by.Store(real)
	}
	return nil
}
