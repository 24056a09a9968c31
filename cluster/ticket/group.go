package ticket

import (
	"crypto/sha256"
	"encoding/binary"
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
	sum := sha256.Sum256([]byte(strings.Join(slices.Sorted(slices.Values(names)), "\x00")))
	return Membership(binary.BigEndian.Uint64(sum[:]) | 1)
}

// Agreement is what one run knows about the other site's view of a service's group (A5). That site could take over an earlier
// group without the service, so the deadline of each member limits the service until the site has reported them together.
type Agreement struct {
	members Membership
	names   []string
	changed cluster.Instant
	agreed  []string
}

// Follow takes the names in the group from this site's log.
func (a *Agreement) Follow(now cluster.Instant, names []string) {
	if m := MembershipOf(names); m != a.members {
		a.members, a.names, a.changed = m, names, now
		a.agreed = slices.DeleteFunc(slices.Clone(a.agreed), func(name string) bool { return !slices.Contains(names, name) })
	}
}

// Hear takes the other site's answer to a question that was sent at sent. A node with an old log cannot undo an agreement.
func (a *Agreement) Hear(sent cluster.Instant, ans Answer) {
	if ans.Members == a.members && sent > a.changed {
		a.agreed = a.names
	}
}

// Members is the digest that this site reports.
func (a *Agreement) Members() Membership { return a.members }

// SharesDeadline says whether the deadline of another member limits the service.
func (a *Agreement) SharesDeadline(member string) bool { return !slices.Contains(a.agreed, member) }
