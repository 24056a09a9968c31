package archive

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/delta"
)

var discard = slog.New(slog.DiscardHandler)

const root = replication.RootID

// withFile returns a world whose recorder follows a volume with one file.
func withFile(t *testing.T) (*world, replication.FileID) {
	w := newWorld(t, 1, filepath.Join(t.TempDir(), "archive"))
	id := w.create(root, "file", unix.S_IFREG|0o644)
	w.write(id, 0, 100_000)
	w.must(w.follow())
	return w, id
}

// overwrite makes one delta file of 100 kB for each of n seconds, and returns the first of those seconds.
func (w *world) overwrite(id replication.FileID, n int) int64 {
	first := w.now.Unix() + 1
	for range n {
		w.tick(time.Second)
		w.write(id, 0, 100_000)
		w.must(w.follow())
		w.must(w.flush())
		w.a.maintain()
	}
	return first
}

func (w *world) wantMiss(when delta.When, kind delta.MissKind) {
	w.Helper()
	var miss *delta.Miss
	if _, err := w.snapshot(when); !errors.As(err, &miss) || miss.Kind != kind {
		w.Fatalf("got %v, want a miss of kind %d", err, kind)
	}
}

func (w *world) wantPoint(when delta.When) *Snapshot {
	w.Helper()
	s, err := w.snapshot(when)
	w.must(err)
	w.verify(s)
	return s
}

// wantPause expects the recorder to wait for the given reason.
func (w *world) wantPause(words string) {
	w.Helper()
	ctx, cancel := context.WithCancel(w.Context())
	cancel()
	s := &session{a: w.a, ctx: ctx, feed: w.feed, resets: w.a.resets}
	s.change(w.a.flush)
	if st := w.a.Status(); st.Phase != Paused || !strings.Contains(st.Why, words) {
		w.Fatalf("the archive is %s (%s), want a pause with %q", st.Phase, st.Why, words)
	}
}

func (w *world) filesIn(dir string) (n int) {
	filepath.WalkDir(w.a.path(dir), func(_ string, e os.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			n++
		}
		return err
	})
	return n
}

func TestRetentionCountsRunningTimeAndFreesDeletedFiles(t *testing.T) {
	w, id := withFile(t)
	w.a.SetLimits(Limits{Keep: time.Minute, MinFree: 1})
	first := w.overwrite(id, 3)
	w.tick(time.Second)
	w.do(replication.Op{Kind: replication.Unlink, ID: id, Parent: root, Name: "file"})
	w.must(w.follow())
	w.must(w.flush())

	w.now = w.now.Add(48 * time.Hour)
	w.must(w.follow())
	w.a.maintain()
	s := w.wantPoint(delta.At(first))
	w.uptime += time.Hour
	w.a.maintain()
	w.verify(s)
	s.Close()
	w.a.maintain()
	w.wantMiss(delta.At(first), delta.TooEarly)
	if st := w.a.Status(); w.filesIn(deltasName)+w.filesIn(dataName) > 0 || st.HistoryBytes != 0 || st.Short != "" {
		t.Errorf("%d delta files and %d contents are left: %+v", w.filesIn(deltasName), w.filesIn(dataName), st)
	}
	w.a.mirror.db.Close() // the expiry may not have been committed
	w.open()
	w.wantMiss(delta.At(first), delta.TooEarly)
}

func TestMaxSizeExpiresEarlyUnlessASnapshotIsOpen(t *testing.T) {
	w, id := withFile(t)
	w.a.SetLimits(Limits{Keep: time.Hour, MaxSize: 350_000, MinFree: 1})
	first := w.overwrite(id, 6)
	w.wantMiss(delta.At(first), delta.TooEarly)
	if st := w.a.Status(); !strings.Contains(st.Short, "max_size") || st.HistoryBytes > 350_000 {
		t.Fatalf("%+v", st)
	}
	s := w.wantPoint(delta.At(first + 3))
	w.overwrite(id, 1)
	if st := w.a.Status(); !strings.Contains(st.Tight, "an open snapshot") || st.Expiring < s.Point.File {
		t.Errorf("while the snapshot is open: %+v", st)
	}
	w.verify(s)
	s.Close()
	w.overwrite(id, 2)
	if st := w.a.Status(); len(st.Gaps) > 0 || st.HistoryBytes > 350_000 {
		t.Errorf("after it was closed: %+v", st)
	}
}

