package stream

import (
	"errors"

	"github.com/hanode/hanode/replication"
)

// Barrier makes the journal durable, and checkpoints everything that is applied. Every replica passes it before it applies an operation with
// replication.FlagDurable (R4).
//
// After a power failure the files may be ahead of the journal. The sync ensures that the journal then still has that operation.
// The checkpoint ensures that no earlier operation is replayed over files that later ones have rearranged.
func (s *Stream) Barrier() error { return s.disk.barrier() }

func (d *ownDisk) barrier() error {
	if err := d.syncJournal(); err != nil {
		return err
	}
	return d.checkpoint()
}

// minVersion is the oldest protocol version that a peer may speak. An older one would serve files that a patch has only partly changed (R8).
func (c *Config) minVersion() int {
	if c.MayRewind != nil && c.MayRewind() {
		return protoRewind
	}
	return protoMin
}

var errOldNeighbour = errors.New("the service is being rewound, and the other node's version does not support that: upgrade the older node")

// hasRewind reports whether a series of records contains an operation of a rewind.
func hasRewind(records []byte) bool {
	var op replication.Op
	for len(records) > 0 {
		h, err := replication.Parse(records, &op)
		if err == nil && op.Flags&replication.FlagRewind != 0 {
			return true
		}
		if h.Len <= 0 || h.Len > len(records) {
			break // the receiver refuses a damaged record
		}
		records = records[h.Len:]
	}
	return false
}
