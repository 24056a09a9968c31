package member

import (
	"sync/atomic"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/daemon/membership"
)

const (
	// stallInterval is the longest heartbeat interval that is useful as evidence. A stall can hide between heartbeats that are further apart.
	stallInterval = 25 * time.Millisecond
	// stallSettle is ignored after a member has started or the interval has changed, because the members may not use the same interval yet.
	stallSettle = 5 * time.Second
	// stallOutage is a gap that no profile survives. It is a failure, and says nothing about the choice among profiles.
	stallOutage = 2 * time.Second
)

// stalls measures by how much the heartbeats of other members arrive late. That includes everything that can delay a renewal: a stall of the
// sender or of this member, and delay or loss in the network. It keeps the worst case, because a single stall ends a lease.
type stalls struct {
	late  *rt.Histogram
	since atomic.Int64 // the Instant at which the observation began; 0: the interval is too long

	// Only on the loop.
	interval time.Duration
	changed  cluster.Instant
	peers    [cluster.MaxMembers + 1]struct {
		inc         cluster.Incarnation
		first, last cluster.Instant
	}
}

func newStalls() *stalls { return &stalls{late: rt.NewHistogram(membership.StallWindow)} }

// heartbeat records the arrival of a heartbeat. interval is that of the current profile.
func (s *stalls) heartbeat(now cluster.Instant, from cluster.MemberNo, inc cluster.Incarnation, interval time.Duration) {
	if interval != s.interval {
		s.interval, s.changed = interval, now
		if interval > stallInterval {
			s.since.Store(0)
		} else {
			s.since.CompareAndSwap(0, int64(now.Add(stallSettle)))
		}
	}
	p := &s.peers[from]
	if p.inc != inc {
		p.inc, p.first, p.last = inc, now, now
	}
	previous, gap := p.last, now.Sub(p.last)
	p.last = now
	if interval > stallInterval || previous.Sub(max(p.first, s.changed)) < stallSettle || gap >= stallOutage {
		return
	}
	if late := gap - interval*9/8; late > 0 { // a voter waits an eighth of an interval for a renewal to answer
		s.late.Record(now, late)
	}
}

// worst returns the longest delay within StallWindow, and for how long the heartbeats have been observed.
func (s *stalls) worst(now cluster.Instant) (stall, observed time.Duration) {
	stall, _ = s.late.Quantile(now, 1)
	if since := cluster.Instant(s.since.Load()); since != 0 {
		observed = max(now.Sub(since), 0)
	}
	return stall, observed
}
