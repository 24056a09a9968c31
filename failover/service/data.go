package service

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
)

// Data is what a service needs of its volumes and regions.
type Data interface {
	Run(context.Context)
	Ready(context.Context) error
	// Lead makes them writable in an epoch, as long as current says that it lasts, and tells the steps of that.
	Lead(ctx context.Context, e cluster.Epoch, current func() bool) ([]state.Step, error)
	Leads() bool
	// Drain bounds itself: DrainWait for what is in flight, and a handover for as long as it advances.
	Drain(context.Context) error
	Undrain()
	// Sync makes all writes durable after a Drain. It takes at most DrainWait.
	Sync(context.Context) error
	Fence(ctx context.Context, why string) error
	Gone(context.Context) error
	SpecChanged()
}

// NoteFull takes note of why the data that are active here have no room, "" if they have some.
func (s *Runner) NoteFull(why string) {
	if s.Needs.SetFull(s.w.Now(), why) {
		s.TellHealth()
	}
}

// leadData makes the volumes writable, before anything of the service starts. It waits for a volume server until an order in line would stop the service.
func (s *Runner) leadData(ctx context.Context, e cluster.Epoch) bool {
	defer s.excludeRewind()()
	var steps []state.Step
	err := s.unlessStopped(ctx, func(wait context.Context) (err error) {
		steps, err = s.data.Lead(wait, e, func() bool { return s.active.Load() && ctx.Err() == nil })
		return err
	})
	if errors.Is(err, context.Canceled) {
		return false
	}
	if err != nil {
		if s.active.Load() && ctx.Err() == nil {
			why := "cannot take over the service's data: " + err.Error()
			s.mu.Lock()
			news := s.outage.why != why
			s.mu.Unlock()
			s.noteFailure(why, "failover")
			if news { // it is tried again and again, and the log is told once
				s.RecordSteps()
			}
		}
		return false
	}
	for _, x := range steps {
		s.AddStepOf(x.Kind, x.What, x.Detail)
	}
	return !s.staysStopped(ctx) && s.active.Load()
}

// fenceWait bounds how long a Release waits for the volume server's word that nothing is in flight (rule H6); goneWait, for the end of its process.
const (
	fenceWait = 50 * time.Millisecond
	goneWait  = 20 * time.Second
)

// fenceEverything makes sure that nothing acts and nothing is in flight. A process that is blocked in a request to a volume neither freezes nor dies before the
// request is answered: where the end was not planned, the kill comes first and the volume server answers EIO.
func (s *Runner) fenceEverything(ctx context.Context, o orderClose) error {
	if s.data == nil {
		return s.freezeProcesses(ctx)
	}
	fence := func() error {
		c, cancel := context.WithTimeout(ctx, fenceWait)
		defer cancel()
		return s.data.Fence(c, o.why)
	}
	if o.planned {
		if err := s.freezeProcesses(ctx); err != nil {
			return err
		}
		return fence()
	}
	dead := make(chan error, 1)
	go func() {
		k, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		dead <- s.procs.Kill(k)
	}()
	return errors.Join(fence(), <-dead)
}

// DrainWait bounds how long a planned move waits for what is in flight on the volumes.
const DrainWait = 30 * time.Second

// drainData finishes what is in flight on the volumes, and holds what is new.
func (s *Runner) drainData(ctx context.Context) error {
	if s.data == nil {
		return nil
	}
	switch err := s.data.Drain(ctx); {
	case errors.Is(err, context.DeadlineExceeded): // not wrapped, or it would read as the timeout of a move that continues
		return fmt.Errorf("%s stays on %s, because its pending writes did not reach the standbys within %s. "+
			"Check the link and the disks with hanode volume status %[1]s, then try again", s.Name, s.w.Node, DrainWait)
	case err != nil:
		return fmt.Errorf("cannot complete the pending writes on the volumes of %s: %w", s.Name, err)
	}
	return nil
}
