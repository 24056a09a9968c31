package plan

import (
	"fmt"

	"github.com/hanode/hanode/cluster/ticket"
)

// Sibling is another service of the same group.
type Sibling struct {
	Name    string
	Ticket  ticket.Record
	First   bool // it has to be ready before this service starts
	Ready   bool // its active node is reachable, and reports it as ready
	Stopped bool
	Waived  bool // it is stopped, and this service ran until a site move ended its tenure

	NeverReady bool // this service has been seen ready, but that member never has, for example because it is new
}

// ReasonStartOrder is why a service that runs is not protected: it would have to wait for another member of its group.
const ReasonStartOrder = "start-order"

// KindSiteMove is the kind of a Release for a move to the other site. If that move is canceled, the group restarts in order.
const KindSiteMove = "site-switchover"

// awaited names a member of the group that must become ready before the service is granted, or returns "".
// A member that is stopped or has never been ready does not delay a failover or the rollback of a site move, because the service
// was running without it.
func (s *Service) awaited(failover bool) string {
	for _, o := range s.Siblings {
		if o.First && !o.Ready && !(failover && (o.Stopped || o.NeverReady)) && !o.Waived {
			return o.Name
		}
	}
	return ""
}

// waitsForTurn says why the start order holds the service back, or returns "". It never delays a planned move within the site.
func (s *Service) waitsForTurn(planned bool) string {
	name := s.awaited(s.hasRun() && !(s.Released && s.Kind == "stop"))
	if name == "" || planned {
		return ""
	}
	return fmt.Sprintf("%s starts after %s, which is not ready (see hanode explain %[2]s)", s.Name, name)
}

// lacksGroupTicket says why the ticket of another member of the group does not let a node serve (A1), or returns "".
func (s *Service) lacksGroupTicket(m *Member) string {
	for _, o := range s.Siblings {
		switch {
		case o.Ticket.Bars():
			return fmt.Sprintf("%s cannot run the service because %s, which is also in group %s, is at site %s or moving there (see hanode site status)", m.Name, o.Name, s.Spec.Group, o.Ticket.Other)
		case !o.Ticket.Allows(m.No):
			return fmt.Sprintf("%s is waiting for confirmation that site %s is not running %s, which is also in group %s", m.Name, o.Ticket.Other, o.Name, s.Spec.Group)
		}
	}
	return ""
}
