package archive

import (
	"errors"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/delta"
)

func TestATemporaryFileThatCannotFitLeavesAGapAndKeepsTheHistory(t *testing.T) {
	for kind, spare := range map[replication.Kind]int64{replication.Unlink: 20_000, replication.SetAttr: 200_000} {
		w, id := withFile(t)
		first := w.overwrite(id, 3)
		w.free = w.cfg.Limits.MinFree + spare
		w.a.maintain()
		w.tick(5 * time.Second)
		idle := w.now.Unix()
		huge := w.create(root, "huge", unix.S_IFREG|0o644)
		for i := range int64(30) {
			w.write(huge, i*50_000, 50_000)
		}
		checks := 0
		w.between = func() {
			if w.a.Status().Phase != Paused {
				return
			}
			if checks++; checks == 2 { // the first check finds the file, so the pause continues
				w.tick(5 * time.Second)
				op := replication.Op{Kind: kind, ID: huge, Parent: root, Name: "huge"}
				if kind == replication.SetAttr {
					op = replication.Op{Kind: kind, ID: huge, Valid: replication.ValidSize}
				}
				w.do(op)
			}
		}
		w.must(w.follow())
		if st := w.a.Status(); checks < 2 || st.Phase != Recording {
			t.Fatalf("after %d checks: %+v", checks, st)
		}
		w.free = 1 << 40
		w.wantPoint(delta.At(w.overwrite(id, 3) + 1))
		w.wantPoint(delta.At(first))
		w.wantPoint(delta.At(idle))
		if st := w.a.Status(); len(st.Gaps) != 1 || !strings.Contains(st.Gaps[0].Why, "no space") || st.Short != "" {
			t.Errorf("%+v", st)
		}
	}
}

func TestEarlyExpiryNamesItsCause(t *testing.T) {
	for want, c := range map[string]struct{ maxSize, spare int64 }{
		"max_size":           {250_000, 10_000},
		"would have taken":   {0, 10_000},
		"fallen to min_free": {0, -10_000},
	} {
		w, id := withFile(t)
		w.overwrite(id, 3)
		w.a.SetLimits(Limits{Keep: time.Hour, MaxSize: c.maxSize, MinFree: 1 << 20})
		w.free = 1<<20 + c.spare
		if w.must(w.a.makeSpace(50_000)); !strings.Contains(w.a.space.short, want) {
			t.Errorf("got %q, want %q", w.a.space.short, want)
		}
	}
}

func TestANewVolumeDoesNotInheritTheRestorePointsOfARemovedOne(t *testing.T) {
	for _, name := range []string{"old", "new"} {
		w, id := withFile(t)
		with := func(extra ...string) int64 {
			w.extra, w.session = extra, nil
			w.must(w.follow())
			return w.overwrite(id, 3) + 1
		}
		before, between := with("old"), with()
		with(name)
		if w.wantPoint(delta.At(between)); name == "old" {
			w.wantPoint(delta.At(before))
		} else {
			w.wantMiss(delta.At(before), delta.TooEarly)
		}
	}
}

func TestTheStateBeforeAMassDeletionOutlastsMaxSize(t *testing.T) {
	w, id := withFile(t)
	w.a.SetLimits(Limits{Keep: 24 * time.Hour, MaxSize: 50_000, MinFree: 1})
	if w.a.maintain(); !strings.Contains(w.a.Status().Tight, "larger than max_size") {
		t.Errorf("no warning in advance: %+v", w.a.Status())
	}
	w.tick(2 * time.Second)
	w.do(replication.Op{Kind: replication.Unlink, ID: id, Parent: root, Name: "file"})
	w.must(errors.Join(w.follow(), w.flush()))
	w.uptime += 12 * time.Hour
	w.a.maintain()
	w.wantPoint(delta.At(w.now.Unix()))
}

func TestABookmarkOutlastsMaxSizeUnlessABackupSetIt(t *testing.T) {
	w, id := withFile(t)
	w.cfg.Limits.MaxSize, w.cfg.Limits.Routine = 250_000, []string{"backup-tape"}
	for _, name := range []string{"backup-tape", "good"} {
		w.do(*replication.BookmarkOf(name, w.now.UnixNano()))
		w.overwrite(id, 1)
	}
	w.whileClosed(func() {})
	w.overwrite(id, 5)
	w.wantMiss(delta.When{Bookmark: "backup-tape"}, delta.NoBookmark)
	w.wantPoint(delta.When{Bookmark: "good"})
}

