package ticket

import (
	"fmt"
	"hash/crc32"
)

// Concession is a site's statement that it does not serve before a term of the other site has ended.
// An operator may carry it across a broken link (T16). The zero value concedes nothing.
type Concession struct {
	Term     uint64
	Released bool // the site has released the previous term, and has not heard of this one
}

// Conceded returns what this site concedes. active is as in Apply: a site that has heard of a later
// term concedes nothing while one of its nodes may still be serving.
func (r Record) Conceded(active Run) Concession {
	switch {
	case active != Run{}:
	case r.Phase == Released:
		return Concession{Term: r.Term + 1, Released: true}
	case r.Phase == Away && r.Mode == Manual && r.Heir == "":
		return Concession{Term: r.Term}
	}
	return Concession{}
}

// MayUse says whether this site may declare on the strength of c. neverServed says that it has granted
// the service to no node since the ticket arrived. A release completes one move only. Otherwise the
// same command, repeated after an outage, would override a failover to the other site.
func (r Record) MayUse(c Concession, neverServed bool) bool {
	switch {
	case c.Term == 0:
		return false
	case r.Phase == Away:
		return c.Released && r.Term+1 == c.Term
	}
	return r.Phase == Here && r.Term == c.Term && r.Mode == Manual && (!c.Released || neverServed && !r.Declared)
}

// Code is c as an operator types it, or "" if nothing is conceded. Many services have the same term,
// so a checksum ties the code to one of them. It detects mistakes, and is no secret.
func (c Concession) Code(service string) string {
	if c.Term == 0 {
		return ""
	}
	return fmt.Sprintf("%d-%08x", c.Term, crc32.ChecksumIEEE(fmt.Appendf(nil, "%d %t %s", c.Term, c.Released, service)))
}

// ParseConcession reads a Code. ok is false if the code is mistyped or belongs to another service.
func ParseConcession(service, code string) (c Concession, ok bool) {
	var term uint64
	_, err := fmt.Sscanf(code, "%d-", &term)
	for _, c := range []Concession{{term, false}, {term, true}} {
		if err == nil && c.Code(service) == code {
			return c, true
		}
	}
	return Concession{}, false
}
