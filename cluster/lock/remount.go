package lock

import (
	"slices"

	"github.com/hanode/hanode/cluster"
)

// Remount records that an in-sync replica has lost its page cache although its host kept running (D21).
type Remount struct {
	Epoch cluster.Epoch      `pb:"1"`
	Gen   cluster.Generation `pb:"2"`
	Node  Holder             `pb:"3"`
}

// beforeRemount replaces the boot ID of such a replica. No host has this ID, because it is not a version 4 UUID.
var beforeRemount = cluster.BootID([]byte("before a remount"))

// Remount applies c. From then on, the member counts as rebooted for this service.
func (s *Service) Remount(g *Group, c Remount) Result {
	if r := s.based(c.Epoch, c.Gen); r != Accepted {
		return r
	}
	switch {
	case g.Admission(c.Node.Node).Inc != c.Node.Inc:
		return NotAdmitted
	case !s.InSync.Has(c.Node.Node):
		return NotInSync
	case s.Remounted(c.Node.Node):
		return Rebooted
	}
	s.setBoot(c.Node.Node, beforeRemount)
	return Accepted
}

// Remounted reports whether a Remount of the member was applied since it was last in sync.
func (s *Service) Remounted(n cluster.MemberNo) bool {
	return slices.Contains(s.Boots, MemberBoot{n, beforeRemount})
}
