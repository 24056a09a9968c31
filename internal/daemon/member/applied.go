package member

import (
	"context"
	"time"
)

// appliedWithin bounds the wait of a follower for its own command, which is committed even if this member's disk has stalled.
const appliedWithin = 2 * time.Second

func (m *Member) awaitApplied(ctx context.Context, index uint64) {
	ctx, cancel := context.WithTimeout(ctx, appliedWithin)
	defer cancel()
	for pause := time.Millisecond; m.lastApplied.Load() < index; pause = min(2*pause, 10*time.Millisecond) {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
	}
}
