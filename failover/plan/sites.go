package plan

import (
	"fmt"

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
		out.Sentence += fmt.Sprintf(". %s may still be serving alone. Start that node or, if it is permanently lost, run hanode member remove %[1]s", holder.Name)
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
		return fmt.Sprintf("%s is waiting for confirmation that site %s is not serving (if that site is powered off, run hanode site claim %s)", m.Name, r.Other, s.Name)
	case s.Reports[m.No].NoTicket:
		return fmt.Sprintf("%s has no valid lease from the arbiter, so site %s may take over (see hanode site status)", m.Name, r.Other)
	}
	return s.lacksGroupTicket(m)
}
