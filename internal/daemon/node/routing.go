package node

import "github.com/hanode/hanode/failover/alarm"

// raiseRoutingAlarms reports the services that use an alternate interface on this node, and those whose routes or rules the kernel refuses.
func (n *Node) raiseRoutingAlarms() {
	look, self := n.look(), n.dir.Identity.Name
	for _, s := range n.list() {
		if what := n.vips.OnAlternate(s.No); what != "" {
			look.raise(alarm.AlternateInterface, s.Name, self, what)
		}
		if err := n.vips.RoutingError(s.No); err != nil {
			look.raise(alarm.RouteFailed, s.Name, self, err)
		}
	}
	look.clearOthers(alarm.AlternateInterface, alarm.RouteFailed)
}
