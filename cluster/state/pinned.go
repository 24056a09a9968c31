package state

import (
	"fmt"
	"slices"
)

// IsPinned reports whether the holder of a service can run it without a quorum. The other site takes a ticket only after this site has
// stopped the service, was declared off, or has lost its lease from the arbiter.
func (s *Service) IsPinned() bool { return s.Lock.Sticky && !s.Lock.Ticket.Elsewhere() }

// WhyPinned returns why the removal of a member needs a confirmation that it is off, or "". Vacate takes a removal as proof of that.
func (s *State) WhyPinned(name string) string {
	var pinned []string
	m := s.MemberByName(name)
	for _, v := range slices.Concat(s.Services, s.Gone) {
		if m != nil && v.IsPinned() && v.Lock.Holder.Node == m.No {
			pinned = append(pinned, v.Name)
		}
	}
	if len(pinned) == 0 {
		return ""
	}
	return fmt.Sprintf("%s may still be running %s, for which it needs no quorum", name, joinNames(pinned))
}

// ReplacedBy returns the member that is removed when a token is used, or "".
func (s *State) ReplacedBy(tokenHash []byte) string {
	if t := s.token(tokenHash); t != nil {
		return t.Replace
	}
	return ""
}
