package replicator

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/replication/native"
)

// serveEvery is how often the primary looks for lost slots and for a changed password.
const serveEvery = 3 * time.Second

// leading is the state of a tenure on this node.
type leading struct {
	*native.Primary
	tenure   cluster.Epoch
	draining bool

	waits      native.Waits
	applied    bool // the database has accepted waits
	promotedAt time.Time
	servedAt   time.Time
	served     cluster.MemberSet // the standbys that have a slot
	replayed   native.Position
	progressAt time.Time
	err        error // of the last step
	promoteErr error
	serveErr   error
}

// lead is one step on the active node.
func (r *Replicator) lead(ctx context.Context, f *decide.Facts) time.Duration {
	l := r.leading
	l.SetFacts(f.Facts)
	if l.err = nil; l.WantsAlone() {
		if l.err = r.receipt.store(func(x *native.Receipt) { x.Alone = native.Flag{Epoch: f.Epoch, Gen: f.Gen} }); l.err == nil {
			l.AloneStored()
		}
	}
	serving := r.observeErr == nil && r.sample.Primary
	if serving {
		r.stored.Standby, l.promoteErr = false, nil
		l.Observe(rt.Now(), r.sample)
	} else {
		l.Unobserved(rt.Now())
	}
	if r.hasScript() && errors.Is(r.observeErr, native.ErrRefused) && !r.stored.Standby {
		l.Unguarded()
	}
	r.mu.Lock()
	r.counted = l.Counted()
	r.mu.Unlock()
	r.reportStandbys() // before anything that can take time, because a Degrade may be due
	if w := l.Waits(); !errors.Is(r.observeErr, errStopped) && (!l.applied || w != l.waits || r.sample.Overridden) {
		err := r.Driver.WaitFor(ctx, w)
		l.waits, l.applied, l.err = w, err == nil, errors.Join(l.err, err)
	}
	if !serving {
		return r.promote(ctx, f)
	}
	if l.applied && l.NeedsBarrier() {
		at, err := r.Driver.Barrier(ctx)
		if l.err = errors.Join(l.err, err); at != 0 {
			l.Barrier(at)
		}
	}
	for _, c := range l.CaughtUp() {
		r.Step(decide.CaughtUp{Service: r.No, CaughtUp: c, Terms: r.Runner.Spec()})
	}
	if time.Since(l.servedAt) >= serveEvery || l.served != standbys(f) {
		l.servedAt, l.served, l.serveErr = time.Now(), standbys(f), r.Driver.Serve(ctx, l.tenure, standbys(f))
	}
	if l.err = cmp.Or(l.err, l.serveErr); l.draining && !l.Drained() {
		return hurriedPoll
	}
	return primaryPoll
}

// promote drives a database that is still in recovery.
func (r *Replicator) promote(ctx context.Context, f *decide.Facts) time.Duration {
	l := r.leading
	if r.sample.Applied > l.replayed {
		l.replayed, l.progressAt = r.sample.Applied, time.Now()
	}
	// A standby that does not answer still has the settings of Prepare, which are right only if there is nobody to wait for.
	ready := l.applied || l.Waits().Members == 0
	if r.stored.Restarted && r.whyUnusable(f) != nil {
		return primaryPoll // AwaitPrimary reports it
	}
	if (r.stored.Standby || r.sample.Idle) && ready && !errors.Is(r.observeErr, errStopped) && time.Since(l.promotedAt) >= 500*time.Millisecond {
		l.promotedAt, l.promoteErr = time.Now(), r.Driver.Promote(ctx, standbys(f))
	}
	if time.Since(l.progressAt) > 2*time.Second {
		return primaryPoll / 2
	}
	return hurriedPoll
}

func (r *Replicator) reportStandbys() {
	for _, c := range r.leading.Copies() {
		r.send(c)
	}
}

// send reports a replica to the core if it has changed.
func (r *Replicator) send(c cluster.Copy) {
	if last, known := r.sent[c.Member]; !known || last != c {
		r.sent[c.Member] = c
		r.Step(decide.Replica{Service: r.No, Copy: c})
	}
}
