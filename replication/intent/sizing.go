package intent

import (
	"math"
	"time"

	"github.com/hanode/hanode/replication"
)

// Each new entry costs a flush, and its size is what a recovery reads. This file makes that trade-off. It has no effect on correctness as long as an entry
// contains the range that it was made for.
const (
	extentSize    = 4 << 20
	maxSequential = 256 << 20
	newFiles      = 1 << 16 // file IDs in the entry for recently created files
	maxEntries    = 1024
	lastID        = replication.FileID(math.MaxUint64)

	// flushBudget is the time that flushes may take between two checkpoints before entries grow: 2% of the usual interval.
	flushBudget = 200 * time.Millisecond
)

// sizing is what has happened since the last checkpoint.
type sizing struct {
	created          map[uint8]replication.FileID // by volume, where the entry for new files begins
	spent            time.Duration
	byteBits, idBits int // by how many powers of two the entries have grown
}

func (s *sizing) noteCreate(volume uint8, id replication.FileID) {
	if s.created == nil {
		s.created = map[uint8]replication.FileID{}
	}
	if !s.isNew(volume, id) {
		s.created[volume] = id
	}
}

func (s *sizing) isNew(volume uint8, id replication.FileID) bool {
	first, ok := s.created[volume]
	return ok && id >= first && id-first < newFiles
}

func (r *Range) small() bool { return r.First == r.Last && r.To-r.From <= 2*extentSize }

// widen returns the range of a new entry for r, which is in one file.
func (s *sizing) widen(r Range, entries []entry) Range {
	if s.isNew(r.Volume, r.First) { // such files contain nothing but recent writes
		first := s.created[r.Volume]
		return Range{r.Volume, first, first + min(newFiles-1, lastID-first), 0, endOfFile}
	}
	known, ahead := false, int64(0)
	for i := range entries {
		if e := &entries[i]; !e.closed && e.hasFile(r.Volume, r.First) {
			if known = true; r.From <= e.To && e.To < r.To { // a sequential writer has reached its end
				ahead = 4 * min(e.To-e.From, maxSequential/4)
			}
		}
	}
	if s.spent > flushBudget || len(entries) >= maxEntries*3/4 {
		if known {
			s.byteBits = min(s.byteBits+2, 40)
		} else {
			s.idBits = min(s.idBits+4, 64)
		}
	}
	r = r.aligned(extentSize << s.byteBits)
	r.To = max(r.To, r.From+min(ahead, endOfFile-r.From))
	mask := replication.FileID(1)<<s.idBits - 1
	r.First, r.Last = r.First&^mask, r.Last|mask
	return r
}
