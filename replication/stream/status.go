package stream

import (
	"time"

	"github.com/hanode/hanode/cluster"
)

// Replica is what the active knows of another copy.
type Replica struct {
	Member    cluster.MemberNo `json:"member"`
	Phase     string           `json:"phase"`
	Needed    bool             `json:"needed"` // nothing is acknowledged without it
	Remote    bool             `json:"remote"` // at another site
	Connected bool             `json:"connected"`
	Accepted  uint64           `json:"accepted"`
	Durable   uint64           `json:"durable"`
	Applied   uint64           `json:"applied"`
	Lag       uint64           `json:"lag"`       // operations that it has not accepted
	LagBytes  uint64           `json:"lag_bytes"` // of what was sent to it
	Stalled   time.Duration    `json:"stalled"`   // how long something has waited for it without any progress
	Why       string           `json:"why,omitempty"`
}

// Status is how the stream is.
type Status struct {
	Leads        bool             `json:"leads"`
	Position     cluster.Position `json:"position"` // of the last operation here
	Written      uint64           `json:"written"`
	Durable      uint64           `json:"durable"`
	Applied      uint64           `json:"applied"`
	Alone        bool             `json:"alone"`
	Inconsistent bool             `json:"inconsistent"`
	Source       cluster.MemberNo `json:"source,omitempty"` // the standby: whom it follows
	Behind       time.Duration    `json:"behind"`           // ... how long its applier needs for what is journalled and not applied: a promotion waits for it
	HeldBack     time.Duration    `json:"held_back"`        // ... for how long it has accepted nothing because of that, since its start
	Waiting      int              `json:"waiting"`          // operations and syncs that wait now
	Bytes        uint64           `json:"bytes"`            // of records, since the start
	Sent         uint64           `json:"sent"`             // bytes to other copies since the start, before they were compressed
	Wire         uint64           `json:"wire"`             // ... and as they were handed to TLS
	Replicas     []Replica        `json:"replicas,omitempty"`
	Failed       string           `json:"failed,omitempty"`
	Apart        string           `json:"apart,omitempty"` // why this copy does not follow the other site
	Reach        *Reach           `json:"reach,omitempty"` // of a copy at another site: how old it is

	Distrusted    string            `json:"distrusted,omitempty"` // journal.State.Distrusted
	Damage        string            `json:"damage,omitempty"`     // why it is inconsistent although no resync has begun
	Promotable    bool              `json:"promotable"`
	Preserved     *cluster.Position `json:"preserved,omitempty"`      // during a repair: where a promotion would begin
	NoSpace       bool              `json:"no_space,omitempty"`       // the repair waits for space, in order to stay promotable
	Unverified    bool              `json:"unverified,omitempty"`     // all content has to be compared before it follows
	RollbackSteps uint64            `json:"rollback_steps,omitempty"` // grows while a promotion rolls back
}

// Over says whether this run of the copy is over, because its disk has failed or its tenure has ended: only a new one begins anew.
func (s *Stream) Over() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.failed != nil
}

// Status is for the daemon, and for whoever looks.
func (s *Stream) Status() Status {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.cfg.Now()
	st := Status{Leads: s.active.Leads(), Position: s.cfg.Journal.Last(), Written: s.cfg.Journal.Last().Seq, Durable: s.cfg.Journal.Durable(), Applied: s.copy.trees.applied,
		Alone: s.active.Alone(), Inconsistent: s.disk.state.Inconsistent, Waiting: len(s.log.waiters), Bytes: s.log.recorded + s.copy.recorded, Sent: s.packing.sent.Load()}
	st.Wire = st.Sent - min(st.Sent, s.packing.saved.Load())
	switch {
	case s.failed != nil:
		st.Failed = s.failed.Error()
	case !st.Leads && s.copy.tries.Why() != "":
		st.Failed = s.copy.tries.Why()
	case s.copy.trees.err != nil:
		st.Failed = s.copy.trees.err.Error()
	}
	if s.copy.source != nil {
		st.Source = s.copy.source.run.Member
	}
	st.Promotable, st.RollbackSteps = s.copy.promotableLocked(), s.copy.rollbackSteps.Load()
	if p := s.disk.state.Preserved; p != nil {
		st.Preserved = &p.Pos
	}
	if !st.Leads {
		st.NoSpace, st.Unverified = s.copy.preserving.noSpace && !s.copy.mayGiveUpLocked(), s.copy.dirty
		if s.disk.state.Damaged != nil {
			st.Damage = s.disk.state.Why
		}
		st.Apart, st.Distrusted = s.copy.apart, s.disk.state.Distrusted
		st.Behind, st.HeldBack, st.Reach = s.copy.behindLocked(), s.copy.heldBack, s.copy.reachLocked()
		return st
	}
	st.Position, st.Applied, st.Replicas = s.log.positionLocked(), s.log.applied.low, s.followers.replicasLocked(now)
	return st
}

// Last is the sequence of the newest operation in this copy's journal. On the active nobody has been told yet that a later one is done.
func (s *Stream) Last() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.active.Leads() {
		return s.log.written
	}
	return s.cfg.Journal.Last().Seq
}

// Inherited is the sequence number up to which this replica has the operations of earlier active nodes. It stops at a promotion, because
// the new tenure reuses the numbers of the operations that never arrived.
func (s *Stream) Inherited() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.promotedAfter != nil {
		return *s.promotedAfter
	}
	return s.cfg.Journal.Last().Seq
}
