package stream

import (
	"time"

	"github.com/hanode/hanode/replication"
)

const (
	// A prediction is used from a confidence of trustedFrom. Each correct one adds 1, up to mostConfidence.
	trustedFrom    = 32
	mostConfidence = 48
	// earlySyncGain is about what a correct prediction saves at least: a FUSE request and a frame.
	earlySyncGain = 150 * time.Microsecond
)

// syncPredictor recognizes a program that syncs after the same number of writes to one file, as a database does with its log. The request to sync then
// travels with the last of these writes, and the standby's disk works while the program is still on its way to fsync.
//
// It affects only speed: a standby may sync at any time, and fsync waits for the same acknowledgments. After a wrong prediction, the real sync may have to
// wait for the needless one. The slower the disk is, the more confidence a wrong prediction therefore costs.
type syncPredictor struct {
	watched, latest writeRun // the file whose writes are counted, and the one that was written last
	period          int      // writes to the watched file between two syncs
	predicted       uint64   // the record that a sync should follow; 0: none
	confidence      int
	syncTime        time.Duration // moving average
}

// writeRun counts the writes to a file since the last sync.
type writeRun struct {
	volume uint8
	id     replication.FileID
	writes int
}

func (r *writeRun) of(op *replication.Op) bool { return r.volume == op.Volume && r.id == op.ID }

// submitted notes record seq, and reports whether to sync it before the program asks.
func (p *syncPredictor) submitted(op *replication.Op, seq uint64) bool {
	if op.Kind != replication.Write {
		return false
	}
	if !p.latest.of(op) {
		p.latest = writeRun{volume: op.Volume, id: op.ID}
	}
	p.latest.writes++
	if !p.watched.of(op) {
		return false
	}
	if p.watched.writes++; p.watched.writes != p.period {
		return false
	}
	p.predicted = seq
	return p.confidence >= trustedFrom
}

// synced notes that the program has asked for a sync after record seq.
func (p *syncPredictor) synced(seq uint64) {
	switch {
	case p.latest.writes == 0:
		return
	case p.predicted == seq:
		p.confidence = min(p.confidence+1, mostConfidence)
	case p.predicted == 0:
		p.confidence--
	default:
		p.confidence -= 2 + int(min(p.syncTime/earlySyncGain, mostConfidence))
	}
	if p.confidence <= 0 {
		p.confidence, p.watched, p.period = 0, p.latest, p.latest.writes
	}
	p.predicted, p.watched.writes, p.latest.writes = 0, 0, 0
}

// timed notes how long a sync of the local journal took.
func (p *syncPredictor) timed(took time.Duration) { p.syncTime += (took - p.syncTime) / 16 }
