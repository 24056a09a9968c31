package replicator

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/replication/native"
)

var (
	errStopped   = errors.New("the database is not running")
	errRepairing = errors.New("the database on this node is being cloned or rewound")
	errDeposed   = fmt.Errorf("this node is no longer active: %w", context.Canceled)
)

// exclusively runs f between two steps of the loop. It does not wait for a repair, which can take hours and needs the runner itself.
func (r *Replicator) exclusively(ctx context.Context, f func() error) error {
	for again := time.NewTimer(0); ; again.Reset(20 * time.Millisecond) {
		select {
		case r.work <- struct{}{}:
			defer func() { <-r.work }()
			return f()
		case <-ctx.Done():
			return ctx.Err()
		case <-again.C:
		}
		r.mu.Lock()
		r.interrupt()
		repairing := r.repair != ""
		r.mu.Unlock()
		if repairing {
			return errRepairing
		}
	}
}

// await calls done exclusively until it returns true or an error.
func (r *Replicator) await(ctx context.Context, done func() (bool, error)) error {
	for next := time.NewTimer(0); ; next.Reset(2 * time.Millisecond) {
		select {
		case <-next.C:
		case <-ctx.Done():
			return ctx.Err()
		}
		var finished bool
		if err := r.exclusively(ctx, func() (err error) {
			finished, err = done()
			return err
		}); finished || err != nil {
			return err
		}
	}
}

// PrepareStandby configures the database as a standby, and reports whether it may start.
func (r *Replicator) PrepareStandby(ctx context.Context) (start bool) {
	defer r.hurry()
	_ = r.exclusively(ctx, func() error { // the end of a repair starts the standby
		f := r.currentFacts()
		r.leading = nil
		if !r.Runner.DatabaseStopped() {
			start = r.asStandby
			return nil
		}
		r.following = following{retry: r.retry, deferred: true}
		r.inspect(ctx)
		if !f.HasData || r.whyUnusable(&f) != nil || r.evidence(&f).Resumes() {
			return nil
		}
		if r.prepareErr = r.prepareStandby(); r.prepareErr == nil {
			r.asStandby, r.deferred, start = true, false, true
		}
		return nil
	})
	return start
}

func (r *Replicator) prepareStandby() error {
	r.answeredAt, r.startedAt, r.observeErr, r.stored.Standby = time.Time{}, time.Now(), errStopped, true
	return r.Driver.Prepare(false, native.Waits{Blocked: r.Runner.Spec().Replication.Strict()})
}

// PreparePrimary begins or continues a tenure. A running standby is promoted from now on. A stopped database is configured so
// that its first commit waits for the standbys that are in sync.
func (r *Replicator) PreparePrimary(ctx context.Context, tenure cluster.Epoch) error {
	defer r.hurry()
	return r.await(ctx, func() (bool, error) {
		f := r.currentFacts()
		if tenure == 0 || r.Runner.Tenure() != tenure {
			return false, errDeposed
		}
		if f.Holder != f.Self || f.Tenure().Place(tenure) != cluster.Within {
			return false, nil // the facts arrive in a moment
		}
		return true, r.beginLeading(ctx, &f, tenure)
	})
}

func (r *Replicator) beginLeading(ctx context.Context, f *decide.Facts, tenure cluster.Epoch) error {
	stopped := r.Runner.DatabaseStopped()
	if stopped {
		r.inspect(ctx)
	}
	if err := r.whyUnusable(f); err != nil {
		return err
	}
	if r.receipt.get().Standby { // otherwise, after a crash, this promotion would look like one outside hanode
		if err := r.receipt.store(func(x *native.Receipt) { x.Standby = false }); err != nil {
			return err
		}
	}
	if r.leading == nil || r.leading.tenure != tenure {
		r.leading = &leading{tenure: tenure, Primary: native.NewPrimary(f.Self, *r.Runner.Spec().Replication, tenure, f.Facts)}
		clear(r.sent)
	}
	l := r.leading
	r.following, r.observeErr = following{}, errStopped
	r.receipt.note(func(x *native.Receipt) { x.Tenure = tenure })
	l.SetFacts(f.Facts)
	l.Drain(false)
	l.draining, l.applied, l.servedAt, l.progressAt = false, false, time.Time{}, time.Now()
	switch {
	case !stopped:
		return nil
	case r.stored.Standby:
		return r.prepareStandby()
	}
	r.answeredAt, r.startedAt = time.Time{}, time.Now()
	return r.Driver.Prepare(true, l.Waits())
}

// AwaitPrimary waits until the database accepts writes. start_timeout counts from the last progress of its recovery.
func (r *Replicator) AwaitPrimary(ctx context.Context) error {
	return r.await(ctx, func() (bool, error) {
		l, f := r.leading, r.currentFacts()
		switch timeout := r.Runner.Spec().Database().StartTimeout; {
		case l == nil || r.Runner.Tenure() != l.tenure:
			return false, errDeposed
		case r.observeErr == nil && r.sample.Primary:
			return true, nil
		case errors.Is(r.observeErr, native.ErrRefused) && !r.stored.Standby:
			return true, nil // it serves others, and an alarm reports the refusal
		case r.stored.Restarted && r.whyUnusable(&f) != nil:
			return false, r.whyUnusable(&f)
		case r.Runner.DatabaseStopped():
			return false, errors.New("the database exited before it accepted writes")
		case timeout > 0 && time.Since(l.progressAt) > timeout:
			return false, errors.Join(fmt.Errorf("the database did not accept writes within start_timeout = %s", timeout), r.observeErr, l.err, l.promoteErr)
		}
		return false, nil
	})
}

// Drain shortens the shutdown with a checkpoint, and then waits until the in-sync standbys have every acknowledged commit.
func (r *Replicator) Drain(ctx context.Context) (complete bool, err error) {
	var answers bool
	if err := r.exclusively(ctx, func() error {
		answers, complete = r.leading != nil && r.observeErr == nil && r.sample.Primary, !r.Runner.Spec().Replication.Async()
		return nil
	}); err != nil || !answers {
		return complete, err
	}
	checkpoint, cancel := context.WithTimeout(ctx, cluster.HandoverCheckpoint)
	defer cancel()
	if err := r.Driver.Checkpoint(checkpoint); err != nil {
		r.Log.Warn("cannot write a checkpoint before the move", "err", err)
	}
	ctx, cancel = context.WithTimeout(ctx, cluster.HandoverDrain)
	defer cancel()
	err = r.await(ctx, func() (bool, error) {
		l := r.leading
		if l == nil {
			return false, errDeposed
		}
		if !l.draining {
			l.draining = true
			l.Drain(true)
			r.hurry()
		}
		return l.Drained(), nil
	})
	if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("the standbys did not catch up within %s", cluster.HandoverDrain)
	}
	return err == nil, err
}

// Detach lets the stopped database commit without standbys, because its replication block was removed. Run must have returned.
func (r *Replicator) Detach() error {
	if err := r.Driver.Prepare(true, native.Waits{}); err != nil {
		return fmt.Errorf("service %s: cannot reset the replication settings, so commits may wait until you do: %w", r.service, err)
	}
	return nil
}
