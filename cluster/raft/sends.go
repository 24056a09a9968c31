package raft

import (
	"sync"

	hraft "github.com/hashicorp/raft"
)

// sends tracks the calls that carry log entries to each member, in order to keep a leadership transfer from blocking the group.
//
// A transfer that times out can leave a request in the queue of the target's replication routine, which holds one. If that routine is still waiting for the
// target, the next transfer blocks on the full queue without a timeout, and the leader refuses all commands meanwhile (hashicorp/raft, leadershipTransfer).
type sends struct {
	mu     sync.Mutex
	active map[hraft.ServerID]*send
}

type send struct{ outlastedTransfer bool }

// begin records a call to a member until end is called.
func (s *sends) begin(id hraft.ServerID) (end func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.active == nil {
		s.active = map[hraft.ServerID]*send{}
	}
	call := new(send)
	s.active[id] = call
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.active[id] == call {
			delete(s.active, id)
		}
	}
}

func (s *sends) transferFailed(id hraft.ServerID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if call := s.active[id]; call != nil {
		call.outlastedTransfer = true
	}
}

// blocksTransfer reports whether the call that was in progress when a transfer to the member failed has still not returned.
func (s *sends) blocksTransfer(id hraft.ServerID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	call := s.active[id]
	return call != nil && call.outlastedTransfer
}
