package node

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/service"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/incident"
	"github.com/hanode/hanode/internal/daemon/member"
)

// handOverTime bounds how long the end of the daemon waits for its services to be active elsewhere, beyond the time that they have to stop.
const handOverTime = 15 * time.Second

// followTime is how long after a service has gone those that require it may take to hear of it, so that they can follow.
const followTime = time.Second

// handOver gives every service that is active here to another node, as far as one can take it, before the daemon ends.
func (n *Node) handOver() {
	n.incidents.With((*incident.Tracker).Stopping)
	stops := n.stopsWithin()
	within := handOverTime + stops
	if slices.ContainsFunc(n.list(), func(s *hosted) bool { return s.Spec().HasData() && s.IsActive() }) {
		within += syncTime // a standby can also fall behind during the handover
	}
	n.m.Step(decide.ShuttingDown{})
	n.lease.Store(int64(member.Ask(n.m, func(c *decide.Core) time.Duration { return c.State().Timing().TTL })))
	member.Stopping(within + stops + service.DrainWait)
	ctx, cancel := context.WithTimeout(n.ctx, within)
	defer cancel()
	var wait departure
	for ; ; time.Sleep(50 * time.Millisecond) {
		moved, left := n.giveAll(ctx)
		mayRejoin := n.standbyMayRejoin(left)
		if len(left) == 0 || ctx.Err() != nil || wait.over(time.Now(), mayRejoin && n.stay(left) || moved, mayRejoin) {
			for name, why := range left {
				n.log.Warn("cannot hand over the service; it will stop with the daemon", "service", name, "why", why)
			}
			return
		}
	}
}

// rejoinTime is how long a reachable standby may take to reconnect after it was dropped from the in-sync set.
const rejoinTime = 10 * time.Second

// departure decides when a daemon stops waiting for other nodes to take its remaining services.
type departure struct {
	progressAt time.Time // when a service last moved, or a replica was last seen catching up
	behindAt   time.Time // since when a reachable standby has been behind without progress
}

// over is called after each attempt that has left services here. It reports whether the daemon should exit without them.
func (d *departure) over(now time.Time, progress, mayRejoin bool) bool {
	if progress {
		d.progressAt, d.behindAt = now, time.Time{}
		return false
	}
	if mayRejoin {
		if d.behindAt.IsZero() {
			d.behindAt = now
		}
		return now.Sub(d.behindAt) > rejoinTime
	}
	if !d.behindAt.IsZero() { // the standby may have rejoined since this attempt
		d.progressAt, d.behindAt = now, time.Time{}
	}
	return now.Sub(d.progressAt) > followTime
}

// giveAll tries to give away all services that are active here, all at once. It says whether any went, and why the others did not.
func (n *Node) giveAll(ctx context.Context) (moved bool, left map[string]error) {
	var wg sync.WaitGroup
	var mu sync.Mutex
	left = map[string]error{}
	for _, s := range n.list() {
		if !s.IsActive() {
			continue
		}
		wg.Go(func() {
			ctx, cancel := context.WithCancelCause(ctx)
			defer cancel(nil)
			go func() {
				if awaitTaken(ctx, func() bool { return s.IsActive() || n.ledger.Has(s.Name) }) {
					cancel(fmt.Errorf("no node took over within %s after the service stopped on this node", takenTime))
				}
			}()
			_, err := n.orders.give(ctx, n.m, &decide.Order{Service: s.No, What: "switchover", By: "policy", Trigger: state.TriggerShutdown,
				Reason: api.ShutdownReason(n.dir.Identity.Name)})
			if cause := context.Cause(ctx); cause != nil && err != nil {
				err = cause
			}
			mu.Lock()
			defer mu.Unlock()
			if moved = moved || err == nil; err != nil {
				left[s.Name] = err
			}
		})
	}
	wg.Wait()
	return moved, left
}

// takenTime is how long after the end of a service here its next Grant may take. It takes a fraction of a second, or a majority is missing: then nothing is gained by
// waiting on, and a shutdown of all machines at once would wait for each other.
const takenTime = 5 * time.Second

// awaitTaken returns true when a service has not been active here for takenTime, false when ctx ended first.
func awaitTaken(ctx context.Context, active func() bool) bool {
	look := time.NewTicker(100 * time.Millisecond)
	defer look.Stop()
	var ended time.Time
	for {
		select {
		case <-ctx.Done():
			return false
		case now := <-look.C:
			switch {
			case active():
				ended = time.Time{}
			case ended.IsZero():
				ended = now
			case now.Sub(ended) > takenTime:
				return true
			}
		}
	}
}
