package state

import (
	"fmt"
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/ticket"
)

// Ticket is ticket.Command for one service. Sites know a service by its name.
type Ticket struct {
	ticket.Command
	Service string `pb:"9"`
	// With has the same operation for other members of the service's group. The log accepts all of them or none (A2).
	With []TicketPart `pb:"10" json:",omitempty"`
}

// Vacate is lock.Vacate for one service.
type Vacate struct {
	lock.Vacate
	Service cluster.ServiceNo `pb:"9"`
}

// SiteMove is what the log keeps of a service's moves between sites.
type SiteMove struct {
	By       string `pb:"1"` // who began the last planned move
	Reason   string `pb:"2"` // why; after a TakeBack, why it was given up
	SeizedAt int64  `pb:"3"` // wall clock (ms) of the last automatic takeover since then
	Decision uint64 `pb:"4"` // with which this site's last term began
}

// Linked says whether a node of the named site is a guest here.
func (s *State) Linked(site string) bool {
	return slices.ContainsFunc(s.Guests, func(g Guest) bool { return g.Site == site })
}

func (s *State) vacate(c *Vacate) Outcome {
	v := s.Service(c.Service)
	if v == nil {
		return Outcome{Result: lock.Unknown}
	}
	holder := s.Member(v.Lock.Holder.Node)
	result := v.Lock.Vacate(&s.Group, c.Vacate, holder != nil && holder.Removed)
	return Outcome{Result: result, Service: v.No, Epoch: v.Lock.Epoch}
}

// Confirmed says whether this site holds a service's ticket, and one of its nodes may serve it (T5).
func (s *State) Confirmed(v *Service) bool {
	t := &v.Lock.Ticket
	return t.Holds() && slices.ContainsFunc(s.Members, func(m Member) bool { return m.Role == cluster.RoleNode && !m.Removed && t.Sure.Has(m.No) })
}

// DeletedTicket is the last record of a service that was deleted; the zero one if there is none.
func (s *State) DeletedTicket(service string) ticket.Record {
	for i := range s.Gone {
		if s.Gone[i].Name == service {
			return s.Gone[i].Lock.Ticket
		}
	}
	return ticket.Record{}
}

// RewindBlockingSiteMove names the service whose unfinished rewind prevents a site switchover of v (R9), or returns "".
// That is v itself, or a member of its group that would move with it.
func (s *State) RewindBlockingSiteMove(v *Service) string {
	if v.Rewind.Running() {
		return v.Name
	}
	for _, m := range s.GroupOf(v) {
		if m.Rewind.Running() && m.Lock.Ticket.Needs(ticket.Give) {
			return m.Name
		}
	}
	return ""
}

func (s *State) changeTicket(index uint64, c *Command) Outcome {
	v := s.ServiceByName(c.Ticket.Service)
	switch {
	case v == nil && s.DeletedTicket(c.Ticket.Service).Deposes(c.Ticket.Word):
		return Outcome{Result: lock.Conflict, Text: c.Ticket.Service + " was deleted in a later term"}
	case v == nil:
		return Outcome{Result: lock.Unknown, Text: "there is no service named " + c.Ticket.Service}
	case v.Lock.Ticket.NeverShared():
		return Outcome{Result: lock.Unknown, Text: c.Ticket.Service + " has no second site"}
	case c.Ticket.Op == ticket.Give && s.RewindBlockingSiteMove(v) != "":
		return Outcome{Result: lock.Conflict, Text: s.RewindBlockingSiteMove(v) + " is being rewound; wait until the rewind has finished"}
	}
	if members := s.GroupOf(v); members != nil || len(c.Ticket.With) > 0 {
		return s.changeGroupTickets(index, c, members)
	}
	return s.changeOneTicket(index, c, v)
}

