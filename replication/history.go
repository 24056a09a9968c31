package replication

import "github.com/hanode/hanode/cluster"

// Turn is one entry of a history: from First on, records carry this epoch and generation.
type Turn struct {
	Epoch cluster.Epoch      `json:"epoch"`
	Gen   cluster.Generation `json:"gen"`
	First uint64             `json:"first"`
	ID    TurnID             `json:"id,omitempty"`
	Promise
	// NewVolumes names the volumes that began empty or adopted in this turn, separated by spaces. In addition, it has "+name"
	// for each volume that was added with files (loss.NameVolumes).
	NewVolumes string `json:"new_volumes,omitempty"`
}

// TurnID is a random number that the active chooses when it begins a turn. It tells two turns apart
// when a site that was restored from a snapshot uses an epoch and generation a second time.
// 0 means unknown: older versions choose none, and drop it from the histories that they store.
type TurnID uint32

// same reports whether two histories describe the same turn. An unknown identifier matches any other.
func (t Turn) same(u Turn) bool {
	return t.Epoch == u.Epoch && t.Gen == u.Gen && t.First == u.First && (t.ID == u.ID || t.ID == 0 || u.ID == 0)
}

// MarkOf returns the operation that begins a turn and carries its identifier to the replicas.
func MarkOf(id TurnID) *Op { return &Op{Kind: Mark, Volume: 1, Off: int64(id)} }

// History is what a copy knows of how its stream came about, oldest turn first; epochs, generations and first sequences never
// fall. It is what DRBD keeps as its history of UUIDs, with sequences in it as in Kafka's leader epochs (KIP-101).
type History []Turn

// mostTurns bounds a history: each Degrade makes a turn, and a standby that comes and goes makes thousands in a day. With a copy that is older than all of them there is
// nothing in common: it is compared from end to end.
const mostTurns = 1000

// newest drops the oldest turns, if there are too many.
func (h History) newest() History { return h[max(0, len(h)-mostTurns):] }

// Add notes that the record at p is the first of a new epoch or generation; of a known one it changes nothing.
func (h History) Add(p cluster.Position) History { return h.Begin(p, 0) }

// Begin is Add for a turn whose identifier is known.
func (h History) Begin(p cluster.Position, id TurnID) History {
	return h.Append(Turn{Epoch: p.Epoch, Gen: p.Gen, First: p.Seq, ID: id})
}

// Append adds a turn, unless the last one has the same epoch and generation.
func (h History) Append(t Turn) History {
	if n := len(h); n > 0 && h[n-1].Epoch == t.Epoch && h[n-1].Gen == t.Gen {
		return h
	}
	return append(h[:len(h):len(h)], t).newest()
}

// AddRecords adds the turns that begin in a series of records.
func (h History) AddRecords(b []byte) History {
	for len(b) > 0 {
		head, err := ParseHead(b)
		if err != nil || head.Len > len(b) {
			return h
		}
		if head.Kind != Mark {
			h = h.Add(head.Pos)
		} else {
			var op Op
			Parse(b, &op) // a damaged record leaves the identifier unknown
			h = h.Append(turnOf(head, &op))
		}
		b = b[head.Len:]
	}
	return h
}

// Cut drops what begins after seq.
func (h History) Cut(seq uint64) History {
	n := len(h)
	for n > 0 && h[n-1].First > seq {
		n--
	}
	return h[:n:n].newest()
}

// Last is the position of seq, if it is at or after the first one known.
func (h History) Last(seq uint64) cluster.Position {
	for i := len(h) - 1; i >= 0; i-- {
		if h[i].First <= seq {
			return cluster.Position{Epoch: h[i].Epoch, Gen: h[i].Gen, Seq: seq}
		}
	}
	return cluster.Position{Seq: seq}
}

// end is the last sequence of turn i, where the whole ends at last.
func (h History) end(i int, last uint64) uint64 {
	if i+1 < len(h) {
		return h[i+1].First - 1
	}
	return last
}

// Fork is the last sequence up to which two copies hold the same records: a ends at aLast, b at bLast. ok is false when they have no
// turn in common.
func Fork(a History, aLast uint64, b History, bLast uint64) (seq uint64, ok bool) {
	for i := len(a) - 1; i >= 0; i-- {
		for j := len(b) - 1; j >= 0; j-- {
			if a[i].same(b[j]) {
				return min(a.end(i, aLast), b.end(j, bLast)), true
			}
		}
	}
	return 0, false
}
