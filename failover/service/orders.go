package service

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/decide"
)

// Orders to the runner. Whoever waits for one is answered, whatever becomes of the service: see takeOrder and refuseOrder.
type (
	orderOpen struct {
		epoch cluster.Epoch
		at    cluster.Instant
		since time.Duration
	}
	orderClose struct {
		epoch   cluster.Epoch
		planned bool
		why     string
		gate    error           // the kernel's gate did not take the order to shut,
		passes  cluster.Instant // and shuts by itself then
	}
	orderPrepare struct {
		epoch cluster.Epoch
		try   uint64
		stop  bool
		sync  bool
	}
	orderRest    struct{ done chan struct{} } // closed when all has stopped, as far as it does
	orderChange  struct{}                     // the spec has other processes now: see changeProcesses
	orderRestore struct{ epoch cluster.Epoch }
	orderRestart struct {
		why     string
		ordered bool // by an operator: what was said of it before is over
		retry   bool // by the core, because the service was given up and cannot move
	}
	orderStandby      struct{}
	orderRetryStandby struct{}
	orderResetCounts  struct{}
	orderKill         struct{}
	orderReady        struct{ epoch cluster.Epoch } // the service has become ready: what waits for that
)

// queue is the orders in line. The core and the node put them there, and the runner takes them.
type queue struct {
	line    sync.Mutex // of what follows, and of putting an order in line: none comes after the runner has ended
	retired bool
	orders  chan any
	stops   atomic.Int32                       // how many orders are in line before which nothing need be started
	started atomic.Pointer[context.CancelFunc] // breaks off the start that is under way
}

// Run carries out the orders of the core and runs the checks until ctx ends. An error says that something of the service may still run.
func (s *Runner) Run(ctx context.Context) error {
	defer close(s.ended)
	defer s.endOffer()
	defer s.releaseShared()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	checks := make(chan struct{})
	go func() {
		defer close(checks)
		for ctx.Err() == nil {
			s.runChecks(ctx)
		}
	}()
	err := s.carryOutOrders(ctx)
	cancel()
	<-checks
	return err
}

// carryOutOrders carries out orders until ctx ends; then it stops what runs. An orderly end has given the service away before.
func (s *Runner) carryOutOrders(ctx context.Context) (err error) {
	defer func() { s.retire(err) }()
	done := make(chan error, 1)
	procCtx, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	go func() { done <- s.procs.Run(procCtx) }()
	var data sync.WaitGroup
	dataCtx, end := context.WithCancel(context.WithoutCancel(ctx))
	defer func() { end(); data.Wait() }() // after the processes
	if s.data != nil {
		data.Go(func() { s.data.Run(dataCtx) })
	}
	if s.replicator != nil {
		data.Go(func() { s.replicator.Run(dataCtx) })
	}
	for {
		select {
		case <-ctx.Done():
			s.stopForGood()
			stop()
			return <-done
		case err := <-done:
			return err
		case o := <-s.orders:
			s.carryOut(ctx, o)
		}
	}
}

func (s *Runner) carryOut(ctx context.Context, o any) {
	if stopsFirst(o) {
		s.stops.Add(-1)
	}
	switch o := o.(type) {
	case orderOpen:
		s.inTenure = true
		s.startTenure(ctx, o)
	case orderClose:
		s.inTenure = false
		s.endTenure(ctx, o)
	case orderDatabase:
		s.controlStandby(ctx, o)
	case orderPrepare:
		behind, err := s.drainDatabase(ctx, o)
		if err == nil {
			err = s.makeReadyToMove(ctx, o)
		}
		s.w.Step(decide.Drained{Service: s.No, Epoch: o.epoch, Try: o.try, Err: err, Behind: behind})
	case orderRest:
		s.restUnderLease(ctx)
		close(o.done)
	case orderChange:
		s.changeProcesses(ctx)
	case orderRestore:
		s.resumeTenure(ctx, o)
	case orderRestart:
		if o.ordered {
			s.forgetRestarts()
		}
		s.restartProcesses(ctx, o)
	case orderResetCounts:
		s.forgetRestarts()
		s.procs.ResetRestarts(ctx)
	case orderStandby:
		s.startStandby(ctx)
	case orderRetryStandby:
		s.restartStandby(ctx)
	case orderKill:
		s.killEverywhere(ctx)
	case orderReady:
		s.doWhatWaitedForReady(ctx, o.epoch)
	}
}

// takeOrder puts an order in line. false: the runner has ended, or does not keep up, and whoever waits for the order has to be answered.
func (s *Runner) takeOrder(o any) bool {
	s.line.Lock()
	defer s.line.Unlock()
	if s.retired {
		return false
	}
	if stopsFirst(o) { // before it is in line: it may start something itself
		s.stops.Add(1)
		if end := s.started.Load(); end != nil {
			(*end)()
		}
	}
	select {
	case s.orders <- o:
		return true
	default:
		if stopsFirst(o) {
			s.stops.Add(-1)
		}
		return false
	}
}

// orderOnLoop hands an order to the service's goroutine, or answers it at once. The queue is longer than any tenure has orders; a full one means that the goroutine
// hangs. It runs on the loop.
func (s *Runner) orderOnLoop(o any) {
	if s.takeOrder(o) {
		return
	}
	s.w.Log.Error("a service is no longer accepting operations", "service", s.Name, "order", fmt.Sprintf("%T", o))
	why := fmt.Errorf("%s is no longer accepting operations; check its processes and hooks on this node", s.Name)
	refuseOrder(s.w.StepNow, s.No, o, why, why)
}

// stopsFirst says whether an order begins by stopping the processes: one that is being started need not become ready for that.
func stopsFirst(o any) bool {
	switch o.(type) {
	case orderPrepare, orderRest, orderChange, orderKill:
		return true
	}
	return false
}

// retire answers what is still in line when the runner ends. err is why something of the service may not have ended.
func (s *Runner) retire(err error) {
	s.line.Lock()
	s.retired = true
	s.line.Unlock()
	s.unended = err
	for {
		select {
		case o := <-s.orders:
			if c, ok := o.(orderClose); ok && c.gate != nil && err == nil {
				s.w.Step(decide.Shut{Service: s.No, Epoch: c.epoch, Err: c.gate})
				s.waitUntil(context.Background(), c.passes)
				c.gate = nil
				o = c
			}
			refuseOrder(s.w.Step, s.No, o, fmt.Errorf("%s is shutting down on this node, or %w", s.Name, decide.ErrMadeAnew), s.unended)
		default:
			return
		}
	}
}

// refuseOrder answers an order that nobody carries out. unended is why something of the service may still act here; nil: nothing does.
func refuseOrder(step func(decide.Event), no cluster.ServiceNo, o any, why, unended error) {
	switch o := o.(type) {
	case orderPrepare:
		step(decide.Drained{Service: no, Epoch: o.epoch, Try: o.try, Err: why})
	case orderClose:
		step(decide.Shut{Service: no, Epoch: o.epoch, Err: errors.Join(unended, o.gate)})
	case orderRest:
		close(o.done)
	}
}

// isCurrent says whether the tenure that an order belongs to still lasts. Any of its epochs names it: a Bump changes nothing for what is being done.
func (s *Runner) isCurrent(e cluster.Epoch) bool {
	return s.grant.Load() <= uint64(e) && uint64(e) <= s.epoch.Load() && s.active.Load()
}

// postOrder hands an order to the service's own goroutine from another one.
func (s *Runner) postOrder(o any) {
	if !s.takeOrder(o) {
		s.w.Log.Error("a service is no longer accepting operations", "service", s.Name)
	}
}
