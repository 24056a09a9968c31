package model

// sector is a part of a file that is written atomically. Its values are 0 to 7.
//
// Writeback is not an event. The disk may have any value since the last sync, and a power failure picks one for each sector independently. That covers every
// writeback order with far fewer states.
type sector struct {
	cached uint8 // the value in the page cache
	older  uint8 // the set of other values that the disk may have
}

func (s *sector) write(v uint8) { s.cached, s.older = v, (s.older|1<<s.cached)&^(1<<v) }

func (s *sector) sync() { s.older = 0 }

// merge replaces the values up to limit with 0.
func (s *sector) merge(limit uint8) {
	values, low := s.older|1<<s.cached, uint8(1)<<(limit+1)-1
	if values&low != 0 {
		values = values&^low | 1
	}
	if s.cached <= limit {
		s.cached = 0
	}
	s.older = values &^ (1 << s.cached)
}

// afterPowerFailure calls f once for each combination of values that the sectors can have on disk.
func afterPowerFailure(sectors []*sector, f func()) {
	if len(sectors) == 0 {
		f()
		return
	}
	before := *sectors[0]
	for v := range uint8(8) {
		if v == before.cached || before.older&(1<<v) != 0 {
			*sectors[0] = sector{cached: v}
			afterPowerFailure(sectors[1:], f)
		}
	}
	*sectors[0] = before
}