func TestBelowMinFreeTheArchiveGivesWay(t *testing.T) {
	for _, shared := range []bool{false, true} {
		w, id := withFile(t)
		w.a.SetLimits(Limits{Keep: time.Hour, MinFree: 100 << 20, Shared: shared})
		first := w.overwrite(id, 3)
		reader, drill := w.wantPoint(delta.At(first)), w.wantPoint(delta.At(first))
		_, err := drill.Scratch()
		w.must(err)
		w.free = 50<<20 - w.a.historyBytes
		if shared { // only the mirror frees enough
			w.free--
		}
		w.uptime += delta.Grace
		w.a.maintain()
		if drill.Err() == nil || reader.Err() != nil || w.filesIn(deltasName) != 3 {
			t.Fatalf("the writable snapshot must go first: %v, %v, %d delta files", drill.Err(), reader.Err(), w.filesIn(deltasName))
		}
		w.a.maintain()
		if _, err := reader.Inode(delta.Root(1)); err == nil || w.filesIn(deltasName) != 0 || (w.filesIn(dataName) == 0) != shared {
			t.Fatalf("shared %v: %v, %d delta files, %d contents", shared, err, w.filesIn(deltasName), w.filesIn(dataName))
		}
		w.wantPause("more free space")
		w.free = 1 << 40
		w.wantPoint(delta.At(w.overwrite(id, 3) + 1))
	}
}

func TestAFailedFlushIsCompletedLater(t *testing.T) {
	w, id := withFile(t)
	first := w.overwrite(id, 2)
	before := w.wantPoint(delta.When{})
	w.a.cfg.step = func(name string) error {
		if name == "mirror" {
			return unix.ENOSPC
		}
		return nil
	}
	w.tick(time.Second)
	w.write(id, 0, 50_000)
	w.must(w.follow())
	w.wantPause("no space left")
	w.verify(before)
	w.wantPoint(delta.At(first))
	w.a.cfg.step = nil
	w.overwrite(id, 2)
	for second := first; second <= w.now.Unix(); second++ {
		w.wantPoint(delta.At(second))
	}
}

func (w *world) flip(path string, off int64) {
	b, err := os.ReadFile(path)
	w.must(err)
	b[off] ^= 1
	w.must(os.WriteFile(path, b, 0o600))
}

func (w *world) scrub() error {
	w.a.cfg.Limits.Scrub = time.Second
	w.uptime += time.Second
	w.a.countTime()
	return w.session.scrubIfDue()
}

func TestScrubEndsTheArchiveAtADamagedIndex(t *testing.T) {
	w, id := withFile(t)
	first := w.overwrite(id, 4)
	w.must(os.Truncate(w.a.deltaPath(w.a.files[1].No), 5000))
	w.must(w.scrub())
	if st := w.a.Status(); st.Damaged == "" {
		t.Error("no damage is reported")
	}
	w.wantMiss(delta.At(first+1), delta.TooEarly)
	w.wantPoint(delta.At(first + 2))
	w.uptime += w.cfg.Limits.Keep // until then, another node could supply the lost restore points
	if w.must(w.scrub()); w.a.Status().Damaged != "" {
		t.Error("a clean scrub did not end the report")
	}
}

func TestScrubRepairsTheMirror(t *testing.T) {
	w, id := withFile(t)
	w.overwrite(id, 1)
	n, _ := w.a.mirror.Inode(delta.Root(1).With(id))
	w.flip(w.a.mirror.path(n.Content), 70_000)
	if w.must(w.scrub()); !strings.Contains(w.a.Status().Damaged, "repaired from this node's replica") {
		t.Fatalf("%+v", w.a.Status())
	}
	w.wantPoint(delta.When{})

	w.a.pending.PutSlot(delta.Block{Content: n.Content}, delta.Zeros) // wrong, but with a valid checksum
	w.must(store{w.a}.SetInode(delta.Root(1).With(id), n))
	w.must(w.flush())
	if err := w.scrub(); err != errRestart || !strings.Contains(w.a.Status().Damaged, `"/file"`) {
		t.Fatalf("%v, %q", err, w.a.Status().Damaged)
	}
	w.session = nil
	w.must(w.follow())
	w.wantPoint(delta.When{})
}

func TestTimesDuringARewindSelectTheStateBeforeIt(t *testing.T) {
	w, id := withFile(t)
	w.overwrite(id, 1)
	w.do(*replication.BookmarkOf("before-rewind-1", w.now.UnixNano()))
	before, began := w.pos(), w.now.Unix()
	dir := w.create(root, replication.RewindDir, unix.S_IFDIR|0o700)
	w.overwrite(id, 3)
	w.do(replication.Op{Kind: replication.Write, ID: id, Data: []byte("old"), Time: 1e9})
	w.must(w.follow())
	if s := w.wantPoint(delta.When{}); s.Point.Pos != before {
		t.Errorf("during the rewind, the latest point is %v, want %v", s.Point.Pos, before)
	}
	w.do(replication.Op{Kind: replication.Rmdir, ID: dir, Parent: root, Name: replication.RewindDir})
	after := w.pos()
	w.overwrite(id, 1)
	for second, want := began+1, before; second <= w.now.Unix(); second++ {
		if second == w.now.Unix() {
			want = after
		}
		if s := w.wantPoint(delta.At(second)); s.Point.Pos != want {
			t.Errorf("second %d selects %v, want %v", second-began, s.Point.Pos, want)
		}
	}
	d, err := w.wantPoint(delta.When{Bookmark: "before-rewind-1"}).Diff(t.Context())
	w.must(err)
	if !slices.ContainsFunc(d.Inodes, func(c delta.InodeChange) bool { return c.ID == id && slices.Equal(c.Blocks, []delta.Extent{{To: 25}}) }) {
		t.Errorf("the diff lacks the blocks of the file: %+v", d)
	}
}

