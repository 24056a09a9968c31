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
		Released: s.Discards(last), Distrusted: s.Distrusted, Reached: s.Reached, Adopted: s.adoptions(true)}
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

// NoteSkipped must precede a resync, which replaces the history but skips the removed volumes. It records those for which the gate would
// hold the replica if they were in service.
func (s *State) NoteSkipped(last cluster.Position, source loss.Replica) {
	r := s.Describe(0, last)
	r.Adopted, r.NoHistory = s.adoptions(false), false
	s.noteUnique(loss.Unmatched(r, source))
}

// NoteUnprovenPromotion records the volumes that were removed since the replica's last record, which has the given epoch. The node
// that was active at the removal may not have the writes in them, and its resync will skip them.
func (s *State) NoteUnprovenPromotion(last cluster.Epoch) {
	for _, c := range s.Changes {
		if c.Epoch >= last {
			s.noteUnique(c.Before)
		}
	}
}

func (s *State) noteUnique(volumes []string) {
	s.Unique = slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(slices.Concat(s.Unique, volumes)))), s.HasVolume)
}

// HasVolume reports whether the replica was last opened with a volume.
func (s *State) HasVolume(name string) bool {
	return slices.ContainsFunc(s.Volumes, func(v Volume) bool { return v.Name == name })
}

// adoptions returns those of the current volumes, or those of the removed ones, which nothing overwrites.
func (s *State) adoptions(current bool) (all []loss.Adoption) {
	for _, c := range append(VolumeChanges{{Adopted: s.Adopted}}, s.Changes...) {
		for _, name := range c.Adopted {
			if s.HasVolume(name) == current {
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
