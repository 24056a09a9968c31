package state

import (
	"fmt"
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/ticket"
)

// TicketPart is one service's share of a log entry that changes the tickets of a group.
type TicketPart struct {
	ticket.Command
	Service  string    `pb:"9"`
	Decision *Decision `pb:"10" json:",omitempty"`
}

// GroupOf returns the services of v's group in start order, or nil if it is in no group.
func (s *State) GroupOf(v *Service) (members []*Service) {
	for _, spec := range s.compiled.GroupOf(v.Name) {
		if m := s.ServiceByName(spec.Name); m != nil {
			members = append(members, m)
		}
	}
	return members
}

// TicketsOf returns the ticket records of some services.
func TicketsOf(members []*Service) (g ticket.Group) {
	for _, m := range members {
		g = append(g, m.Lock.Ticket)
	}
	return g
}

// groupAllows applies A1 to a Grant or a ForceGrant. It is true for other commands.
func (s *State) groupAllows(v *Service, c *Command) bool {
	switch {
	case v.Lock.Ticket.Phase == ticket.None:
	case c.Grant != nil:
		return TicketsOf(s.GroupOf(v)).Allows(c.Grant.To.Node)
	case c.Force != nil:
		return TicketsOf(s.GroupOf(v)).Allows(c.Force.To.Node)
	}
	return true
}

// ticketParts lists every change that c makes. A move that one member cancels is canceled for the whole group.
func ticketParts(c *Command, members []*Service) []TicketPart {
	parts := append([]TicketPart{{Command: c.Ticket.Command, Service: c.Ticket.Service, Decision: c.Decision}}, c.Ticket.With...)
	for _, m := range members {
		if r := &m.Lock.Ticket; c.Ticket.Op == ticket.TakeBack && r.Phase == ticket.Leaving && partOf(parts, m) < 0 {
			parts = append(parts, TicketPart{Command: ticket.Command{Op: ticket.TakeBack, Rev: r.Rev}, Service: m.Name})
		}
	}
	return parts
}

func partOf(parts []TicketPart, v *Service) int {
	return slices.IndexFunc(parts, func(p TicketPart) bool { return p.Service == v.Name })
}

// changeGroupTickets applies all parts of c, or none (A2).
func (s *State) changeGroupTickets(index uint64, c *Command, members []*Service) Outcome {
	parts, named := ticketParts(c, members), s.ServiceByName(c.Ticket.Service)
	refuse := func(result lock.Result, format string, args ...any) Outcome {
		return Outcome{Result: result, Service: named.No, TicketRev: named.Lock.Ticket.Rev, Text: fmt.Sprintf(format, args...)}
	}
	tried := 0
	for _, m := range members {
		i := partOf(parts, m)
		switch {
		case i < 0 && m.Lock.Ticket.Needs(c.Ticket.Op):
			return refuse(lock.Conflict, "%s cannot move without %s, which is in the same group", named.Name, m.Name)
		case i < 0:
			continue
		case parts[i].Op != c.Ticket.Op:
			return refuse(lock.Conflict, "the command has different operations for %s and %s", named.Name, m.Name)
		}
		trial := m.Lock.Clone()
		if result := trial.ChangeTicket(&s.Group, parts[i].Command); result != lock.Accepted {
			return refuse(result, "the ticket of %s cannot be changed (%s)", m.Name, result)
		}
		tried++
	}
	if tried != len(parts) {
		return refuse(lock.Conflict, "the command lists services that are not in the group of %s", named.Name)
	}
	for _, p := range parts[1:] { // Apply completes the first part
		one := &Command{At: c.At, Who: c.Who, Reason: c.Reason, Decision: p.Decision, Ticket: &Ticket{Command: p.Command, Service: p.Service}}
		o := s.changeOneTicket(index, one, s.ServiceByName(p.Service))
		if s.followRewind(index, one, &o); p.Decision != nil {
			s.decide(index, one, o)
		}
	}
	return s.changeOneTicket(index, c, named)
}

// whyGroupDivides refuses a spec that joins services whose tickets are at different sites, because A1
// would keep all of them from starting (A4). copied are the services that come from the other site.
func (s *State) whyGroupDivides(next *cluster.Spec, copied []string) string {
	away := func(spec *cluster.ServiceSpec) bool {
		if v := s.ServiceByName(spec.Name); v != nil {
			return v.Lock.Ticket.Elsewhere()
		}
		return spec.Home != "" || slices.Contains(copied, spec.Name)
	}
	for i := range next.Services {
		a := &next.Services[i]
		if why := s.whyNoSharedTicket(next, a); why != "" {
			return why
		}
		if a.Group == "" || !away(a) {
			continue
		}
		for _, b := range next.Members(a.Group) {
			if !away(b) && !slices.Contains(cluster.NamesOf(s.compiled.GroupOf(a.Name)), b.Name) {
				return fmt.Sprintf("group %s would join %s, which is at site %s, and %s, which is at this site; move both to one site first (hanode site switchover), and apply the spec there",
					a.Group, a.Name, a.OtherSite(), b.Name)
			}
		}
	}
	return ""
}

// whyNoSharedTicket refuses to join a service without a second site to a, while the other site could still take a over (A4).
func (s *State) whyNoSharedTicket(next *cluster.Spec, a *cluster.ServiceSpec) string {
	v := s.ServiceByName(a.Name)
	if v == nil || v.Lock.Ticket.Phase == ticket.None {
		return ""
	}
	for _, b := range next.Members(a.Group) {
		if b != a && b.OtherSite() == "" && !slices.Contains(cluster.NamesOf(s.compiled.GroupOf(a.Name)), b.Name) {
			return fmt.Sprintf("group %s would join %s, which has no second site, and %s, which site %s could still take over; remove the remote block of %[3]s first, and join them when hanode site status no longer lists it",
				a.Group, b.Name, a.Name, v.Lock.Ticket.Other)
		}
	}
	return ""
}
