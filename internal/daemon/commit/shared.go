package commit

import (
	"context"
	"fmt"
	"slices"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/peers"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

// HeldHere refuses an order on a service that another site holds.
func (b *Committer) HeldHere(order, service string) error {
	if s := snapshot.SharedNamed(b.Cluster.Shared(), service); s != nil && s.State == api.SiteAway {
		return api.Refusal(order+" of "+service+" refused", s.Holder+" owns the service",
			fmt.Sprintf("run the command on a node at %s, or move the service here with hanode site switchover %s", s.Holder, service))
	}
	return nil
}

// AwaitParted gives another site the time to drop those of some services whose remote block has just gone.
func (b *Committer) AwaitParted(ctx context.Context, some func(snapshot.Shared) bool) {
	wait, cancel := context.WithTimeout(ctx, peers.SilentAfter)
	defer cancel()
	b.News.Wait(wait, func() bool {
		return !slices.ContainsFunc(b.Cluster.Shared(), func(s snapshot.Shared) bool { return some(s) && s.Remote.Site == "" })
	})
}
