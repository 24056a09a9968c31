package stream

import "github.com/hanode/hanode/replication/insync"

// Drained reports whether Drain is blocking new operations.
func (s *Stream) Drained() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.log.held
}

// SyncAll returns when all operations are durable here and on the replicas in sync.
func (s *Stream) SyncAll() error {
	if err := s.log.sync(insync.Sync); err != nil {
		return err
	}
	return s.disk.syncJournal() // a replica that has not been promoted yet has only what it received
}
