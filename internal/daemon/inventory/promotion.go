package inventory

import (
	"slices"

	"github.com/hanode/hanode/replication/loss"
)

// Promotion is what a service loses if it continues from one node's replica, whether or not that is in sync.
type Promotion struct {
	loss.Answer
	Target loss.Replica
	Newer  *loss.Replica // the newest reachable replica, if it has operations that the target lacks
}

// PromotionOf asks the loss rule about every other replica: each of them will follow the target.
// Divergent sets do not count as kept, because the service continues without their writes.
func PromotionOf(inv loss.Inventory, node string) Promotion {
	p := Promotion{Target: loss.Replica{Node: node}}
	if r := inv.Find(node); r != nil {
		p.Target = *r
	}
	var others []string
	for _, r := range inv.Replicas {
		if r.Node != node {
			others = append(others, r.Node)
		}
	}
	p.Answer = loss.Assess(inv, loss.Action{Kind: loss.Overwrite, Nodes: others, Source: node, Promotion: true})
	if k := inv.Newest(); k != nil && k.Position.Compare(p.Target.Reached) >= 0 && slices.ContainsFunc(p.Losses, func(l loss.Loss) bool { return l.Node == k.Node }) {
		p.Newer = k
	}
	return p
}

// NewerNote names the newer replica, and the command that continues from it instead.
func (p *Promotion) NewerNote(command string) string {
	return "the replica of " + p.Service + " on " + p.Newer.Node + " at " + p.Newer.Site + " is newer than the one on " + p.Target.Node + ". To keep its writes, " + command
}
