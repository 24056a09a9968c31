package ticket

import (
	"hash/fnv"
	"slices"
	"strings"

	"github.com/hanode/hanode/cluster"
)

// Group is one site's records of the services of a group. Each service keeps its own ticket, so a
// change of membership cannot make it active at both sites. The rules here only refuse more.
type Group []Record

// Allows says whether the present run of a member may be granted any service of the group (A1).
func (g Group) Allows(n cluster.MemberNo) bool {
	return !slices.ContainsFunc(g, func(r Record) bool { return !r.Allows(n) })
}

// Divided says whether this site holds some of the tickets, and not all.
func (g Group) Divided() bool {
	return slices.ContainsFunc(g, Record.Holds) && slices.ContainsFunc(g, Record.Elsewhere)
}

// Needs says whether a log entry with op for any service of a group must have it for the service with
// this record too (A2). A move leaves out tickets that are at its destination already, so it also
// reunites a divided group. A takeover leaves out none: this site may be wrong about one that it holds.
func (r Record) Needs(op Op) bool {
	switch op {
	case Give:
		return r.Phase == Here
	case Release:
		return r.Holds()
	case Inherit:
		return r.Elsewhere()
	case Seize, Declare:
		return r.Phase != None
	}
	return false
}

// Membership is a digest of the names in a group. It is 0 for a service without a group.
type Membership uint64

// MembershipOf returns the digest of some names, in any order.
func MembershipOf(names []string) Membership {
	if len(names) == 0 {
		return 0
	}
	h := fnv.New64a()
	_, _ = h.Write([]byte(strings.Join(slices.Sorted(slices.Values(names)), "\x00"))) // never fails
	return Membership(h.Sum64() | 1)
}

// SharesDeadline says whether the deadlines of all members of its group limit this service (A5). They do until
// the other site has reported the membership that this run has had since changed, because that site could
// take over the earlier group without this service.
func (a *Agent) SharesDeadline(m Membership, changed cluster.Instant) bool {
	return m != 0 && (a.Site.Members != m || a.Site.At <= changed)
}
