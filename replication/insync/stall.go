package insync

import (
	"time"

	"github.com/hanode/hanode/cluster"
)

// This file measures how long a member has kept the active node waiting.

const (
	// flushGrace is the extra time for a flush of a member that keeps accepting operations, and so may only be busy.
	flushGrace = 5 * time.Second
	// joinStall is how long a joining member may keep writers waiting before they continue without it.
	joinStall = 2 * time.Second
)

// flushWatch follows the oldest sync that a member owes. Its acknowledgments of later operations are no progress of that sync.
type flushWatch struct {
	target  uint64          // 0: it owes none
	durable uint64          // at since
	since   cluster.Instant // 0: it has not accepted target yet, so the link decides
}

func (a *Active) watchFlush(now cluster.Instant, m *member) {
	f := &m.flush
	if m.durable >= f.target || !m.counted || !a.Needed(m.Member) {
		*f = flushWatch{target: a.wanted}
	}
	if m.durable < f.target && m.accepted >= f.target && a.Needed(m.Member) && (f.since == 0 || m.durable > f.durable) {
		f.since, f.durable = now, m.durable
	}
}

// stalled returns how long the member has owed an acknowledgment or a sync without progress.
func (m *member) stalled(now cluster.Instant) (d time.Duration) {
	if m.since != 0 {
		d = now.Sub(m.since)
	}
	if m.flush.since != 0 && m.durable == m.flush.durable {
		d = max(d, now.Sub(m.flush.since)-flushGrace)
	}
	return d
}

// abandonStalledJoin stops waiting for a member whose InSync cannot be on its way. The daemon does not know of that wait
// before CaughtUp, so no Degrade would end it.
func (a *Active) abandonStalledJoin(now cluster.Instant, m *member) {
	if m.waits && m.phase >= AtTail && m.proposed == (Flag{}) && !a.facts.InSync.Has(m.Member) && m.stalled(now) >= joinStall {
		m.fallBack(a.last)
	}
}
