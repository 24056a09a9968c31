package node

import (
	"context"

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

// keepRechecking verifies this node as a standby whenever the last result is outdated.
func (n *Node) keepRechecking(ctx context.Context) error {
	rt.Every(ctx, healthEvery, func() { n.operator.Verifier.Recheck(ctx) })
	return nil
}
