package lock

import (
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/ticket"
)

// Vacate ends the present epoch of a service that its ticket bars, and grants it to nobody.
type Vacate struct {
	Epoch    cluster.Epoch `pb:"1"`
	Promises []Promise     `pb:"2"`
}

// Vacate applies c. It needs what a Grant needs, so nothing serves at this site afterwards (T2).
// removed says that an operator has taken the holder out of the cluster.
func (s *Service) Vacate(g *Group, c Vacate, removed bool) Result {
	own := slices.ContainsFunc(c.Promises, func(p Promise) bool { return p.Node == s.Holder.Node })
	switch {
	case c.Epoch != s.Epoch:
		return StaleEpoch
	case !s.Ticket.Bars() || s.Holder.Node == 0:
		return Conflict
	case s.Sticky && !own && !removed:
		return IsSticky
	}
	if r := s.Enough(g, c.Promises); r != Accepted {
		return r
	}
	if s.Sticky { // the holder may have acknowledged operations alone
		s.InSync &= cluster.SetOf(s.Holder.Node)
		s.keepBoots()
	}
	s.Epoch, s.Gen, s.Holder, s.Sticky = s.Epoch+1, s.Gen+1, Holder{}, false
	s.dropCopies()
	return Accepted
}

// VacatedBy reports whether a Vacate has ended the tenure that node had in an earlier state of the lock, with no other
// tenure in between (T2). A Grant and a Vacate each raise both the epoch and the generation.
func (s *Service) VacatedBy(node cluster.MemberNo, earlier *Service) bool {
	noGrant := s.Epoch == earlier.Epoch+1 || s.Gen == earlier.Gen+1
	return node != 0 && earlier.Holder.Node == node && s.Holder.Node == 0 && noGrant
}

// ChangeTicket applies c. A term that comes from elsewhere begins with the copy of c.Node (T3).
func (s *Service) ChangeTicket(g *Group, c ticket.Command) Result {
	for _, run := range []ticket.Run{c.By, c.Node} {
		if g.Admission(run.Node).Inc != run.Inc {
			return NotAdmitted
		}
	}
	next := s.Ticket
	if !next.Apply(c, ticket.Run(s.Holder)) {
		return Conflict
	}
	if next.Holds() && (s.Ticket.Elsewhere() || c.Op == ticket.Inherit) {
		if !s.Eligible.Has(c.Node.Node) {
			return NotEligible
		}
		s.Epoch, s.Gen = ticket.InTerm(s.Epoch, next.Term)+1, ticket.InTerm(s.Gen, next.Term)+1
		s.InSync = cluster.SetOf(c.Node.Node)
		s.Boots = []MemberBoot{{c.Node.Node, g.Admission(c.Node.Node).Boot}}
		s.Heir = 0
		if n := c.Standby.Node; c.Op == ticket.Inherit && s.Eligible.Has(n) && g.Admission(n).Inc == c.Standby.Inc { // T17
			s.Heir, s.InSync = c.Node.Node, s.InSync.With(n)
			s.setBoot(n, g.Admission(n).Boot)
		}
	}
	s.Ticket = next
	s.dropCopies()
	return Accepted
}

// keptInSync returns the members that stay in sync at a Grant. Only the first Grant of a term keeps any, because no
// tenure has written to one of the identical replicas yet (T17).
func (s *Service) keptInSync(c Grant) cluster.MemberSet {
	if s.Durable && c.To.Node == s.Holder.Node && !s.Sticky { // the same primary continues its log (N3)
		return s.InSync
	}
	if c.To.Node != s.Heir || len(c.Reports) > 0 {
		return 0
	}
	return s.InSync
}

// dropCopies empties the in-sync set of a service that has left this site.
func (s *Service) dropCopies() {
	if s.Ticket.Elsewhere() && s.Holder.Node == 0 {
		s.InSync, s.Boots, s.Heir = 0, nil, 0
	}
}
