package replicator

import (
	"context"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/rt"
)

// The time between two steps.
const (
	primaryPoll = 100 * time.Millisecond
	standbyPoll = 250 * time.Millisecond
	hurriedPoll = 5 * time.Millisecond // while a promotion or a drain is waiting

	// Each query takes CPU time from the database. The primary's interval adds to the time for which a stalled standby blocks commits.
	steadyPrimaryPoll = 200 * time.Millisecond
	steadyStandbyPoll = 500 * time.Millisecond
)

// steady is a state in which a step has nothing to do. It has what can be checked without a query.
type steady struct {
	poll   time.Duration
	tenure cluster.Epoch
	peers  cluster.MemberSet // the standbys, or the primary
}

// steadyState returns nil unless the last step has found nothing to do. A script must be asked often in any case, because N9 depends on it.
func (r *Replicator) steadyState() *steady {
	if r.observeErr != nil || r.hasScript() || r.Runner.Spec().DetectsFast() {
		return nil
	}
	f := r.currentFacts()
	if l := r.leading; l != nil {
		if l.err == nil && !l.draining && l.Steady() {
			return &steady{poll: steadyPrimaryPoll, tenure: l.tenure, peers: standbys(&f)}
		}
	} else if r.attached && r.released && r.sample.Streaming && f.InSync.Has(f.Self.Member) && r.Freshness().KeepsUp() {
		return &steady{poll: steadyStandbyPoll, peers: cluster.SetOf(f.Holder.Member)}
	}
	return nil
}

// awaitChange waits until the next poll is due. It returns earlier if the database has stopped, or a node that it replicates with may have failed.
func (r *Replicator) awaitChange(ctx context.Context, s *steady) {
	tick := rt.NewTicker(primaryPoll)
	defer tick.Stop()
	for end := time.Now().Add(s.poll - primaryPoll/2); r.awaitTimer(ctx, tick.C); tick.Next() {
		if time.Now().After(end) || r.Silent()&s.peers != 0 || r.Runner.Tenure() != s.tenure || r.Runner.DatabaseStopped() {
			return
		}
	}
}

// awaitTimer reports whether the timer has expired before a step was requested.
func (r *Replicator) awaitTimer(ctx context.Context, timer <-chan time.Time) bool {
	select {
	case <-timer:
		return true
	case <-r.wake:
	case <-ctx.Done():
	}
	return false
}
