package node

import (
	"context"
	"slices"
	"time"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/rt"
)

// keepVerifying runs the scheduled verifications, and keeps one alarm for each failure that they have found.
func (n *Node) keepVerifying(ctx context.Context) error {
	n.operator.Verifier.KeepVerifying(ctx, func(open []api.VerifyFinding) {
		look := n.look()
		for _, f := range open {
			look.raise(alarm.VerifyFailed, f.Key(), f.Subject(), f.Text, f.Remedy)
		}
		look.clearOthers(alarm.VerifyFailed)
	})
	return nil
}

// recheckFirst is the first pause while a standby waits for its service to become active. Each further pause is twice as long.
const recheckFirst = 25 * time.Millisecond

// recheckDelay leaves the CPUs to a service that has just moved and to its clients. Verification runs at the daemon's real-time priority,
// and would add several milliseconds to the outage on a small machine. A lower priority is no alternative, because a thread that is
// preempted while it holds a lock, including one of the Go runtime, would delay the renewal of leases.
const recheckDelay = 100 * time.Millisecond

// keepRechecking verifies the standbys whenever the last result is outdated.
func (n *Node) keepRechecking(ctx context.Context) error {
	n.paceRechecks(ctx, func() bool {
		pending := n.operator.Verifier.Recheck(ctx)
		failed := n.operator.Verifier.FailuresHere()
		for _, s := range n.list() {
			if !s.IsActive() {
				s.SetVerified(n.operator.Verifier.Verified(s.Name), failed[s.Name] > 0)
			}
		}
		return pending
	})
	return nil
}

// paceRechecks calls recheck regularly until ctx ends, and sooner after a change or while it reports pending work.
func (n *Node) paceRechecks(ctx context.Context, recheck func() (pending bool)) {
	t := rt.NewTicker(healthEvery)
	defer t.Stop()
	var again <-chan time.Time
	for pause := recheckFirst; ; pause = min(2*pause, healthEvery) {
		select {
		case <-ctx.Done():
			return
		case <-n.recheckNow:
			pause = recheckFirst
			time.Sleep(recheckDelay)
		case <-again:
		case <-t.C:
			t.Next()
		}
		began := time.Now()
		if again = nil; recheck() && pause < healthEvery {
			again = time.After(pause)
		}
		n.restAfterRecheck(ctx, time.Since(began))
	}
}

// restAfterRecheck limits verification to 5% of the time, or to half of it while protection waits for a result.
func (n *Node) restAfterRecheck(ctx context.Context, took time.Duration) {
	step := max(took, recheckFirst)
	for left := min(20*took, healthEvery-took); left > 0; left -= step {
		select {
		case <-ctx.Done():
			return
		case <-time.After(min(step, left)):
		}
		if slices.ContainsFunc(n.list(), func(s *hosted) bool { return !s.IsActive() && s.Unverified() }) {
			return
		}
	}
}

// takeoverObstacle returns why a service would not start on this standby, or "". It scans the ports again.
func (n *Node) takeoverObstacle(ctx context.Context, service string) string {
	for _, f := range n.operator.Verifier.BlockingFailures() {
		if f.Service == service && f.Member == n.dir.Identity.Name {
			return f.Text
		}
	}
	s := n.byName(service)
	if s == nil {
		return ""
	}
	c := n.m.Snapshot()
	if sv := c.State().Service(s.No); sv != nil && len(s.Spec().Volumes) > 0 && !sv.Lock.InSync.Has(c.Self()) {
		return "its replica is not in sync"
	}
	n.lookAtPorts(ctx)
	return s.WhyUnready()
}
