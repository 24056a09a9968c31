package stream

import "github.com/hanode/hanode/replication/loss"

// Describe reports this replica in the terms of package loss. The stream does not know the names of
// its node and site, the divergent sets or the log, so the caller fills those in.
func (s *Stream) Describe() loss.Replica {
	s.mu.Lock()
	defer s.mu.Unlock()
	last, active := s.cfg.Journal.Last(), s.active.Leads()
	if active {
		last = s.log.positionLocked()
	}
	r := s.disk.state.Describe(s.cfg.Journal.First(), last)
	r.Active, r.Following = active, !active && s.copy.source != nil && s.copy.source.begun && !s.copy.source.over
	return r
}

// Receipt reports how far the journal has come. ok is false while the replica is being repaired or is distrusted.
func (s *Stream) Receipt() (_ loss.Receipt, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	st := &s.disk.state
	return s.cfg.Journal.Receipt(st), !st.Inconsistent && st.Distrusted == ""
}
