package stream

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/insync"
	"github.com/hanode/hanode/replication/loss"
)

// This file connects a replica to the data gate of package loss (D23). A replica that has diverged from its source saves its own
// operations as a divergent set, and then follows. If the set cannot keep them all, the replica is held instead: it refuses the source,
// stays unchanged, and can still be promoted. An operator releases it with journal.State.Discard.

// ErrSetTooLarge is an error of Config.SetAside for files that may not be omitted and do not fit.
var ErrSetTooLarge = errors.New("the files that it has changed do not fit into a divergent set")

// spaceRetry is how long a replica stays held for ErrSetTooLarge before it measures again.
const spaceRetry = time.Minute

// lateHold remembers a reason for a hold that a hello does not show.
type lateHold struct {
	epoch cluster.Epoch // of the source
	why   string
	until cluster.Instant // 0: for as long as that epoch lasts
}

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
	if because == "" {
		return ""
	}
	return "the replica is kept unchanged because " + because
}

// discardsLocked reports whether an operator has given up the data that this replica has now.
func (s *standbyCopy) discardsLocked() bool { return s.disk.state.Discards(s.cfg.Journal.Last()) }

// atStakeLocked describes what this replica would lose by following a source.
func (s *standbyCopy) atStakeLocked() loss.Replica {
	r := s.disk.state.Describe(s.cfg.Journal.First(), s.cfg.Journal.Last())
	r.Filled = s.cfg.filledVolumes()
	if p := s.disk.state.Preserved; p != nil { // the rest was saved or discarded when the repair began
		own := p.History.NewVolumesAfter(p.Shared)
		r.Filled = slices.DeleteFunc(slices.Clone(p.Filled), func(name string) bool { return slices.Contains(own, name) })
		r.History, r.Position, r.JournalFrom, r.HasData = p.History.Cut(p.Shared), p.History.Last(p.Shared), p.Shared+1, p.Shared > 0
	}
	r.Node, r.NoHistory = "replica", false
	return r
}

// followedFactsLocked returns what the log of the site that has the service says.
func (s *standbyCopy) followedFactsLocked() *insync.Facts {
	if s.away != nil {
		return &s.away.Facts
	}
	return s.active.Facts()
}

// judgeSourceLocked asks the gate whether this replica may follow an active node. No other session is running, so the answer stays
// valid for the session that follows.
func (s *standbyCopy) judgeSourceLocked(source *hello) {
	facts := s.followedFactsLocked()
	forced := facts.Forced
	if facts.Epoch < source.Epoch { // the log does not show yet how that epoch began
		forced = source.Epoch
	}
	s.judged = source.asReplica("active")
	why := held(loss.WhyHeld(s.atStakeLocked(), s.judged, forced))
	if h := s.lateHold; why == "" && h.epoch == source.Epoch && (h.until == 0 || s.cfg.Now() < h.until) {
		why = h.why
	}
	s.holdLocked(why)
}

// holdLocked holds the replica, or ends the hold if why is empty.
func (s *standbyCopy) holdLocked(why string) {
	if why != "" && s.apart == "" {
		s.cfg.Log.Warn("replication to this replica is suspended", "why", why)
		s.reach.At = 0 // the source may have data of any age that this replica is missing
	}
	s.apart = why
}

// saveTail saves the records from a sequence on as a divergent set. A checkpoint may have shortened the journal since the session
// began, so the gate is asked again.
func (s *standbyCopy) saveTail(from uint64) error {
	s.disk.checkpointing.Lock()
	defer s.disk.checkpointing.Unlock()
	s.mu.Lock()
	own, source, why := s.atStakeLocked(), s.judged, ""
	if from < own.JournalFrom && own.Usable() {
		why = held(loss.WhyHeld(own, (&hello{Origin: own.Origin, History: own.History.Cut(from - 1), Last: from - 1}).asReplica("active"), 0))
	}
	// During a repair, the journal has the records of an earlier source.
	last := s.cfg.Journal.Last()
	own.History, own.Position, own.Origin, own.HasData = s.disk.state.History.Cut(last.Seq), last, s.disk.state.Origin, true
	tail := loss.TailOf(own, source, from, s.disk.state.Changes.Epoch())
	tail.Discarded = tail.Discarded || !own.Consistent // files in repair are no state that a program has written
	s.mu.Unlock()
	if why != "" {
		return errRefused{why, true}
	}
	switch err := s.cfg.SetAside(tail); {
	case errors.Is(err, ErrSetTooLarge):
		s.mu.Lock()
		defer s.mu.Unlock()
		s.holdLocked(held(err.Error()))
		s.lateHold = lateHold{source.Position.Epoch, s.apart, s.cfg.Now().Add(spaceRetry)}
		return errRefused{s.apart, true}
	case err != nil:
		return fmt.Errorf("cannot save divergent operations %d to %d: %w", tail.From, tail.To, err)
	}
	return nil
}

// inheritedLocked asks the gate whether this replica may be promoted, and what it then has of earlier tenures.
func (s *standbyCopy) inheritedLocked() (replication.Guarantee, error) {
	facts, st, last := s.active.Facts(), &s.disk.state, s.cfg.Journal.Last()
	return loss.Promote(loss.Candidate{Grant: facts.Grant, Forced: facts.Forced, Last: last.Epoch, Unproven: st.Unproven,
		CacheLost: s.dirty || st.UncleanAt > last.Seq, Distrusted: st.Distrusted})
}

// newTurn returns a turn that begins at a position, with the promise of this volume server's modes.
func (c *Config) newTurn(at cluster.Position) replication.Turn {
	var modes []insync.Mode
	for _, v := range c.Volumes {
		modes = append(modes, v.Mode)
	}
	return replication.Turn{Epoch: at.Epoch, Gen: at.Gen, First: at.Seq, ID: newTurnID(), Promise: insync.PromiseOf(modes)}
}
