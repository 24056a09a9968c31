package node

import (
	"context"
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

// recheckUrgent is how long a new standby polls for its service to become active, so that it is verified at once.
const recheckUrgent = 30 * time.Second

// keepRechecking verifies the standbys whenever the last result is outdated.
func (n *Node) keepRechecking(ctx context.Context) error {
	var urgent, rested, due time.Time
	rt.Every(ctx, tendEvery, func() {
		now := time.Now()
		if n.recheckSoon.Swap(false) {
			urgent = now.Add(recheckUrgent)
		}
		if now.Before(due) && (now.After(urgent) || now.Before(rested)) {
			return
		}
		if !n.operator.Verifier.Recheck(ctx) {
			urgent = time.Time{}
		}
		rested, due = now.Add(20*time.Since(now)), now.Add(healthEvery-tendEvery/2) // urgent rounds get 5% of the time
	})
	return nil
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
