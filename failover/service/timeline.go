package service

import (
	"cmp"
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
)

// timeline is what the log is told of the present tenure: its steps, and when what was there. The runner and the checks write it.
type timeline struct {
	zero      cluster.Instant // from which the steps are counted
	openedAt  cluster.Instant // the gate was opened, or the processes were stopped to be started again
	rewoundAt cluster.Instant // a promotion with a rewind ended; far in the future while it runs
	claimedAt cluster.Instant // the addresses were taken
	readyAt   cluster.Instant // the checks succeeded
	steps     []state.Step    // that the log was not told yet
	told      state.Decision  // what it was told last, without steps
	hasServed bool            // its checks have passed, or it has none and has run for provesItself
	pending   bool            // the lease has been granted, but the runner has not begun to start the service
}

// awaitTimeline discards the readiness of the previous tenure. The runner may still be ending that tenure when the next lease is granted.
func (s *Runner) awaitTimeline() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.openedAt, s.readyAt, s.pending = 0, 0, true
}

// beginTimeline begins it anew for a tenure.
func (s *Runner) beginTimeline(o orderOpen) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.life.Add(1)
	s.openedAt, s.readyAt, s.steps, s.claimedAt, s.told = o.at, 0, nil, 0, state.Decision{}
	s.zero = o.at.Add(-o.since)
	// The checks of a hot standby may pass before its promote command has succeeded.
	promotes := s.replicator != nil || slices.ContainsFunc(s.Spec().Processes, func(p cluster.ProcessSpec) bool { return len(p.Promote) > 0 })
	s.health = healthState{up: s.health.up && s.Spec().Hot() && !promotes}
	s.checks, s.outage, s.pending, s.hasServed = nil, outage{}, false, false
}

// AddStep adds what has happened just now.
func (s *Runner) AddStep(what, detail string) { s.AddStepOf(state.StepOther, what, detail) }

// AddStepOf is AddStep for a step of a particular kind.
func (s *Runner) AddStepOf(kind state.StepKind, what, detail string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := len(s.steps); n > 0 && s.steps[n-1].What == what && s.steps[n-1].Detail == detail {
		return // what is tried again and again fails as before
	}
	s.steps = append(s.steps, state.Step{Us: s.w.Now().Sub(s.zero).Microseconds(), Kind: kind, What: what, Who: s.w.Node, Detail: detail})
}

// noteReady notes that the service has become ready in this tenure, once.
func (s *Runner) noteReady(how string) {
	s.mu.Lock()
	if s.readyAt != 0 || s.pending || !s.serving() {
		s.mu.Unlock()
		return
	}
	s.readyAt = s.w.Now()
	s.hasServed = s.hasServed || s.health.up && len(s.Spec().Checks) > 0
	s.mu.Unlock()
	s.TellHealth()
	s.AddStepOf(state.StepReady, how, "")
	if len(s.Spec().Hooks) > 0 || s.announcesLate() {
		s.postOrder(orderReady{cluster.Epoch(s.epoch.Load())})
	} else {
		s.beginOffer(s.Epoch())
	}
}

// RecordSteps adds the steps so far to the decision that made this tenure.
func (s *Runner) RecordSteps() {
	s.mu.Lock()
	if s.RunsEverywhere() { // no decision made it run here
		s.steps = nil
		s.mu.Unlock()
		return
	}
	d := state.Decision{Steps: s.steps}
	if at := s.answeredAt(); at != 0 {
		// 0 means: not yet. A later restart in place says nothing of the move.
		d.OutageMs = cmp.Or(s.told.OutageMs, max(1, at.Sub(s.zero).Milliseconds()))
	}
	if s.readyAt != 0 {
		d.ReadyMs, d.Outcome = max(1, s.readyAt.Sub(s.zero).Milliseconds()), "done"
		if s.told.ReadyMs != 0 { // it was restarted in place since, which says nothing of the move
			d.ReadyMs = s.told.ReadyMs
		}
	}
	now := d
	now.Steps = nil
	news := len(d.Steps) > 0 || d.Outcome != s.told.Outcome || d.OutageMs != s.told.OutageMs || d.ReadyMs != s.told.ReadyMs
	s.steps, s.told = nil, now
	s.mu.Unlock()
	if news && (len(d.Steps) > 0 || d.Outcome != "") {
		s.w.Record(s.Name, d)
	}
}
