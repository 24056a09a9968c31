package stream

import (
	"fmt"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/insync"
	"github.com/hanode/hanode/replication/loss"
)

// A replica that has diverged from its source saves its own operations as a divergent set, and then
// follows. If the set cannot keep them all, the replica is held instead: it refuses the source, stays
// unchanged, and can still be promoted. Only an operator releases it (journal.State.Discard).

// asReplica describes the sender of a hello to the loss rule.
func (h *hello) asReplica(name string) loss.Replica {
	r := loss.Replica{Node: name, Reachable: true, HasData: h.Last > 0, Consistent: true, Origin: h.Origin, History: h.History, Position: h.History.Last(h.Last)}
	if h.Leads {
		r.Position.Epoch, r.Position.Gen = h.Epoch, h.Gen
	}
	return r
}

// whyApart is why a replica at another site must not follow the active; "": it may. Both ends get
// the same answer from the two hellos, so an active also protects a replica of an older version.
func whyApart(active, guest *hello) string {
	switch {
	case guest.Discards:
	case insync.Unrelated(active.Origin, guest.Origin, guest.Last):
		return held("its data does not originate from the active node's data")
	case loss.RolledBack(guest.asReplica("replica"), active.asReplica("active")):
		return held("it has writes that the active node does not have, and one of the two sites appears to have been restored from a snapshot")
	}
	return ""
}

func held(because string) string {
	return "the replica is kept unchanged because " + because
}

// discardsLocked reports whether an operator has given up the data that this replica has now.
func (s *standbyCopy) discardsLocked() bool {
	d := s.disk.state.Discard
	if p := s.disk.state.Preserved; p != nil {
		return d != nil && *d == p.Pos
	}
	return d != nil && *d == s.cfg.Journal.Last()
}

// ownReplicaLocked describes this replica to the loss rule.
func (s *standbyCopy) ownReplicaLocked() loss.Replica {
	if p := s.disk.state.Preserved; p != nil { // the journal is the source's, so none of this could be saved
		r := (&hello{Origin: p.Origin, History: p.History.Cut(p.Shared), Last: p.Shared}).asReplica("replica")
		r.JournalFrom = p.Shared + 1
		return r
	}
	last := s.cfg.Journal.Last().Seq
	r := (&hello{Origin: s.disk.state.Origin, History: s.disk.state.History.Cut(last), Last: last}).asReplica("replica")
	r.JournalFrom = s.cfg.Journal.First()
	return r
}

// whyHeldLocked is why following a source would destroy data; "": it would not.
func (s *standbyCopy) whyHeldLocked(source loss.Replica, forced cluster.Epoch) string {
	if s.disk.state.Inconsistent && s.disk.state.Preserved == nil || s.discardsLocked() {
		return ""
	}
	a := loss.Follow(s.cfg.Service, s.ownReplicaLocked(), source, forced)
	switch {
	case a.Safe():
		return ""
	case len(a.Losses) == 0 || a.Losses[0].From <= 1:
		return held("it shares no history with the active node")
	}
	return held(fmt.Sprintf("it has %d operations that the active node does not have, and they cannot be saved as a divergent set because some are no longer in its journal", a.Operations))
}

// judgeSourceLocked decides whether this replica follows the active that has sent a hello.
func (s *standbyCopy) judgeSourceLocked(mine, source *hello, toHost bool) {
	facts := s.active.Facts()
	if s.away != nil {
		facts = &s.away.Facts
	}
	forced := facts.Forced
	if facts.Epoch < source.Epoch { // the log has not told yet how that epoch began
		forced = source.Epoch
	}
	why := ""
	if toHost {
		why = whyApart(source, mine)
	}
	deposed := source.Epoch < s.disk.state.Epoch || facts.Tenure().Place(source.Epoch) == cluster.Before // it is refused, and learns the later epoch
	if why == "" && !deposed {
		why = s.whyHeldLocked(source.asReplica("active"), forced)
	}
	if why == "" && !deposed {
		why = s.whyAdoptedHeldLocked(mine, source)
	}
	if why == "" && s.repeated.epoch == source.Epoch {
		why = s.repeated.why
	}
	if why != "" && s.apart == "" {
		s.cfg.Log.Warn("replication to this replica is suspended", "why", why)
	}
	s.apart = why
}

// keepingAll wraps Config.SetAside. A checkpoint may have shortened the journal since the hello, so
// the rule is asked again just before the operations go.
func (s *standbyCopy) keepingAll(setAside func(from, to uint64) error) func(from, to uint64) error {
	return func(from, to uint64) error {
		s.disk.checkpointing.Lock()
		defer s.disk.checkpointing.Unlock()
		s.mu.Lock()
		why := ""
		if own := s.ownReplicaLocked(); from < own.JournalFrom {
			why = s.whyHeldLocked((&hello{Origin: own.Origin, History: own.History.Cut(from - 1), Last: from - 1}).asReplica("active"), 0)
		}
		s.mu.Unlock()
		if why != "" {
			return errRefused{why, true}
		}
		return setAside(from, to)
	}
}