func TestFindTellsWhatHappenedToAPath(t *testing.T) {
	w, id := withFile(t)
	other := w.lastID + 1
	for _, op := range []replication.Op{
		{Kind: replication.Write, ID: id, Data: []byte("x")},
		{Kind: replication.SetAttr, ID: id, Valid: replication.ValidMode, Mode: 0o600},
		{Kind: replication.Rename, ID: id, Parent: root, Name: "file", NewParent: root, NewName: "old"},
		{Kind: replication.Create, ID: other, Parent: root, Name: "file", Mode: unix.S_IFREG},
		{Kind: replication.Rename, ID: id, Parent: root, Name: "old", NewParent: root, NewName: "file", Before: other},
		{Kind: replication.Link, ID: id, Parent: root, Name: "link"},
		{Kind: replication.Unlink, ID: id, Parent: root, Name: "file"},
	} {
		w.tick(time.Second)
		w.do(op)
		if w.must(w.follow()); op.Kind == replication.Rename {
			w.must(w.flush())
		}
	}
	w.a.setPhase(Waiting, "")
	h, err := w.a.Find(t.Context(), 1, []string{"file"}, 10)
	w.must(err)
	var got []string
	for _, c := range h.Changes {
		got = append(got, fmt.Sprint(w.now.Unix()-c.Before.Time.Unix(), " ", c.Kind, c.MovedTo))
	}
	if want := []string{"0 deleted", "1 attributes", "2 replaced", "3 created", "4 movedold", "5 attributes", "6 modified"}; !slices.Equal(got, want) || h.Exists || h.More {
		t.Errorf("got %q, want %q (%+v)", got, want, h)
	}
	if h, _ := w.a.Find(t.Context(), 1, []string{"file"}, 2); len(h.Changes) != 2 || !h.More {
		t.Errorf("with a limit: %+v", h)
	}
}

func TestAnArchiveNeverTouchesOtherFiles(t *testing.T) {
	dir := t.TempDir()
	foreign := filepath.Join(dir, dataName)
	if err := os.WriteFile(foreign, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(Config{Dir: dir, Service: "db"}); err == nil || !strings.Contains(err.Error(), "not empty") {
		t.Errorf("Open returned %v", err)
	}
	if err := errors.Join(Delete(dir, "db"), os.Remove(foreign)); err != nil {
		t.Fatal(err)
	}
	a, err := Open(Config{Dir: dir, Service: "db"})
	if err != nil {
		t.Fatal(err)
	}
	a.Close()
	if _, err := Open(Config{Dir: dir, Service: "web"}); err == nil {
		t.Error("another service opened the archive")
	}
	Delete(dir, "db")
	if _, err := os.Stat(dir); !os.IsNotExist(err) {
		t.Errorf("after Delete: %v", err)
	}
}

func TestFindFollowsAMovedDirectory(t *testing.T) {
	w, _ := withFile(t)
	dir := w.create(root, "reports", unix.S_IFDIR|0o755)
	id := w.create(dir, "q3", unix.S_IFREG|0o644)
	w.do(replication.Op{Kind: replication.Link, ID: id, Parent: root, Name: "link"})
	for _, op := range []replication.Op{
		{Kind: replication.Rename, ID: dir, Parent: root, Name: "reports", NewParent: root, NewName: "old"},
		{Kind: replication.Unlink, ID: id, Parent: dir, Name: "q3"},
	} {
		w.tick(1200 * time.Millisecond)
		w.do(op)
	}
	w.do(replication.Op{Kind: replication.Rmdir, ID: dir, Parent: root, Name: "old"})
	w.must(w.follow())
	w.a.setPhase(Waiting, "")
	h, err := w.a.Find(t.Context(), 1, []string{"reports", "q3"}, 10)
	if w.must(err); len(h.Changes) == 0 || h.Changes[0].Kind != "moved" || h.Changes[0].MovedTo != "old/q3" {
		t.Errorf("%+v", h)
	}
}

func TestFindSeesAWriteWhoseMtimeWasSetBack(t *testing.T) {
	w, id := withFile(t)
	was, _ := w.tree.Stat(id)
	w.overwrite(id, 1)
	w.do(replication.Op{Kind: replication.SetAttr, ID: id, Valid: replication.ValidMtime, Time: was.Mtime, Off: w.now.UnixNano()})
	w.must(w.follow())
	w.a.setPhase(Waiting, "")
	if h, err := w.a.Find(t.Context(), 1, []string{"file"}, 1); len(h.Changes) == 0 || h.Changes[0].Kind != "modified" {
		t.Errorf("%+v, %v", h, err)
	}
}
