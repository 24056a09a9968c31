package archive

import (
	"slices"

	"github.com/hanode/hanode/replication"
)

// lead is a part of the stream that the archive has recorded and the replica does not have, for example because a power failure
// took the end of its journal. The replica may get the same records again, or others. The lead is saved until that is known.
type lead struct {
	History replication.History
	Last    uint64
	Points  uint64 // serial number of the first restore point that was made after it
}

// keepLead remembers the archive's position before it is moved back. mu is held.
func (a *Archive) keepLead() {
	a.st.Leads = append(a.st.Leads, lead{a.st.History, a.st.Pos.Seq, a.firstPoint + uint64(len(a.points))})
}

// markDiverged compares the leads with a stream that ends at last, and marks the restore points beyond a fork. mu is held.
func (a *Archive) markDiverged(h replication.History, last uint64) {
	if len(h) == 0 {
		return
	}
	last = max(last, h[len(h)-1].First)
	a.st.Leads = slices.DeleteFunc(a.st.Leads, func(l lead) (decided bool) {
		fork, related := replication.Fork(l.History, l.Last, h, last)
		if !related || fork == min(l.Last, last) {
			return !related || last >= l.Last
		}
		for i := 0; i < len(a.points) && a.firstPoint+uint64(i) < l.Points; i++ {
			if p := &a.points[i]; p.Pos.Seq > fork && p.Pos == l.History.Last(p.Pos.Seq) && !p.Diverged {
				p.Diverged, a.savedPoints, a.board.stale = true, min(a.savedPoints, i), true
			}
		}
		return true
	})
}
