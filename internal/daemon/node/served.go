package node

import (
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/daemon/member"
)

// isServed reports whether the active node of a service is reachable, and considers the service ready.
func (n *Node) isServed(no cluster.ServiceNo) bool {
	return member.Ask(n.m, func(c *decide.Core) bool {
		look, ok := c.Look(c.View(n.m.Now(), time.Now().UnixMilli()), no)
		if !ok || look.Facts.Stopped || look.Facts.Released || look.Moving {
			return false
		}
		holder := look.Facts.Lock.Holder.Node
		report := look.Facts.Reports[holder]
		return report.Serving && report.Ready && c.Alive(holder)
	})
}
