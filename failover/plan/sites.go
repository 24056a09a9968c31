package plan

import (
	"fmt"

	"github.com/hanode/hanode/cluster/ticket"
)

// vacate is the verdict on a service that its ticket bars: its last epoch ends, and none follows.
func (v *View) vacate(s *Service) Verdict {
	r, h := &s.Lock.Ticket, s.Lock.Holder
	out := Verdict{Sentence: "away at " + r.Other}
	if r.Phase == ticket.Leaving || r.Phase == ticket.Released {
		out.Sentence = "on its way to " + r.Other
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
		out.Sentence += fmt.Sprintf("; %s may be going on alone: start it, or if it is off for good: hanode member remove %[1]s", holder.Name)
	case v.Silent(h.Node) || v.Idle(s):
		out.Move, out.Ask = true, v.Group.Voters().Without(h.Node)
	}
	return out
}

// lacksTicket says why the ticket does not let a node serve; "": it does.
func (s *Service) lacksTicket(m *Member) string {
	switch r := &s.Lock.Ticket; {
	case r.Bars():
		return fmt.Sprintf("%s may not: the service is at %s, or on its way there", m.Name, r.Other)
	case !r.Allows(m.No):
		return fmt.Sprintf("%s waits to hear that %s does not serve (if that site is off: hanode site claim %s)", m.Name, r.Other, s.Name)
	case s.Reports[m.No].NoTicket:
		return fmt.Sprintf("%s has no time from the arbiter, and %s may take over (hanode site status)", m.Name, r.Other)
	}
	return ""
}
