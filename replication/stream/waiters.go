package stream

import (
	"sync"
	"time"

	"github.com/hanode/hanode/replication/insync"
)

type waitKind uint8

const (
	waitWritten waitKind = iota // in the own journal
	waitAck                     // accepted by everybody that is needed
	waitSync                    // durable here and at everybody that is needed
	waitDurable                 // durable here
	waitKinds
)

type waiter struct {
	seq   uint64
	kind  waitKind
	ch    chan error // errTurn, at most once at a time, and how it ended
	reads *follower  // whose connection he reads meanwhile; the followers' to write
}

var waiterPool = sync.Pool{New: func() any { return &waiter{ch: make(chan error, 2)} }}

// thresholdLocked is up to where waiters of a kind may go on.
func (l *activeLog) thresholdLocked(k waitKind) uint64 {
	switch k {
	case waitWritten:
		return l.written
	case waitAck:
		return l.active.MayAck(insync.Sync)
	case waitSync:
		return l.active.MaySync(insync.Sync)
	}
	return l.active.MaySync(insync.Async)
}

// wakeWaitersLocked wakes everybody whose wait is over, and says whether there was one.
func (l *activeLog) wakeWaitersLocked() bool {
	var upto [waitKinds]uint64
	for k := range upto {
		upto[k] = l.thresholdLocked(waitKind(k))
	}
	if (len(l.waiters) > 0 || l.held) && upto[waitWritten] > upto[waitAck] {
		l.syncAloneLocked() // for those who began to wait when a standby was needed, and for Drain
	}
	if len(l.backlog.marks) > 0 && l.backlog.accept(l.active.Accepted()) {
		l.space.Broadcast()
	}
	all, keep := len(l.waiters), l.waiters[:0]
	for _, w := range l.waiters {
		if l.failed == nil && w.seq > upto[w.kind] {
			keep = append(keep, w)
			continue
		}
		if f := w.reads; f != nil && !f.hasLocked(w) {
			f.conn.Close() // he need not wait for this one any more, and would read on until it says something
		}
		w.ch <- l.failed
	}
	clear(l.waiters[len(keep):])
	l.waiters = keep
	if l.held {
		l.quiet.Broadcast()
	}
	return len(keep) < all
}

// syncAloneLocked has the own journal made durable soon, if operations count only then.
func (l *activeLog) syncAloneLocked() {
	if l.syncing || l.failed != nil || !l.active.OnOwnDisk() {
		return
	}
	l.syncing = true
	l.chores.Add(func() {
		l.syncOwn()
		l.mu.Lock()
		l.syncing = false
		l.wakeWaitersLocked()
		l.mu.Unlock()
	})
}

func (l *activeLog) wait(seq uint64, kind waitKind) error {
	l.mu.Lock()
	switch {
	case l.failed != nil:
		defer l.mu.Unlock()
		return l.failed
	case seq <= l.thresholdLocked(kind):
		l.mu.Unlock()
		return nil
	}
	if kind == waitAck && l.active.OnOwnDisk() && !l.turning {
		l.mu.Unlock()
		if err := l.wait(seq, waitWritten); err != nil {
			return err
		}
		if err := l.syncOwn(); err != nil {
			return err
		}
		l.mu.Lock()
		if seq <= l.thresholdLocked(kind) {
			l.mu.Unlock()
			return nil
		}
	}
	w := waiterPool.Get().(*waiter)
	w.seq, w.kind = seq, kind
	l.waiters = append(l.waiters, w)
	mine := l.followers.takesTurnLocked(w)
	l.mu.Unlock()
	if mine {
		l.followers.readFor(w)
	}
	err := <-w.ch
	for err == errTurn {
		l.followers.readFor(w)
		err = <-w.ch
	}
	waiterPool.Put(w)
	return err
}

// sync is a durability point: both disks at once.
func (l *activeLog) sync(mode insync.Mode) error {
	l.mu.Lock()
	switch {
	case l.failed != nil:
		defer l.mu.Unlock()
		return l.failed
	case !l.active.Leads():
		l.mu.Unlock()
		return nil // nothing was submitted here
	}
	seq, kind := l.last, waitDurable
	if mode != insync.Async {
		kind = waitSync
		l.active.Wanted(seq)
		l.syncs.synced(seq)
		l.followers.wantSyncLocked(seq)
	}
	if seq <= l.thresholdLocked(kind) {
		l.mu.Unlock()
		return nil
	}
	l.flushThenUnlock()
	first := waitWritten
	if kind == waitSync && l.cfg.Journal.Detached() {
		first = waitAck // slabs are kept until then, and the sync might write them. A standby cannot start its own sync any earlier.
	}
	if err := l.wait(seq, first); err != nil {
		return err
	}
	if err := l.syncOwn(); err != nil {
		return err
	}
	return l.wait(seq, kind)
}

// syncOwn makes the own journal durable; calls that meet share one.
func (l *activeLog) syncOwn() error {
	began := time.Now()
	if err := l.disk.syncJournal(); err != nil {
		return err
	}
	d := l.cfg.Journal.Durable()
	l.mu.Lock()
	l.syncs.timed(time.Since(began))
	l.active.Durable(d)
	l.wakeWaitersLocked()
	l.mu.Unlock()
	return nil
}
