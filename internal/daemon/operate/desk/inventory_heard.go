package desk

import (
	"context"
	"sync"

	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/replication/loss"
)

// LocalInventory is Inventory for a caller that must not wait. It asks only those nodes of this site
// that are reachable now, and lists all others as unreachable.
func (b *Desk) LocalInventory(ctx context.Context, service string) loss.Inventory {
	inv := member.Ask(b.Member, func(c *decide.Core) loss.Inventory { return loggedReplicas(c, service) })
	var asking sync.WaitGroup
	for i, logged := range inv.Replicas {
		if logged.Node == b.Self || b.IsHeard(logged.Node) {
			asking.Go(func() { inv.Replicas[i] = b.askReplica(ctx, service, logged, true) })
		}
	}
	asking.Wait()
	return inv
}
