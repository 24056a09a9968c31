package sites

import (
	"time"

	"github.com/hanode/hanode/internal/operate/desk"
)

// neighbourStalls is for how long a copy may gain nothing before a move goes on without it.
const neighbourStalls = 5 * time.Second

// neighbourWait holds a planned move while a further copy at the other site catches up. The move would
// break that copy's undo off. Its trees would then be compared as a whole, and the service would be
// unprotected for as long. It has no clock.
type neighbourWait struct {
	sequence map[string]uint64 // of each such copy, at the last look
	gained   time.Time         // when one of them last came on
}

// awaited takes a look, and names a node to wait for; "": there is none, or none that gains.
func (w *neighbourWait) awaited(all survey, sv *desk.Shared, heir string, now time.Time) (node string) {
	if sv.Active == "" { // nobody feeds any copy
		return ""
	}
	before := w.sequence
	w.sequence = map[string]uint64{}
	for _, k := range all.spares(sv) {
		fed := all.copyOf(sv.Active, sv.Name, k.Node)
		switch {
		case k.Node == heir:
			if k.State == "behind" { // the others get their data from it, so their turn has not come
				w.gained = now
			}
		case all[k.Node] == nil:
		case k.State == "resync" || fed == nil || fed.State == "resync" || fed.State == "away":
			node, w.sequence[k.Node] = k.Node, k.Position.Sequence
			if last, seen := before[k.Node]; !seen || last != k.Position.Sequence {
				w.gained = now
			}
		}
	}
	if now.Sub(w.gained) >= neighbourStalls {
		return ""
	}
	return node
}
