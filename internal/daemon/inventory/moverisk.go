package inventory

import (
	"context"
	"fmt"
	"slices"

	"github.com/hanode/hanode/failover/claim"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/replication/loss"
)

// Move is a service that goes from one node to another. To is "" if the cluster chooses the node.
type Move struct{ Service, From, To string }

// MoveRisk is the "At risk" of moves within this site: what the old active has and the new one lacks.
func (b *Surveyor) MoveRisk(ctx context.Context, moves ...Move) api.Risk {
	var services []string
	for _, m := range moves {
		services = append(services, m.Service)
	}
	own := b.Sites.Own()
	var answers []loss.Answer
	for i, inv := range b.Inventories(ctx, services) {
		m := moves[i]
		if inv.Find(m.From) == nil {
			if why := b.whyUnassessed(inv); why != "" {
				answers = append(answers, loss.Answer{Service: m.Service, Sentence: "unknown for " + m.Service + ", because " + why})
			}
			continue
		}
		inv.Replicas = slices.DeleteFunc(inv.Replicas, func(r loss.Replica) bool {
			return r.Node != m.From && r.Node != m.To && (m.To != "" || r.Site != own)
		})
		for _, node := range slices.Concat(inv.Find(m.From).WaitsFor, inv.Find(m.From).Drains) {
			if r := inv.Find(node); r != nil && r.Following {
				r.InSync = true
			}
		}
		answers = append(answers, loss.Assess(inv, loss.Action{Kind: loss.Delete, Nodes: []string{m.From}, Promotion: true}))
	}
	return RiskOf(answers...)
}

// whyUnassessed explains why a move has an unknown risk if the node that it leaves has no replica. It returns "" for a service without data.
func (b *Surveyor) whyUnassessed(inv loss.Inventory) string {
	if len(inv.Replicas) > 0 {
		return "the replica of its last active node cannot be examined"
	}
	if spec := b.Cluster.Snapshot().State().Compiled(); spec != nil && claim.ReplicatesItself(spec.Service(inv.Service)) {
		return claim.OwnReplication
	}
	return ""
}

// StopWarnings are the notes for a plan that stops services. A stop changes no replica, but it ends
// replication, so a replica that is behind stays behind until the next start.
func (b *Surveyor) StopWarnings(ctx context.Context, services ...string) (warnings []string) {
	for _, inv := range b.Inventories(ctx, services) {
		i := slices.IndexFunc(inv.Replicas, func(r loss.Replica) bool { return r.Active })
		if i < 0 || len(inv.Replicas) == 1 {
			continue
		}
		node := inv.Replicas[i].Node
		if !loss.Assess(inv, loss.Action{Kind: loss.Delete, Nodes: []string{node}}).Safe() {
			warnings = append(warnings, fmt.Sprintf("no standby of %s is in sync, and a stopped service does not replicate: %s may remain the only node with all of its data", inv.Service, node))
		}
	}
	return warnings
}
