package stream

import (
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/insync"
)

// Log is the log of one volume: what its file system calls. It is the same log for all volumes of the service, in the volume's mode.
type Log struct {
	log    *activeLog
	volume uint8
	mode   insync.Mode
}

// Log returns the log of a volume, from 1.
func (s *Stream) Log(volume uint8) *Log {
	return &Log{s.log, volume, s.cfg.Volumes[volume-1].Mode}
}

// Submit gives op its position and takes its record. An error: nothing happened.
func (l *Log) Submit(op *replication.Op) (uint64, error) {
	op.Volume = l.volume
	if l.log.cfg.Journal.IsLarge(len(op.Data)) {
		l.log.disk.awaitSlab(l.mode != insync.Async)
	}
	seq, err := l.log.submit(op, l.mode == insync.SyncOnFsync)
	if err == nil {
		_ = l.log.disk.intend(op, seq) // an error ends the run, so Wait reports it
		if l.log.cfg.Volumes[l.volume-1].lacksMarker(op) && l.log.wait(seq, waitWritten) == nil {
			_ = l.log.syncOwn()
		}
	}
	return seq, err
}

// Wait returns nil when the operation may be applied. EIO: it may never be applied or acknowledged.
func (l *Log) Wait(seq uint64) error {
	k := waitAck
	if l.mode != insync.Sync {
		k = waitWritten
	}
	return l.log.wait(seq, k)
}

// Done is told that an operation for which Wait returned nil was applied, or why not.
func (l *Log) Done(seq uint64, err error) { l.log.done(seq, err) }

// Sync returns nil when everything submitted before the call is as durable as the mode says.
func (l *Log) Sync() error { return l.log.sync(l.mode) }
