package memory

import (
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/test/tier"
)

// CurrentRegion returns the status of a region. Unlike Status, it waits for a commit in progress instead of returning cached values.
func (s *Server) CurrentRegion(i int) Region { return s.look(s.list[i], time.Now().Add(tier.Hang)) }

// WaitsForFiles reports whether a standby has received an image or a record that is newer than its files.
func (s *Server) WaitsForFiles() bool {
	s.follow.mu.Lock()
	defer s.follow.mu.Unlock()
	return s.follow.keeper.Waiting() > 0
}

// SetClock replaces the clock of the deadline page, while nobody asks.
func (s *Server) SetClock(now func() cluster.Instant) { s.clock = now }

// HoldAnswers keeps what is answered by the server's own goroutine waiting until release is called.
func (s *Server) HoldAnswers() (release func()) {
	c := make(chan struct{})
	s.answers.Add(func() { <-c })
	return func() { close(c) }
}
