package memory

import (
	"fmt"
	"time"

	"github.com/hanode/hanode/replication/memory/wire"
)

// What the owner says besides SetFacts.

// GoAlone lets the active answer without its standbys: the witness is lost, no majority could take a Degrade, and the log says that nobody else may be granted the service.
func (s *Server) GoAlone() {
	s.mu.Lock()
	s.perform(s.act.GoAlone())
	done := s.settle()
	s.mu.Unlock()
	s.answers.Add(func() { s.answerLate(done) })
}

// Rebooted says that this member's host was started anew since the log called it in sync: the active is told, and has it leave the set before it counts again.
func (s *Server) Rebooted() {
	s.mu.Lock()
	s.rebooted = true
	s.mu.Unlock()
}

// changedHere says why this member does not hold what the log believes it to hold; "": it does.
func (s *Server) changedHere() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lost == "" && s.rebooted {
		return "its memory images were lost when the host rebooted"
	}
	return s.lost
}

// Whole refuses a promotion that would show empty or old regions although the log believes that everything is here.
func (s *Server) Whole() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lost == "" {
		return nil
	}
	return fmt.Errorf("the memory of service %s is incomplete on this node: %s; run the service on another node, or accept the data loss with: hanode force %s", s.cfg.Service, s.lost, s.cfg.Service)
}

// Save has the last checkpoint made of regions that are timed, before a planned move: without it what the application wrote since the one before would be lost, as by
// a failure. It returns when the members hold them, or after patience: an application that is at no point where it can make one does not keep its service from moving.
func (s *Server) Save(patience time.Duration) {
	begun := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return
	}
	var timed []*region
	asked := map[*session]bool{}
	for _, r := range s.list {
		if s.role != wire.Active || r.spec.Checkpoint != "timed" || r.owner == nil || r.owner.what != wire.HelloQuestions {
			continue // only the library that has a connection for notices makes checkpoints by itself
		}
		for _, c := range r.owner.ears() {
			asked[c] = true
		}
		timed = append(timed, r)
	}
	for c := range asked {
		s.wg.Go(func() { c.send(&wire.App{Kind: wire.Save}) })
	}
	for _, r := range timed {
		for left := patience; left > 0 && r.begun.Before(begun) && s.role == wire.Active && !s.closed; left = patience - time.Since(begun) {
			s.await(left)
		}
	}
}
