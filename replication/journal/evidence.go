package journal

import (
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/loss"
)

// This file presents what a replica has recorded to the rules of package loss.

// Describe returns the replica whose journal has the records from first to last.
func (s *State) Describe(first uint64, last cluster.Position) loss.Replica {
	r := loss.Replica{Reachable: true, Consistent: !s.Inconsistent, Origin: s.Origin, Position: last, JournalFrom: first,
		Released: s.Discards(last), Distrusted: s.Distrusted, Reached: s.Reached, Adopted: s.adoptions()}
	history := s.History
	if p := s.Preserved; p != nil {
		r.Preserved, r.Origin, r.Position, r.JournalFrom, history = true, p.Origin, p.Pos, p.Pos.Seq+1, p.History
	}
	r.HasData = r.Position.Seq > 0 || len(r.Adopted) > 0
	r.History = slices.Clone(history.Cut(r.Position.Seq))
	r.NoHistory = r.Position.Seq > 0 && r.History.Last(r.Position.Seq) != r.Position // a new turn is still being stored
	if r.Damaged = s.Damaged; r.Damaged != nil && r.Damaged.Compare(last) < 0 {
		r.Damaged = &last
	}
	return r
}

// MarkDamaged makes a replica inconsistent although no repair has passed the data gate. Its files may contain operations up to a position,
// or up to the end of its journal if that is later.
func (s *State) MarkDamaged(why string, upTo cluster.Position) {
	s.Inconsistent, s.Why, s.Damaged, s.Preserved = true, why, &upTo, nil
}

// Discards reports whether an operator has given up the data of the replica, whose journal ends at last.
func (s *State) Discards(last cluster.Position) bool {
	if s.Preserved != nil {
		last = s.Preserved.Pos
	}
	return s.Discard != nil && *s.Discard == last
}

// adoptions leaves out the volumes that have been removed from the service, because nothing overwrites those.
func (s *State) adoptions() (all []loss.Adoption) {
	for _, c := range append(VolumeChanges{{Adopted: s.Adopted}}, s.Changes...) {
		for _, name := range c.Adopted {
			if slices.ContainsFunc(s.Volumes, func(v Volume) bool { return v.Name == name }) {
				all = append(all, loss.Adoption{Volume: name, After: c.Epoch})
			}
		}
	}
	return all
}

// Receipt reports how far the journal of a replica with this state has come.
func (j *Journal) Receipt(s *State) loss.Receipt {
	j.mu.Lock()
	defer j.mu.Unlock()
	return loss.Receipt{Replica: s.ID, Lineage: j.lineage, Accepted: j.last, Synced: s.History.Last(j.durable)}
}