func (s *State) changeOneTicket(index uint64, c *Command, v *Service) Outcome {
	before, change := v.Lock.Ticket, c.Ticket.Command
	waitsForStandby := func(v cluster.VolumeSpec) bool { return v.Mode != "async" }
	if s.FeatureLevel < cluster.LevelEvidence || !slices.ContainsFunc(s.compiled.Service(v.Name).Volumes, waitsForStandby) {
		change.Standby = ticket.Run{}
	}
	if result := v.Lock.ChangeTicket(&s.Group, change); result != lock.Accepted {
		return Outcome{Result: result, Service: v.No, TicketRev: before.Rev}
	}
	switch c.Ticket.Op {
	case ticket.Give:
		v.SiteMove = SiteMove{By: c.Who, Reason: c.Reason}
	case ticket.TakeBack:
		v.SiteMove.Reason = c.Reason
	case ticket.Seize:
		v.SiteMove.SeizedAt = c.At
	case ticket.Retire: // the spec may name a new site in place of the old one
		s.beginTicket(v, s.compiled.Service(v.Name), false, false)
	}
	if now := v.Lock.Ticket; now.Holds() && now.Term != before.Term && c.Decision != nil {
		v.SiteMove.Decision = s.LastDecision + 1
	}
	if kind, severity, text := ticketEvent(before, v.Lock.Ticket, c); kind != "" {
		s.event(index, c, kind, v.Name, severity, v.Name+" "+text)
	}
	return Outcome{Service: v.No, Epoch: v.Lock.Epoch, TicketRev: v.Lock.Ticket.Rev}
}

// ticketEvent words a change of a ticket. The text follows the name of the service.
func ticketEvent(was, is ticket.Record, c *Command) (kind, severity, text string) {
	switch op := c.Ticket.Op; {
	case op == ticket.Give:
		return "site-leaving", "info", fmt.Sprintf("is moving to site %s at the request of %s", is.Other, c.Who)
	case op == ticket.TakeBack:
		return "site-stays", "warn", fmt.Sprintf("stays at this site because its move to %s was aborted", is.Other)
	case op == ticket.Release:
		return "site-released", "info", "was handed over to site " + is.Other
	case op == ticket.Inherit:
		return "site-taken", "info", "was taken over from site " + is.Other
	case op == ticket.Seize:
		return "site-taken", "warn", fmt.Sprintf("failed over from site %s, which the arbiter could no longer reach", is.Other)
	case op == ticket.Declare:
		return "site-taken", "warn", fmt.Sprintf("is now owned by this site, because %s declared that site %s is powered off", c.Who, is.Other)
	case op == ticket.Outbid:
		return "site-kept", "warn", fmt.Sprintf("stays at this site, although site %s had also been granted ownership before it went offline", is.Other)
	case was.Holds() && is.Phase == ticket.Away:
		return "site-lost", "warn", "was taken over by site " + is.Other
	case is.Phase != was.Phase || is.Word().Automatic == was.Word().Automatic:
		return "", "", ""
	case is.Mode == ticket.Automatic:
		return "site-automatic", "info", "now fails over between the sites automatically"
	}
	return "site-manual", "warn", "can currently be moved between the sites only manually"
}

// beginTicket gives a ticket to a service whose spec names another site. No change of the spec ends
// a ticket that is held here: that is left to ticket.Retire.
func (s *State) beginTicket(v *Service, spec *cluster.ServiceSpec, created, copied bool) {
	r := &v.Lock.Ticket
	if s.FeatureLevel < KnowsGuests || len(spec.Remotes) == 0 {
		if created {
			r.BeginAlone()
		}
		return
	}
	switch other := spec.Remotes[0].Site; {
	case created && (copied || spec.Home != ""):
		r.BeginAway(other)
	case r.Phase == ticket.None:
		r.Begin(other, s.allMembers())
	case created:
		r.BeginAgain()
	}
}

func (s *State) allMembers() (set cluster.MemberSet) {
	for i := range s.Members {
		set = set.With(s.Members[i].No)
	}
	return set
}