func TestADiskThatIsFullForSecondsCostsHistoryOnlyIfTheServiceNeedsTheSpace(t *testing.T) {
	w, id := withFile(t)
	w.a.SetLimits(Limits{Keep: time.Hour, MinFree: 200_000, Shared: true})
	first := w.overwrite(id, 4)
	look := func() {
		w.tick(time.Second)
		w.session.call(feedRequest{Kind: feedHello})
		w.a.maintain()
	}
	look()
	w.free = 0
	w.turn() // the full disk causes a failover
	for range 20 {
		look()
	}
	w.wantPoint(delta.At(first)).Close()
	w.write(id, 0, 1)
	look()
	w.wantMiss(delta.At(first), delta.TooEarly)
}

func TestTheRecorderLeavesScarceSpaceToARewind(t *testing.T) {
	w, _ := withFile(t)
	w.a.SetLimits(Limits{Keep: time.Hour, MinFree: 1, Shared: true})
	w.free = 150_000
	w.a.maintain()
	dir := w.create(root, replication.RewindDir, replication.StagingMode)
	if err := w.follow(); err == nil {
		t.Error("it recorded the rewind")
	}
	w.do(replication.Op{Kind: replication.Rmdir, ID: dir, Parent: root, Name: replication.RewindDir})
	w.must(w.follow())
}

func TestTheLastPointBeforeAPauseIsOnDisk(t *testing.T) {
	w, id := withFile(t)
	w.a.cfg.space = func() (int64, int64, error) { return w.cfg.Limits.MinFree + 150_000 - w.a.historyBytes, 1 << 41, nil }
	w.a.maintain()
	w.write(id, 0, 10)
	good := w.pos()
	w.tick(2 * time.Second)
	w.between = func() {
		if w.a.Status().Phase == Paused {
			w.cancel()
		}
	}
	for i := int64(0); w.follow() == nil && i < 100; i++ {
		w.write(id, i*8192, 8192)
	}
	if w.flush() == nil {
		t.Fatal("the archive has not paused")
	}
	if h, err := w.a.Find(w.Context(), 1, []string{"file"}, 1); err != nil || len(h.Changes) != 1 || h.Changes[0].Before.Pos != good {
		t.Errorf("find during the pause: %+v, %v", h, err)
	}
	w.must(w.a.WaitFor(w.Context(), good))
	w.whileClosed(func() {})
	w.wantPoint(delta.AtPosition(good))
}

func TestARewindKeepsItsUndoAndEarlierPoints(t *testing.T) {
	w, id := withFile(t)
	earlier, undo := delta.At(w.overwrite(id, 2)), delta.When{Bookmark: cluster.UndoBookmark(1)}
	w.do(*replication.BookmarkOf(undo.Bookmark, w.now.UnixNano()))
	w.overwrite(id, 1)
	staged := true
	w.cfg.Staging, w.cfg.Limits = func() delta.Staging { return delta.Staging{Present: staged} }, Limits{Keep: 24 * time.Hour, MaxSize: 50_000, MinFree: 600_000, Shared: true}
	w.whileClosed(func() {})
	after := func(d time.Duration, free int64, kept ...delta.When) {
		t.Helper()
		w.tick(d)
		w.free = free
		w.a.maintain()
		for _, when := range kept {
			w.wantPoint(when).Close()
		}
	}
	after(delta.Grace, 0, earlier, undo) // the patch has filled the disk
	w.tick(delta.Stalled)
	w.write(id, 0, 1) // a long rewind is not a stalled one
	(&session{a: w.a, feed: w.feed}).call(feedRequest{Kind: feedHello})
	after(delta.Grace, 0, earlier, undo)
	staged = false
	after(time.Second, 0, earlier, undo) // the file system has not reported its space yet
	after(time.Minute, 1<<30, earlier, undo)
	w.overwrite(id, 4)
	after(delta.Recent, 1<<30, undo)
	w.wantMiss(earlier, delta.TooEarly)
	if after(delta.Grace, 300_000, undo); !strings.Contains(w.a.Status().Tight, "bookmarks and all other") {
		t.Errorf("no warning: %+v", w.a.Status())
	}
	if after(delta.Grace, 200_000); !strings.Contains(w.a.Status().Short, undo.Bookmark+" was deleted") {
		t.Errorf("the loss is not reported: %+v", w.a.Status())
	}
}

