package loss

import (
	"slices"

	"github.com/hanode/hanode/replication"
)

// Shared returns the sequence up to which other has the operations of r. Both must be reachable.
// known is false if they cannot be compared because a history is missing or no longer reaches back.
func Shared(r, other *Replica) (seq uint64, known bool) {
	last := r.Position.Seq
	switch {
	case !r.HasData || !other.HasData, missedAlteration(r, other), missedAlteration(other, r):
		return 0, true
	case r.NoHistory || other.NoHistory:
		return last, containsPosition(other, r)
	case !sameOrigin(r, other):
		return 0, true
	case PredatesHistory(r, other):
		return 0, false
	}
	otherLast := other.Position.Seq
	if other.Active && sameTurn(r, other) {
		// The active wrote every operation of its current turn, even if it reported earlier than r.
		otherLast = max(otherLast, last)
	}
	seq, _ = replication.Fork(r.History.Cut(last), last, other.History.Cut(otherLast), otherLast)
	return seq, true
}

// missedAlteration reports whether other descends from the promotion of a distrusted replica, and r does not. Their common records then
// prove nothing about their files.
func missedAlteration(r, other *Replica) bool {
	oldest := r.Position.Epoch
	if len(r.History) > 0 {
		oldest = r.History[0].Epoch
	}
	return slices.ContainsFunc(other.History, func(t replication.Turn) bool {
		return t.Altered && t.Epoch > oldest && !slices.ContainsFunc(r.History, func(own replication.Turn) bool { return own.Epoch == t.Epoch })
	})
}

// Missing counts the operations of r that other does not have. known is as for Shared.
func Missing(r, other *Replica) (operations uint64, known bool) {
	seq, known := Shared(r, other)
	if !known {
		return 0, false
	}
	return operationsAfter(r, seq), true
}

// sameOrigin reports whether two histories can be compared at all: a rebuilt site counts its epochs
// from 1 again. Data from before origins existed has none, and has never left its site.
func sameOrigin(a, b *Replica) bool {
	return a.Origin == b.Origin || (a.Origin == "" || b.Origin == "") && a.Site == b.Site
}

func sameTurn(a, b *Replica) bool {
	return a.Position.Epoch == b.Position.Epoch && a.Position.Gen == b.Position.Gen
}

// containsPosition reports whether other provably has the last operation of r, and thus all of them,
// when an origin is unknown. Across sites only a running stream proves a common origin.
func containsPosition(other, r *Replica) bool {
	streaming := (r.Following || r.Active) && (other.Following || other.Active)
	switch {
	case r.Site != other.Site && !streaming:
		return false
	case r.Following && r.Consistent && other.Active && r.Position.Epoch == other.Position.Epoch:
		return true
	case other.Active && inLaterGeneration(other, r):
		return true
	case other.NoHistory:
		return sameTurn(r, other) && (other.Active || r.Position.Seq <= other.Position.Seq)
	}
	return (r.Position.Seq <= other.Position.Seq || other.Active && sameTurn(r, other)) && other.History.Last(r.Position.Seq) == r.Position
}

// inLaterGeneration reports whether other has continued the epoch in which r ends. An epoch has one
// writer, so each of its generations contains all operations of the earlier ones.
func inLaterGeneration(other, r *Replica) bool {
	a, b := r.Position, other.Position
	return r.Site == other.Site && sameOrigin(r, other) && a.Epoch == b.Epoch && a.Gen < b.Gen && a.Seq < b.Seq
}

// operationsAfter counts the operations of r after a sequence. The first record of each turn is a
// mark that changes no file, and is not counted.
func operationsAfter(r *Replica, seq uint64) uint64 {
	last := r.Position.Seq
	if seq >= last {
		return 0
	}
	n, counted := last-seq, seq
	for _, turn := range r.History {
		if turn.First > counted && turn.First <= last {
			n, counted = n-1, turn.First
		}
	}
	return n
}

// unshared names the volumes whose adopted files are missing from a replica that has the operations of r up to a sequence.
func unshared(r *Replica, seq uint64) (volumes []string) {
	for _, a := range r.Adopted {
		if (r.Usable() || r.Damaged != nil) && r.History.Last(seq).Epoch <= a.After {
			add(&volumes, a.Volume)
		}
	}
	return volumes
}

// hasSet reports whether r has a divergent set that contains the operations of set.
func hasSet(r *Replica, set DivergentSet) bool {
	for _, own := range r.Divergent {
		if own.Last.Epoch == set.Last.Epoch && own.Last.Gen == set.Last.Gen && own.Last.Seq >= set.Last.Seq &&
			own.Operations >= set.Operations+(own.Last.Seq-set.Last.Seq) {
			return true
		}
	}
	return false
}

// Newest returns the usable replica with the latest position, or nil. Of equal ones it prefers the
// active, then one that is in sync. Positions of different origins are not comparable, and a later
// position need not contain an earlier one: use Missing to learn what another replica has in addition.
func (inv *Inventory) Newest() *Replica {
	var newest *Replica
	for i := range inv.Replicas {
		r := &inv.Replicas[i]
		if !r.Usable() {
			continue
		}
		if newest == nil || supersedes(r, newest) {
			newest = r
		} else if supersedes(newest, r) {
			continue
		} else if c := r.Position.Compare(newest.Position); c > 0 || c == 0 && !newest.Active && (r.Active || r.InSync && !newest.InSync) {
			newest = r
		}
	}
	return newest
}

// supersedes reports whether r is intact, and has every operation of a distrusted replica.
func supersedes(r, distrusted *Replica) bool {
	missing, known := Missing(distrusted, r)
	return r.Distrusted == "" && distrusted.Distrusted != "" && known && missing == 0 && r.accountsFor(distrusted)
}

// PredatesHistory reports whether r ends before the oldest turn that other still remembers. Histories
// are trimmed, so r may then be merely old: it can be neither proven nor ruled out that other contains it.
func PredatesHistory(r, other *Replica) bool {
	return !r.NoHistory && !other.NoHistory && sameOrigin(r, other) && len(other.History) > 0 &&
		other.History[0].First > 1 && r.Position.Seq < other.History[0].First && r.Position.Epoch <= other.History[0].Epoch
}
