package plan

// hasPrimary reports whether a node has the primary of the database that a service's readers block names.
func (v *View) hasPrimary(s *Service, m *Member) bool {
	if s.Spec.Readers == nil || m == nil {
		return false
	}
	db := v.neighbour(s.Spec.Readers.Database)
	return db != nil && db.Active == m.No
}

// expectsReaders reports whether a node is not ready for readers although its replica is in sync, as in the first seconds after it has joined.
func (v *View) expectsReaders(s *Service, m *Member) bool {
	if s.Spec.Readers == nil || !s.unhealthy(m.No) {
		return false
	}
	db := v.neighbour(s.Spec.Readers.Database)
	return db != nil && db.Facts != nil && db.Facts.Lock.InSync.Has(m.No)
}

// moveReaders takes a service with a readers block away from an outdated replica, and from the primary. A node is ready only while its
// replica is current. Nothing has failed, so the move needs no approval and does not count toward the failover limit.
func (v *View) moveReaders(s *Service, self *Member, outdated string) (to *Member, kind, why string) {
	if outdated == "" && !v.hasPrimary(s, self) {
		return nil, "", ""
	}
	db := v.neighbour(s.Spec.Readers.Database)
	if to = v.bestOther(s.unstuck(), false); to == nil || db == nil || db.Facts == nil || s.pastFailure(to.No) != "" {
		return nil, "", ""
	}
	// A report can be from before the last move of either service.
	if r := s.Reports[to.No]; !r.Ready || r.Serving || !db.Facts.Lock.InSync.Has(to.No) {
		return nil, "", ""
	}
	return to, "failback", orElse(outdated, to.Name+" has a current standby of "+s.Spec.Readers.Database)
}