func TestARecordedBookmarkSurvivesACrash(t *testing.T) {
	w, id := withFile(t)
	w.write(id, 0, 10)
	w.do(*replication.BookmarkOf("good", w.now.UnixNano()))
	w.must(errors.Join(w.follow(), w.a.mirror.close()))
	w.open()
	w.wantPoint(delta.When{Bookmark: "good"})
}

func TestAStalledRewindKeepsOnlyWhatItsPatchNeeds(t *testing.T) {
	for name, want := range map[string][2]bool{"complete patch": {}, "in place": {false, true}, "unreadable": {true, true}} {
		for _, limits := range []Limits{{Keep: time.Minute, MinFree: 1}, {Keep: time.Hour, MinFree: 1_000_000, Shared: true}} {
			w, id := withFile(t)
			earlier := delta.At(w.overwrite(id, 2))
			source := w.pos()
			w.overwrite(id, 3)
			w.a.cfg.Staging = func() delta.Staging {
				return map[string]delta.Staging{"complete patch": {Present: true}, "in place": {Present: true, Source: &source}, "unreadable": {Err: unix.EIO}}[name]
			}
			w.a.SetLimits(limits)
			w.free = 1
			for range 3 {
				w.tick(delta.Stalled)
				w.a.maintain()
			}
			for i, when := range []delta.When{earlier, delta.AtPosition(source)} {
				if s, err := w.snapshot(when); (err == nil) != want[i] {
					t.Errorf("%s, %+v: point %d: %v", name, limits, i, err)
				} else if err == nil {
					w.verify(s)
				}
			}
		}
	}
}

func TestAnAwaitedPointSurvivesACrashDuringAPause(t *testing.T) {
	for _, idle := range []time.Duration{0, 2 * time.Second} {
		w, id := withFile(t)
		w.overwrite(id, 1)
		good := delta.AtPosition(w.pos())
		if w.tick(idle); idle == 0 { // only its selection makes it a restore point
			w.wantPoint(good).Close()
		}
		w.write(id, 0, 10)
		w.must(w.follow())
		w.free = 0
		w.must(errors.Join(w.a.WaitFor(w.Context(), *good.Pos), w.a.mirror.close()))
		w.free = 1 << 40
		w.open()
		w.must(w.follow())
		w.wantPoint(good)
		w.wantPoint(delta.At(w.now.Unix()))
	}
}

func TestAChangeOfVolumesKeepsTheSourceOfAPatch(t *testing.T) {
	w, id := withFile(t)
	w.overwrite(id, 2)
	source := w.pos()
	w.a.cfg.Staging = func() delta.Staging { return delta.Staging{Present: true, Source: &source} }
	if _, err := w.a.reconcile(&Replica{Volumes: []string{"other"}}); !errors.As(err, new(pause)) {
		t.Errorf("the recorder does not pause: %v", err)
	}
	w.wantPoint(delta.AtPosition(source))
}

func TestABookmarkIsListedOnlyWhenItIsOnDisk(t *testing.T) {
	w, id := withFile(t)
	w.overwrite(id, 1)
	w.write(id, 0, 10)
	w.must(w.follow())
	w.free = 0
	w.between = func() {
		if w.a.Status().Phase == Paused {
			w.cancel()
		}
	}
	w.do(*replication.BookmarkOf("good", w.now.UnixNano()))
	if w.follow() == nil {
		t.Fatal("the archive has not paused")
	}
	if listed := w.a.Status().Bookmarks; len(listed) != 0 {
		t.Errorf("bookmarks during the pause: %v", listed)
	}
	w.free = 1 << 40
	w.must(w.a.WaitFor(w.Context(), w.pos()))
	if listed := w.a.Status().Bookmarks; len(listed) != 1 {
		t.Errorf("bookmarks after the pause: %v", listed)
	}
}
