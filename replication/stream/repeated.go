package stream

import (
	"crypto/rand"
	"encoding/binary"
	"hash/crc32"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/insync"
)

// A site that was restored from a snapshot can serve before the other site notices: the arbiter
// confirms it, or an operator claims the service. It then uses positions a second time. An active
// that has restarted begins a new turn, whose random identifier tells the histories apart.
//
// A snapshot that includes memory resumes the old turn, identifier included. For that case the source
// sends a checksum of the last record that the histories share, and a replica that has another record
// there is held (hold.go). This needs that record in both journals. Older versions send no checksum.

// newTurnID returns a random identifier that is not 0.
func newTurnID() replication.TurnID {
	var b [4]byte
	rand.Read(b[:])
	return replication.TurnID(max(1, binary.LittleEndian.Uint32(b[:])))
}

// shared is the last sequence that the source takes for common to both replicas.
func (st *start) shared() uint64 {
	if st.Plan == insync.PlanResync {
		return st.Common
	}
	return st.Fork.Seq
}

// recordSum is a checksum of one record of the journal, or 0 if it cannot be read.
func (c *Config) recordSum(seq uint64) uint32 {
	r, err := c.Journal.Read(seq)
	if err != nil {
		return 0
	}
	defer r.Close()
	record, err := r.Next(nil)
	if err != nil {
		return 0
	}
	return crc32.ChecksumIEEE(record)
}

// checkSharedRecord refuses a source whose history only appears to contain this replica's records.
func (s *standbyCopy) checkSharedRecord(epoch cluster.Epoch, st *start) error {
	if st.SharedSum == 0 {
		return nil
	}
	own := s.cfg.recordSum(st.shared())
	s.mu.Lock()
	defer s.mu.Unlock()
	if own == 0 || own == st.SharedSum || s.disk.state.Inconsistent || s.discardsLocked() {
		return nil
	}
	s.holdLocked(held("its writes differ from the active node's at the same positions, which can happen after a site is restored from a snapshot"))
	s.lateHold = lateHold{epoch: epoch, why: s.apart}
	return errRefused{s.apart, true}
}
