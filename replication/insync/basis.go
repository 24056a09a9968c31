package insync

import "github.com/hanode/hanode/cluster"

// Basis is the state of a replica from which a source makes its plan (D24).
type Basis struct {
	Sessions uint64 // how many have begun since the volume server started
	Last     cluster.Position
	Dirty    bool // its files may contain more than its journal
}

// Allows reports whether a plan that was made from b may be carried out on a replica whose state is now. A plan that only appends
// records stays valid through a session that has changed nothing.
func (b Basis) Allows(p Plan, now Basis) bool {
	return b.Last == now.Last && b.Dirty == now.Dirty && (p == PlanTail || b.Sessions == now.Sessions)
}
