package server

import (
	"fmt"
	"time"
)

// A volume server that does not go on, for whatever reason, says nothing about a failure, and its service waits for as long. Its own watch over the disk speaks earlier.
const (
	aliveEvery = 500 * time.Millisecond
	aliveTicks = 6 // without an answer: it hangs
)

// watch asks the process all the time whether it goes on, and tells of a failure when it does not: again and again, as a standby may be back by then. Time is counted in ticks: while the daemon did not run either,
// nobody could have answered.
func (s *Server) watch(every time.Duration) {
	t := time.NewTicker(every)
	defer t.Stop()
	for range t.C {
		answer := make(chan message, 1)
		s.mu.Lock()
		if s.gone || s.leaving {
			s.mu.Unlock()
			return
		}
		s.seq++
		s.waiting[s.seq] = answer
		m := message{Kind: kindAlive, Seq: s.seq}
		s.mu.Unlock()
		if s.post(m) != nil {
			return
		}
		for quiet, waits := 0, true; waits; {
			select {
			case <-answer:
				waits = false
			case <-t.C:
				if quiet++; quiet%aliveTicks == 0 && !s.leaves() && s.cfg.Events.Failed != nil {
					s.cfg.Events.Failed(fmt.Sprintf("its volume server has not responded for %v", aliveTicks*every))
				}
			}
		}
	}
}

// leave notes that the process was told to end.
func (s *Server) leave() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.leaving = true
}

func (s *Server) leaves() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.leaving
}
