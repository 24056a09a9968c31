package service

import (
	"context"
	"math"
	"time"

	"github.com/hanode/hanode/cluster"
)

// NoteRewind says whether a rewind is changing the files. Meanwhile a hot standby's processes do not run.
func (s *Runner) NoteRewind(now bool) {
	if s.rewinding.Swap(now) != now && s.Spec().Hot() {
		s.postOrder(orderStandby{})
	}
}

// excludeRewind keeps a promotion with a rewind from counting against start_timeout. The volume server's progress bounds it.
func (s *Runner) excludeRewind() (done func()) {
	set := func(at cluster.Instant) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.rewoundAt = at
	}
	if !s.rewinding.Load() {
		return func() {}
	}
	set(math.MaxInt64)
	return func() { set(s.w.Now()) }
}

// startedAt is when start_timeout began. mu is held.
func (s *Runner) startedAt() cluster.Instant { return max(s.openedAt, s.rewoundAt) }

// staysStopped holds back the start of a stopped service, which is promoted only for a rewind. It returns true when the
// tenure is about to end, and false if the service is not stopped, or an operator starts it first.
func (s *Runner) staysStopped(ctx context.Context) bool {
	for s.w.IsStopped(s.No) {
		if s.stops.Load() > 0 || !s.active.Load() {
			return true
		}
		select {
		case <-ctx.Done():
			return true
		case <-time.After(20 * time.Millisecond):
		}
	}
	return false
}

// claimIfMissing takes the addresses of a tenure whose first start did not get that far.
func (s *Runner) claimIfMissing(ctx context.Context) bool {
	return s.announcesLate() || s.HasAddresses() || s.claimAddresses(ctx, s.presentMove(ctx, s.Epoch())) == nil
}
