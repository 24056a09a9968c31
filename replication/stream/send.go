package stream

import (
	"context"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
)

const (
	// Where no operation waits for its standby, what is done is sent together, at the latest after togetherFor, or when somebody waits for a Sync,
	// or when it is togetherMost bytes: a frame, its encryption and two processes woken up cost more than a small operation does. What a
	// takeover may take back grows by as much.
	togetherFor  = time.Millisecond
	togetherMost = 64 << 10
	// Where at most so many operations lay between the last two Syncs, as many are sent at once: the next Sync will find them in the standby's journal.
	fewBetween = 2
	// restsInVain is how often the sender looks for something to send before he sleeps until there is.
	restsInVain = 2
)

// batch is what was journalled and waits to be sent together.
type batch struct {
	frame    []byte // room for its head, and the records
	last     uint64 // of them
	due      bool   // it has waited long enough
	lastSync uint64 // what the last operation was when a Sync was asked for
	syncSoon bool   // few lay between it and the one before
	idle     bool   // the sender sleeps until
	begun    sync.Cond
}

func (b *batch) empty() bool { return len(b.frame) == frameHead }

// takesDirectLocked says that the flusher may write to f: it has everything before.
func (fs *followers) takesDirectLocked(f *follower) bool {
	return f.remote == nil && f.streaming && f.parked && !f.busy && f.sent == fs.offered
}

// wantSyncLocked asks everybody that is needed to make durable what it has, up to seq.
func (fs *followers) wantSyncLocked(seq uint64) {
	b := &fs.batch
	b.syncSoon, b.lastSync = seq <= b.lastSync+fewBetween, seq
	fs.requestSyncLocked(seq)
}

// requestSyncLocked makes the next frame to each needed follower carry a Sync.
func (fs *followers) requestSyncLocked(seq uint64) {
	for _, f := range fs.all {
		if fs.active.Needed(f.run.Member) && f.syncWant < seq {
			f.syncWant = seq
		}
	}
}

// askSyncLocked is the core's word that a follower has to make durable what it has, up to seq.
func (fs *followers) askSyncLocked(m cluster.MemberNo, seq uint64) {
	if f := fs.ofMemberLocked(m); f != nil {
		f.syncWant = max(f.syncWant, seq)
		fs.log.flushLater()
	}
}

// dueLocked says whether the flusher has something to send although no record waits to be journalled.
func (fs *followers) dueLocked() bool {
	return fs.syncsWaitLocked() || fs.batch.due && !fs.batch.empty()
}

func (fs *followers) syncsWaitLocked() bool {
	for _, f := range fs.all {
		if f.syncWant > f.syncSent && fs.takesDirectLocked(f) {
			return true
		}
	}
	return false
}

// claimLocked takes the followers to which the flusher writes n bytes of records up to last. syncTo is not 0 if a Sync goes with them.
func (fs *followers) claimLocked(n int, last uint64) (direct []*follower, syncTo uint64) {
	for _, f := range fs.all {
		if !fs.takesDirectLocked(f) || n > 0 && f.bytesSent-f.acked.consumed+uint64(n) > fs.directWindow && f.bytesSent != f.acked.consumed {
			continue
		}
		if n == 0 && f.syncWant <= f.syncSent {
			continue
		}
		f.busy = true
		f.bytesSent += uint64(n)
		if f.syncWant > f.syncSent {
			syncTo = last
		}
		direct = append(direct, f)
	}
	return direct, syncTo
}

// sendUnlocking writes b, a frame's head and the records after those that were offered up to last, and a Sync if one waits, to the followers that have everything
// before. Others are served from the journal, and so are those to which somebody else writes just now.
func (fs *followers) sendUnlocking(b []byte, last uint64) {
	n, first := len(b)-frameHead, fs.offered+1
	direct, syncTo := fs.claimLocked(n, last)
	fs.offered = last
	if len(direct) == 0 {
		return
	}
	frame, epoch, gen := b, fs.log.epoch, fs.log.gen
	if n > 0 {
		head{frameData, n, epoch, gen, first}.put(b)
	} else {
		frame = b[frameHead:]
	}
	if syncTo > 0 {
		var h [frameHead]byte
		head{frameSync, 0, epoch, gen, syncTo}.put(h[:])
		frame = append(frame, h[:]...)
	}
	fs.mu.Unlock()
	begun := make([]bool, 0, 8)
	for _, f := range direct {
		begun = append(begun, f.writeWithin(frame, fs.patience))
	}
	fs.mu.Lock()
	for i, f := range direct {
		f.busy = false
		if begun[i] {
			f.sent, f.syncSent = last, max(f.syncSent, syncTo)
		} else {
			f.bytesSent -= uint64(n)
			f.parked = false // so that the flusher does not come again before its feeder has seen it
		}
		if f.ended || !begun[i] {
			f.more.Broadcast()
		}
	}
}

// feedingLocked reports whether a local follower gets its records from its feeder, because the flusher has left it behind.
func (fs *followers) feedingLocked() bool {
	for _, f := range fs.all {
		if f.remote == nil && f.streaming && f.sent < fs.offered {
			return true
		}
	}
	return false
}

// wakeFeedersLocked has those served from the journal that the flusher has left behind.
func (fs *followers) wakeFeedersLocked() {
	for _, f := range fs.all {
		if f.remote == nil && f.parked && !f.busy && f.sent < min(fs.log.written, fs.offered) {
			f.more.Broadcast()
		}
	}
}

// sendTogetherUnlocking keeps what was journalled, up to last, until it is worth a frame.
func (fs *followers) sendTogetherUnlocking(records []byte, last uint64) {
	n, b := len(records)-frameHead, &fs.batch
	if len(b.frame)+n <= togetherMost {
		if n > 0 && b.empty() {
			b.due = false
		}
		b.frame, b.last = append(b.frame, records[frameHead:]...), last
		soon := b.syncSoon && last <= b.lastSync+fewBetween
		if !fs.log.turning && (b.due || soon || fs.syncsWaitLocked()) {
			frame := b.frame
			b.frame = b.frame[:frameHead] // runBatches has nothing to do meanwhile, and only the flusher appends
			fs.sendUnlocking(frame, last)
		}
		if b.idle && !b.empty() {
			b.idle = false
			b.begun.Signal()
		}
		fs.wakeFeedersLocked()
		return
	}
	if !fs.log.turning && !b.empty() {
		fs.sendUnlocking(b.frame, b.last) // meanwhile another epoch or generation may have begun
	}
	if fs.log.turning { // nothing may go before the turn is durable, and this is too much to keep: it comes from the journal
		fs.offered = last
	} else {
		fs.sendUnlocking(records, last)
	}
	b.frame = b.frame[:frameHead]
	fs.wakeFeedersLocked()
}

// runBatches sends, every togetherFor, what waits to be sent together.
func (fs *followers) runBatches(ctx context.Context) {
	b := &fs.batch
	for vain := 0; fs.together && ctx.Err() == nil; {
		fs.mu.Lock()
		if !b.empty() {
			vain = 0
			b.due = true
			fs.log.flushThenUnlock()
		} else {
			for vain++; vain > restsInVain && b.empty() && ctx.Err() == nil; {
				b.idle = true
				b.begun.Wait()
			}
			b.idle = false
			fs.mu.Unlock()
		}
		fs.cfg.Rest(togetherFor)
	}
}
