package archive

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanode/hanode/replication/delta"
)

// board holds the published status, so that it can be read while the recorder waits for its disk.
type board struct {
	minFree atomic.Int64
	wake    chan struct{} // ends the recorder's wait for new records

	// With the archive's mu held: the summary of the timeline is computed at most once a second, unless it is asked for.
	stale      bool
	summarized time.Duration
	ranges     []delta.Range
	gaps       []delta.Gap
	bookmarks  []delta.Found

	mu       sync.Mutex
	status   Status
	since    time.Duration // uptime at which recording stopped
	caughtUp time.Duration // uptime up to which everything in the replica has been recorded
	changed  chan struct{}
}

func (b *board) init(cfg Config) {
	b.wake, b.changed, b.stale = make(chan struct{}, 1), make(chan struct{}), true
	b.status.Phase, b.status.Why, b.since, b.summarized = Waiting, "the recorder is starting", cfg.uptime(), -time.Hour
}

func (b *board) update(change func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	change()
	close(b.changed)
	b.changed = make(chan struct{})
}

func (a *Archive) setPhase(p Phase, why string) {
	b := &a.board
	b.update(func() {
		if b.status.Phase == Recording {
			b.since = a.cfg.uptime()
		}
		if b.status.Phase != p {
			a.cfg.Log.Info("the state of the archive has changed", "state", p, "why", why)
		}
		b.status.Phase, b.status.Why = p, why
	})
}

// head returns the present state as a restore point, if it is one. mu is held.
func (a *Archive) head() (delta.Point, bool) {
	st := &a.st
	p := delta.Point{Place: delta.Place{File: st.NextFile, Section: a.pending.here()}, Pos: st.Pos, From: st.Clock.From(), Until: st.Current / int64(time.Second)}
	if n := len(st.History); n > 0 {
		p.Turn = st.History[n-1].ID
	}
	return p, st.Started && !st.Comparing && !st.Partial && !st.Rewinding && !a.written
}

// timeline returns all restore points. The result is valid while mu is held.
func (a *Archive) timeline() delta.Timeline {
	if p, ok := a.head(); ok {
		a.points = slices.Grow(a.points, 1)
		return append(a.points, p)
	}
	return a.points
}

// publish updates the status. mu is held.
func (a *Archive) publish() {
	b := &a.board
	if now := a.cfg.uptime(); now-b.summarized >= time.Second || b.stale && len(a.points) < 10_000 {
		t := a.timeline()
		b.ranges, b.gaps = t.Ranges()
		b.bookmarks, b.summarized, b.stale = t.Bookmarks(), now, false
		b.bookmarks = slices.DeleteFunc(b.bookmarks, func(f delta.Found) bool { return slices.Contains(a.unsavedMarks, f.Pos) })
	}
	b.minFree.Store(a.space.minFree)
	b.update(func() {
		s := &b.status
		*s = Status{Phase: s.Phase, Why: s.Why, Pos: a.st.Pos, Ranges: b.ranges, Gaps: b.gaps, Bookmarks: b.bookmarks,
			MirrorBytes: a.st.MirrorBytes, HistoryBytes: a.historyBytes, MaxBytes: a.space.maxSize, FreeBytes: a.space.free, MinFreeBytes: a.space.minFree,
			Short: a.space.short + a.space.lost, Tight: a.space.warning, Expiring: a.space.expiring,
			Damaged: a.st.Damaged, Suspect: a.st.Damaged != "", NeedsRepair: a.st.LostUntil > a.st.Running}
		if a.st.Current != 0 && a.st.Started && !a.st.Comparing {
			s.Current = time.Unix(0, a.st.Current)
		}
		for _, r := range s.Ranges {
			if from := time.Unix(r.From, 0); !r.Diverged {
				if s.Latest = time.Unix(r.Until, 0); s.Earliest.IsZero() || from.Before(s.Earliest) {
					s.Earliest = from
				}
			}
		}
	})
}

// Status returns the state of the archive. It never waits for the disk.
func (a *Archive) Status() Status {
	b := &a.board
	b.mu.Lock()
	defer b.mu.Unlock()
	s := b.status
	a.damage.describe(&s)
	if s.Phase != Recording {
		s.For = a.cfg.uptime() - b.since
	} else {
		s.Stalled = a.cfg.uptime() - b.caughtUp
	}
	return s
}

// CheckedStatus is like Status, but first makes the recorder poll its feed if it has no record yet. The first sync of a
// standby interrupts the recording, and the archive would miss a bookmark that is set before the recorder has noticed that.
func (a *Archive) CheckedStatus(ctx context.Context, maxWait time.Duration) Status {
	if a.Status().Pos.Seq == 0 {
		ctx, cancel := context.WithTimeout(ctx, maxWait)
		defer cancel()
		a.catchUp(ctx)
	}
	return a.Status()
}

// await makes the recorder poll its feed until done, which is called with the board's mu held, returns true.
func (a *Archive) await(ctx context.Context, done func() bool) error {
	b := &a.board
	for {
		b.mu.Lock()
		ok, changed := done(), b.changed
		b.mu.Unlock()
		if ok {
			return nil
		}
		select {
		case b.wake <- struct{}{}:
		default:
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// catchUpWait limits how long a request waits for the latest records.
const catchUpWait = 5 * time.Second

// catchUp gives the recorder a moment to record what the replica has now.
func (a *Archive) catchUp(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, catchUpWait)
	defer cancel()
	b, now := &a.board, a.cfg.uptime()
	a.await(ctx, func() bool { return b.status.Phase != Recording || b.caughtUp >= now }) // otherwise the response shows an older restore point
}
