package stream

import (
	"slices"

	"github.com/hanode/hanode/replication/loss"
)

// Describe reports this replica in the terms of package loss. The stream does not know the names of
// its node and site, the divergent sets or the log, so the caller fills those in.
func (s *Stream) Describe() loss.Replica {
	s.mu.Lock()
	defer s.mu.Unlock()
	state := &s.disk.state
	r := loss.Replica{Reachable: true, Consistent: !state.Inconsistent, Origin: state.Origin, Position: s.cfg.Journal.Last(),
		JournalFrom: s.cfg.Journal.First(), Active: s.active.Leads(), Released: s.copy.discardsLocked()}
	if r.Active {
		r.Position = s.log.positionLocked()
	} else {
		r.Following = s.copy.source != nil && s.copy.source.begun && !s.copy.source.over
	}
	history := state.History
	if p := state.Preserved; p != nil {
		r.Preserved, r.Origin, r.Position, r.JournalFrom, history = true, p.Origin, p.Pos, p.Pos.Seq+1, p.History
	}
	r.HasData = r.Position.Seq > 0
	r.History = slices.Clone(history.Cut(r.Position.Seq))
	r.NoHistory = r.HasData && r.History.Last(r.Position.Seq) != r.Position // a new turn is still being stored
	return r
}
