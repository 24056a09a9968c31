package plan

import (
	"fmt"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/ticket"
)

// vacate is the verdict on a service that its ticket bars: its last epoch ends, and none follows.
func (v *View) vacate(s *Service) Verdict {
	r, h := &s.Lock.Ticket, s.Lock.Holder
	out := Verdict{Sentence: "the service is at site " + r.Other}
	if r.Phase == ticket.Leaving || r.Phase == ticket.Released {
		out.Sentence = "the service is moving to site " + r.Other
	}
	holder := v.Member(h.Node)
	switch {
	case h.Node == 0:
	case holder != nil && (s.Released || holder.Inc != h.Inc):
		out.Move = true
		if out.Ask = out.Ask.With(h.Node); !s.Lock.Sticky {
			out.Ask |= v.Group.Voters()
		}
	case holder != nil && s.Lock.Sticky:
		out.Sentence += fmt.Sprintf(". %s may still be serving alone. Start that node or, if it is permanently lost, see hanode site status", holder.Name)
	case v.Silent(h.Node) || v.Idle(s):
		out.Move, out.Ask = true, v.Group.Voters().Without(h.Node)
	}
	return out
}

// lacksTicket says why the ticket does not let a node serve; "": it does.
func (s *Service) lacksTicket(m *Member) string {
	switch r := &s.Lock.Ticket; {
	case r.Bars():
		return fmt.Sprintf("%s cannot run the service because it is at site %s or moving there", m.Name, r.Other)
	case !r.Allows(m.No):
		return fmt.Sprintf("%s is waiting for confirmation that site %s is not serving (see hanode site status)", m.Name, r.Other)
	case s.Reports[m.No].NoTicket && s.lacksGroupTicket(m) == "": // another member's ticket also ends this one's deadline
		return fmt.Sprintf("%s has no valid lease from the arbiter, so site %s may take over (see hanode site status)", m.Name, r.Other)
	}
	return s.lacksGroupTicket(m)
}

// heirPreferredFor is how long the standby of a site move leaves the first Grant to a reachable heir.
const heirPreferredFor = 3 * time.Second

// awaitedHeir returns the node for which the first Grant after a site move waits, or 0.
func (v *View) awaitedHeir(s *Service, to *Member) cluster.MemberNo {
	switch l := s.Lock; {
	case l.Holder.Node != 0 || l.Ticket.Term == 0 || !l.Data:
	case l.Heir == 0 && to.Own > min(s.Since, 2*v.Timing.Renew):
		return to.No // if it has just failed, a Grant would destroy the proof that the service can return without loss
	case l.Heir != 0 && to.No != l.Heir && !v.Silent(l.Heir) && s.Since < heirPreferredFor:
		return l.Heir // the other site has confirmed the standby first
	}
	return 0
}
