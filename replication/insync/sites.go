package insync

import "github.com/hanode/hanode/cluster"

// MayUndo says whether a copy that needs a resync can do without a walk: it takes back its own
// operations after the fork, and gets the source's. So both journals must reach back to the fork,
// and the copy's files must hold nothing that its journal does not say. reach and ownReach are the
// first records of the source's journal and of the copy's; ownReach 0: the copy does not offer it.
func MayUndo(fork, reach, ownReach uint64, dirty bool) bool {
	return fork > 0 && !dirty && ownReach > 0 && max(reach, ownReach) <= fork+1
}

// MayRelay says whether a whole copy that follows the active, and ends at relay, may stand in for
// the active towards a copy that ends at asker. Every later record of the active has a higher
// position than relay. So the asker has none of them, and it forks from the relay exactly where it
// forks from the active.
func MayRelay(relay, asker cluster.Position) bool { return asker.Compare(relay) <= 0 }

// Unrelated says that a copy at another site must not follow a source, because its data began
// elsewhere. Histories cannot tell: a site that is built anew counts its epochs from 1 again. Such
// a copy may be the only one that is left of the real data, so only a person gives it up.
func Unrelated(sourceOrigin, origin string, last uint64) bool {
	return last > 0 && origin != sourceOrigin
}
