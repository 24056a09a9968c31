package stream

import "github.com/hanode/hanode/replication/insync"

const (
	// backlogSteps is the number of steps in which Config.Backlog is measured.
	backlogSteps = 256
	// Operations of largeOperation bytes or more wait earlier, so that a file copy does not delay logs and health checks.
	largeSteps     = backlogSteps * 3 / 4
	largeOperation = 32 << 10
)

// backlog limits how far writers can run ahead of the in-sync standbys while they do not sync. Without a limit, a slow link would make
// an fsync, a switchover or a shutdown wait for a whole journal, and an in-sync standby could fall out of the journal.
type backlog struct {
	step  int      // bytes between two marks
	bytes int      // submitted since the last mark
	marks []uint64 // the operations that ended a step and that a standby has not accepted, oldest first
}

// add counts an operation of n bytes.
func (b *backlog) add(seq uint64, n int) {
	for b.bytes += n; b.bytes >= b.step; b.bytes -= b.step {
		b.marks = append(b.marks, seq)
	}
}

// gate returns the operation that the standbys must accept before one of n bytes is submitted, or 0. A writer asks only once,
// so that those who come later cannot keep it waiting.
func (b *backlog) gate(n int) uint64 {
	limit := backlogSteps
	if n >= largeOperation {
		limit = largeSteps
	}
	if len(b.marks) < limit {
		return 0
	}
	return b.marks[len(b.marks)-limit]
}

// blocks reports whether the standbys have yet to accept the operation that gate returned.
func (b *backlog) blocks(gate uint64) bool { return len(b.marks) > 0 && b.marks[0] <= gate }

// accept forgets the operations up to seq, and reports whether a writer may have been waiting for them.
func (b *backlog) accept(seq uint64) (wake bool) {
	full := len(b.marks) >= largeSteps
	for len(b.marks) > 0 && b.marks[0] <= seq {
		b.marks, wake = b.marks[1:], full
	}
	return wake
}

// AwaitBacklog waits until the in-sync standbys of a volume in mode sync-on-fsync are near enough for an operation of n bytes.
// It can take seconds, so a writer calls it before it checks the lease.
func (l *Log) AwaitBacklog(n int) {
	if l.mode != insync.SyncOnFsync {
		return
	}
	log := l.log
	log.mu.Lock()
	defer log.mu.Unlock()
	for gate := log.backlog.gate(n); log.failed == nil && log.backlog.blocks(gate); {
		log.space.Wait()
	}
}
