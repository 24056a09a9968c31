package sites

import (
	"context"
	"slices"
	"sync"

	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/survey"
)

// ReportReplicas tells the core the state of this node's replicas of the services that could fail
// over to this site automatically. The holder learns it with the next answer about the ticket.
func (b *Handlers) ReportReplicas(ctx context.Context) {
	var reporting sync.WaitGroup
	placed := sync.OnceValue(func() survey.Views { return b.surveyHere(ctx) })
	for _, s := range b.sharedNow() {
		if s.State == api.SiteAway && s.Spec.SiteFailover == "automatic" && slices.Contains(s.Spec.Nodes, b.Self) {
			reporting.Go(func() {
				k := b.ownCopy(ctx, &s, s.Other)
				if k.Unable == "" && b.placementMatters() {
					k.Unable = placed().WhyUnplaced(survey.Unit{&s})
				}
				b.Member.Step(decide.SiteReplica{Service: b.Cluster.Snapshot().Tenant(s.Name).No, Age: k.AgeMs.D(), WhyNot: k.Unable})
			})
		}
	}
	reporting.Wait()
}
