package sites

import (
	"context"
	"slices"
	"sync"

	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

// ReportReplicas tells the core the state of this node's replicas of the services that could fail
// over to this site automatically. The holder learns it with the next answer about the ticket.
func (b *Handlers) ReportReplicas(ctx context.Context) {
	var reporting sync.WaitGroup
	shared := b.sharedNow()
	whyUnplaced := sync.OnceValue(func() func(*snapshot.Shared) string {
		here := b.surveyHere(ctx)
		return here.TakeoverCheck(here[b.Self].Site)
	})
	for _, s := range shared {
		if s.State == api.SiteAway && s.Spec.SiteFailover == "automatic" && slices.Contains(s.Spec.Nodes, b.Self) {
			reporting.Go(func() {
				k := b.ownCopy(ctx, &s, s.Other)
				if k.Unable == "" && b.placementMatters() {
					k.Unable = whyUnplaced()(&s)
				}
				b.Member.Step(decide.SiteReplica{Service: b.Cluster.Snapshot().Tenant(s.Name).No, Age: k.AgeMs.D(), WhyNot: k.Unable})
			})
		}
	}
	reporting.Wait()
}
