package stream

import (
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
)

// Progress is what a reader of the journal and the trees needs to know about this replica.
type Progress struct {
	History       replication.History
	Applied, Last uint64 // the trees contain every record up to Applied, and none after Last
	Consistent    bool   // the trees are a state of the stream: no resync, redo or failure is under way
	Unverified    bool   // all content has to be compared with the active node
	UncleanAt     uint64 // see journal.State
	Leads         bool
	Follows       bool          // it is connected to the active node
	Quiet         time.Duration // for how long that connection has delivered nothing
	Reach         *Reach
}

// Progress returns the state of this replica at one instant.
func (s *Stream) Progress() Progress {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.copy
	p := Progress{History: s.disk.state.History, UncleanAt: s.disk.state.UncleanAt, Leads: s.active.Leads(), Consistent: s.failed == nil && !s.disk.state.Inconsistent}
	if p.Leads || c.promoted && s.log.applied.low > 0 {
		p.Applied, p.Last = min(s.log.applied.low, s.log.written), s.log.last
		return p
	}
	p.Applied, p.Last, p.Unverified = c.trees.applied, s.cfg.Journal.Last().Seq, c.dirty
	p.Consistent = p.Consistent && c.trees.settled && !c.dirty
	p.Follows, p.Reach = c.source != nil && c.source.begun, c.reachLocked()
	if p.Follows {
		p.Quiet = s.cfg.Now().Sub(cluster.Instant(c.source.heard.Load()))
	}
	return p
}
