package archive

import (
	"errors"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/delta"
)

func TestATemporaryFileThatCannotFitLeavesAGapAndKeepsTheHistory(t *testing.T) {
	for _, kind := range []replication.Kind{replication.Unlink, replication.SetAttr} {
		w, id := withFile(t)
		first := w.overwrite(id, 3)
		w.free = w.cfg.Limits.MinFree + 200_000
		w.a.maintain()
		w.tick(time.Second)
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
