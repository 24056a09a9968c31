package archive

import (
	"errors"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/delta"
)

func TestAnIOErrorInAnIndexDeletesNothing(t *testing.T) {
	for _, lasting := range []bool{false, true} {
		p := newPair(t)
		s := p.wantPoint(delta.AtPosition(p.points[0].Pos))
		p.a.cfg.step = func(name string) error {
			if name == "index" {
				return unix.EIO
			}
			return nil
		}
		if p.must(p.scrub()); p.a.Status().Damaged == "" || !p.a.Status().NeedsRepair {
			t.Fatal("the error was not reported")
		}
		p.verify(s)
		if s.Close(); !lasting {
			p.a.cfg.step = nil
		}
		p.must(p.repair())
		if p.a.cfg.step = nil; p.a.Status().NeedsRepair || p.unreadable() > 0 || (p.copies > 0) != lasting {
			t.Errorf("lasting=%v: %d copies, %+v", lasting, p.copies, p.a.Status())
		}
	}
}

// crashAfterRemovals stops the archive after it has deleted n files or directories.
func (w *world) crashAfterRemovals(n int) {
	w.a.cfg.step = func(name string) error {
		if name == "remove" {
			if n--; n <= 0 {
				return errCrash
			}
		}
		return nil
	}
}

func pairThatNeedsACopy(t *testing.T) *pair {
	p := newPair(t)
	p.must(os.Truncate(p.a.deltaPath(p.a.files[1].No), 5000))
	p.unreadable()
	return p
}

func TestOpenFinishesAnInterruptedSwap(t *testing.T) {
	for n := 1; n <= 4; n++ {
		p := pairThatNeedsACopy(t)
		p.crashAfterRemovals(n)
		if first, retry := p.repair(), p.repair(); first == nil || retry == nil {
			t.Fatalf("step %d: the repair succeeded", n)
		}
		if p.whileClosed(func() {}); p.unreadable() > 0 || p.a.Status().NeedsRepair || p.filesIn(incomingName) > 0 {
			t.Fatalf("step %d: %+v", n, p.a.Status())
		}
		p.wantPoint(delta.At(p.overwrite(p.live, 3) + 1))
	}
}

func TestARepairKeepsABookmarkThatWasSetDuringTheCopy(t *testing.T) {
	for _, name := range []string{"good", "backup-tape"} {
		p := pairThatNeedsACopy(t)
		p.a.cfg.Limits.Routine = []string{"backup-tape"}
		err := p.a.Repair(p.Context(), []Peer{{"b", func(q Fetch) (Fetched, error) {
			p.other.setPhase(Waiting, "")
			got, err := p.other.Serve(p.Context(), q)
			if q.Begin && (p.copies == 0 || name != "good") {
				p.copies++
				p.do(*replication.BookmarkOf(name, p.now.UnixNano()))
				p.overwrite(p.live, 2*offerLag)
				p.sync()
			}
			return got, err
		}}})
		p.must(err) // writes and backups do not prevent a repair
		p.wantRepaired()
		p.must(p.follow()) // records the bookmark of the backup again
		p.wantPoint(delta.When{Bookmark: name})
	}
}

func TestARepairKeepsTheOnlyCopyOfABackupsBookmark(t *testing.T) {
	p := pairThatNeedsACopy(t)
	p.a.cfg.Limits.Routine = []string{"backup-tape"}
	p.other.setPhase(Waiting, "")
	p.a.Repair(p.Context(), []Peer{{"b", func(q Fetch) (Fetched, error) {
		if q.Begin {
			p.do(*replication.BookmarkOf("backup-tape", p.now.UnixNano()))
			p.must(p.follow())
		}
		return p.other.Serve(p.Context(), q)
	}}})
	p.wantPoint(delta.When{Bookmark: "backup-tape"})
}

func TestAnUnreadableArchiveGivesItsSpaceToTheService(t *testing.T) {
	w, id := withFile(t)
	w.overwrite(id, 4)
	w.cfg.Limits.MinFree, w.cfg.Limits.Shared = 800_000, true
	w.whileClosed(func() { w.must(os.Truncate(w.a.path(metaName), 9000)) })
	for _, w.free = range []int64{500_000, 0} {
		w.tick(delta.Grace)
		w.a.maintain()
		if n := w.filesIn(dataName) + w.filesIn(deltasName); (n == 0) != (w.free == 0) {
			t.Errorf("%d files remain with %d bytes free", n, w.free)
		}
	}
}

func TestAnInterruptedResetIsNotDamage(t *testing.T) {
	for n := 1; n <= 3; n++ {
		w, id := withFile(t)
		w.overwrite(id, 2)
		w.crashAfterRemovals(n)
		if err := w.a.reset("of a test"); !errors.Is(err, errCrash) {
			t.Fatal(err)
		}
		if w.open(); w.a.Status().Damaged != "" || w.filesIn(dataName)+w.filesIn(deltasName) > 0 {
			t.Errorf("step %d: %+v", n, w.a.Status())
		}
	}
}

func TestSteadyHeavyWritesPauseTheRecorderOnce(t *testing.T) {
	const gb = 1 << 30
	w, _ := withFile(t)
	a := w.a
	a.cfg.space = func() (int64, int64, error) { return 30*gb - a.historyBytes, 100 * gb, nil }
	a.cfg.Limits.MinFree = 0
	// record adds a delta file every minute, and counts the minutes in which it could not.
	record := func(minutes int, bytes int64) (paused int) {
		for range minutes {
			if w.tick(time.Minute); a.makeSpace(bytes) != nil {
				paused++
				continue
			}
			a.appendPoint(delta.Point{Place: delta.Place{File: a.st.NextFile}})
			a.files = append(a.files, delta.File{No: a.st.NextFile, Bytes: bytes, Ended: a.st.Running, Volumes: 35 * gb})
			a.historyBytes += bytes
			a.st.NextFile++
		}
		return paused
	}
	if first, later := record(80, gb), record(240, gb); first != 40 || later != 0 {
		t.Errorf("it paused for %d minutes at first, and for %d later", first, later)
	}
	record(180, gb/10)
	before := a.st.NextFile
	if record(55, gb); a.files[0].No > before {
		t.Error("after the write rate fell, the state before a new rewrite was not protected")
	}
}
