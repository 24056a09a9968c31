package decide

import (
	"fmt"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/ticket"
)

// SiteReplica reports this node's replica of a service that the other site holds.
type SiteReplica struct {
	Service cluster.ServiceNo
	Age     time.Duration // negative: unknown
	WhyNot  string        // why this node could not start the service from it
}

func (SiteReplica) event() {}

// replicaReportLasts is how long a SiteReplica counts. The node sends one every second or two.
const replicaReportLasts = 10 * time.Second

func (c *Core) onSiteReplica(e SiteReplica) {
	if v := c.find(e.Service); v != nil {
		v.sites.replica, v.sites.replicaAt = e, c.now
	}
}

// WhyNoTakeover returns why this node would not take a service over automatically if the other site
// were lost now (T15). It returns "" if it would, and for a service that is not away or not automatic.
func (c *Core) WhyNoTakeover(service string) string {
	v := c.ticketed(service)
	if v == nil || !c.ticketOf(v).Elsewhere() {
		return ""
	}
	why := c.whyNoTakeover(v)
	for _, o := range c.group(v).siblings {
		if why != "" || !c.rec(o).Lock.Eligible.Has(c.self) { // the nodes of that member answer for it
			continue
		}
		if theirs := c.whyNoTakeover(o); theirs != "" {
			why = fmt.Sprintf("%s, which is in the same group, cannot fail over (%s)", c.name(o), theirs)
		}
	}
	return why
}

func (c *Core) whyNoTakeover(v *service) string {
	s, spec, self := c.rec(v), c.spec(v), c.st.Member(c.self)
	if spec == nil || self == nil || spec.SiteFailover != "automatic" {
		return ""
	}
	_, _, _, quorum := c.Quorum()
	replica, reported := v.sites.replica, v.sites.replicaAt != 0
	switch {
	case !quorum:
		return "the site has no quorum"
	case s.Stopped:
		return "the service is stopped there"
	case s.Lock.Held:
		return "the service is held there"
	case s.PausedUntil > c.wall:
		return "the service is paused there"
	case s.SiteMove.SeizedAt != 0 && c.wall-s.SiteMove.SeizedAt < ticket.SeizeOnceIn.Milliseconds():
		return "it has already taken over automatically within the last 24 hours"
	case s.Lock.Holder.Node != 0:
		return c.st.MemberName(s.Lock.Holder.Node) + " has not confirmed that it stopped the service"
	case !s.Lock.Eligible.Has(c.self):
		return self.Name + " is not a node of the service"
	case self.Drained:
		return self.Name + " is drained"
	case !reported:
	case c.now.Sub(v.sites.replicaAt) > replicaReportLasts:
		return "the state of the replica on " + self.Name + " is unknown"
	case replica.WhyNot != "":
		return self.Name + ": " + replica.WhyNot
	case replica.Age < 0:
		return "the replication lag of " + self.Name + " is unknown"
	case replica.Age+ticket.WritesFor > spec.MaxLoss:
		return fmt.Sprintf("the replica on %s is %v behind, so a takeover could lose more than max_loss (%v)", self.Name, replica.Age.Round(100*time.Millisecond), spec.MaxLoss)
	}
	return ""
}
