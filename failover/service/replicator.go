package service

import (
	"context"
	"fmt"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/supervise"
)

// Replicator manages a database that replicates its own data. A service has either this or Data.
type Replicator interface {
	Run(context.Context)
	// PrepareStandby reports whether the database may start as a standby now. If not, it calls StartStandby when it may.
	PrepareStandby(context.Context) bool
	// PreparePrimary precedes each start of the database on the active node, and AwaitPrimary follows it.
	PreparePrimary(ctx context.Context, tenure cluster.Epoch) error
	AwaitPrimary(context.Context) error
	// Drain precedes the stop for a planned move. It reports whether the in-sync standbys have every acknowledged commit.
	Drain(context.Context) (complete bool, err error)
}

// UseReplicator gives the service its replicator, before Run.
func (s *Runner) UseReplicator(r Replicator) {
	s.replicator = r
	s.procs.(*crew).around = s.startDatabase
}

// startDatabase surrounds every start of the processes.
func (s *Runner) startDatabase(ctx context.Context, role string, start func() error) error {
	if role == supervise.Standby {
		if !s.replicator.PrepareStandby(ctx) {
			return nil
		}
		return start()
	}
	if err := s.replicator.PreparePrimary(ctx, s.Tenure()); err != nil {
		return err
	}
	if err := start(); err != nil {
		return err
	}
	return s.replicator.AwaitPrimary(ctx)
}

// Tenure returns the epoch with which this node's tenure began, or 0 if the node is not active.
func (s *Runner) Tenure() cluster.Epoch {
	if !s.active.Load() {
		return 0
	}
	return cluster.Epoch(s.grant.Load())
}

// DatabaseStopped reports whether the database is neither running nor about to be restarted.
func (s *Runner) DatabaseStopped() bool {
	for _, p := range s.procs.Processes() {
		if db := s.Spec().Database(); db != nil && p.Name == db.Name {
			return p.State == "stopped" || p.State == "failed"
		}
	}
	return true
}

// orderDatabase starts or stops the standby for the replicator. done is nil for a start.
type orderDatabase struct{ done chan error }

// StartStandby starts the database as a standby, unless this node is active.
func (s *Runner) StartStandby() { s.postOrder(orderDatabase{}) }

// StopStandby stops the database gracefully, so that its files can be repaired. It fails on the active node.
func (s *Runner) StopStandby(ctx context.Context) error {
	o := orderDatabase{make(chan error, 1)}
	if !s.takeOrder(o) {
		return fmt.Errorf("%s is no longer accepting operations", s.Name)
	}
	select {
	case err := <-o.done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *Runner) controlStandby(ctx context.Context, o orderDatabase) {
	switch busy := s.inTenure || s.active.Load(); {
	case o.done == nil && !busy:
		s.startStandby(ctx)
	case o.done == nil: // the end of the tenure starts it
	case busy:
		o.done <- fmt.Errorf("%s is active on this node", s.Name)
	default:
		o.done <- s.procs.Stop(ctx)
	}
}

// drainDatabase prepares the primary for a planned move. behind says that its successor may be missing commits, which only a
// failed or stopping service accepts.
func (s *Runner) drainDatabase(ctx context.Context, o orderPrepare) (behind bool, err error) {
	if s.replicator == nil || !s.isCurrent(o.epoch) {
		return false, nil
	}
	if o.stop && !o.sync { // the standbys are stopping too
		return s.Spec().Replication.Async(), nil
	}
	s.prepared = true // so that an abandoned move ends the drain
	complete, err := s.replicator.Drain(ctx)
	if err != nil && !o.stop && s.WhyUnwell() == "" {
		return true, fmt.Errorf("cannot complete the replication of %s: %w", s.Name, err)
	}
	return !complete, nil
}
