package archive

import (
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
