package archive

import (
	"bytes"
	"context"
	"errors"
	"fmt"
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

// pair is a world with a second archive of the same stream, which flushes at other moments.
type pair struct {
	*world
	other        *Archive
	otherSession *session
	otherCancel  context.CancelFunc
	live         replication.FileID
	points       delta.Timeline
	copies       int
}

// The contents of the two files of a pair.
const liveContent, deletedContent = 1, 2

func newPair(t *testing.T) *pair {
	w, id := withFile(t)
	p := &pair{world: w, live: id}
	cfg := w.cfg
	cfg.Dir = t.TempDir()
	var err error
	p.other, err = Open(cfg)
	w.must(err)
	t.Cleanup(func() { p.other.mirror.close() })
	p.sync()
	gone := w.create(root, "gone", unix.S_IFREG|0o644)
	w.write(gone, 0, 50_000)
	w.overwrite(id, 2)
	w.do(replication.Op{Kind: replication.Unlink, ID: gone, Parent: root, Name: "gone"})
	w.overwrite(id, 2)
	w.tick(10 * time.Second)
	p.sync()
	p.points = slices.Clone(w.a.timeline())
	return p
}

func (p *pair) swap() {
	p.cancel, p.otherCancel = p.otherCancel, p.cancel
	p.a, p.other, p.session, p.otherSession = p.other, p.a, p.otherSession, p.session
}

func (p *pair) sync() {
	p.swap()
	p.must(p.follow())
	p.must(p.flush())
	p.a.maintain()
	p.swap()
}

func (p *pair) repair() error {
	p.other.setPhase(Waiting, "")
	p.a.maintain()
	return p.a.Repair(p.Context(), []Peer{{"b", func(q Fetch) (Fetched, error) {
		if q.Begin {
			p.copies++
		}
		return p.other.Serve(p.Context(), q)
	}}})
}

// unreadable counts the restore points that cannot be read. Wrong data fails the test.
func (p *pair) unreadable() (n int) {
	p.Helper()
	for _, point := range p.points {
		s, err := p.snapshot(delta.AtPosition(point.Pos))
		if err == nil {
			var got string
			if got, err = readState(s); err == nil && got != p.states[point.Pos] {
				p.Fatalf("the restore point %v has wrong data", point.Pos)
			} else if (err != nil) != (s.Failure() != nil) {
				p.Fatalf("a read returned %v, but the snapshot reports %v", err, s.Failure())
			}
			s.Close()
		}
		if err != nil {
			n++
		}
	}
	return n
}

func (p *pair) wantRepaired() {
	p.Helper()
	if n, st := p.unreadable(), p.a.Status(); n > 0 || st.NeedsRepair || !strings.Contains(st.Damaged, "was repaired") {
		p.Fatalf("%d restore points are unreadable: %+v", n, st)
	}
}

func (w *world) whileClosed(change func()) {
	w.a.Close()
	change()
	w.open()
}

// replaceIn damages every copy of a text in a file.
func (w *world) replaceIn(path, old, new string) {
	b, err := os.ReadFile(path)
	w.must(err)
	w.must(os.WriteFile(path, bytes.ReplaceAll(b, []byte(old), []byte(new)), 0o600))
}

func TestDamageIsReportedAtTheFirstReadAndRepaired(t *testing.T) {
	second := func(p *pair) string { return p.a.deltaPath(p.a.files[1].No) }
	for name, c := range map[string]struct {
		copies int
		damage func(*pair)
	}{
		"live content":      {0, func(p *pair) { p.flip(p.a.mirror.path(liveContent), 70_000) }},
		"deleted content":   {0, func(p *pair) { p.flip(p.a.mirror.path(deletedContent), 100) }},
		"truncated content": {0, func(p *pair) { os.Truncate(p.a.mirror.path(deletedContent), 8192) }},
		"missing content":   {0, func(p *pair) { os.Remove(p.a.mirror.path(deletedContent)) }},
		"old block":         {0, func(p *pair) { p.flip(second(p), 5000) }},
		"frame header":      {0, func(p *pair) { p.flip(second(p), 0) }},
		"index":             {1, func(p *pair) { os.Truncate(second(p), 5000) }},
		"missing delta":     {1, func(p *pair) { os.Remove(second(p)) }},
		"file name":         {1, func(p *pair) { p.replaceIn(p.a.path(metaName), "file", "fild") }},
		"restore point":     {1, func(p *pair) { p.replaceIn(p.a.path(metaName), `"Section":1`, `"Section":0`) }},
		"truncated meta":    {1, func(p *pair) { os.Truncate(p.a.path(metaName), 9000) }},
		"empty meta":        {1, func(p *pair) { os.Truncate(p.a.path(metaName), 0) }},
		"oldest delta":      {1, func(p *pair) { os.Remove(p.a.deltaPath(p.a.files[0].No)) }},
		"missing deltas":    {1, func(p *pair) { os.RemoveAll(p.a.path(deltasName)) }},
		"missing meta":      {1, func(p *pair) { os.Remove(p.a.path(metaName)) }},
	} {
		t.Run(name, func(t *testing.T) {
			p := newPair(t)
			p.whileClosed(func() { c.damage(p) })
			if n, st := p.unreadable(), p.a.Status(); n == 0 || st.Damaged == "" || !st.NeedsRepair {
				t.Fatalf("%d restore points are unreadable: %+v", n, st)
			}
			p.must(p.repair())
			if p.wantRepaired(); p.copies != c.copies || len(p.other.snapshots) > 0 {
				t.Errorf("%d whole copies, and the source has %d snapshots open", p.copies, len(p.other.snapshots))
			}
			p.wantPoint(delta.At(p.overwrite(p.live, 3) + 1)).Close()
			p.whileClosed(func() {})
			p.wantRepaired()
			p.must(errors.Join(p.follow(), p.scrub(), p.scrub()))
			if st := p.a.Status(); st.Damaged != "" {
				t.Errorf("after a clean scrub: %s", st.Damaged)
			}
		})
	}
}

func TestNoDamagedByteOfMetaIsServed(t *testing.T) {
	p := newPair(t)
	for i := range 60 { // enough for branch pages
		p.create(root, fmt.Sprintf("%080d", i), unix.S_IFREG)
	}
	p.must(errors.Join(p.follow(), p.flush(), p.flush())) // bbolt may fall back to the previous commit
	p.points = slices.Clone(p.a.timeline()[len(p.a.points)-1:])
	f, err := os.OpenFile(p.a.path(metaName), os.O_RDWR, 0)
	p.must(err)
	defer f.Close()
	good, _ := os.ReadFile(f.Name())
	noticed := 0
	for range 200 * *seeds {
		off := 8192 + p.rnd.IntN(len(bytes.TrimRight(good, "\x00"))-8192)
		if p.rnd.IntN(2) == 0 {
			off = off&^4095 + p.rnd.IntN(80) // the header of a page, and its first elements
		}
		f.WriteAt([]byte{good[off] ^ 1<<p.rnd.IntN(8)}, int64(off))
		if p.unreadable() > 0 {
			if noticed++; !p.a.Status().NeedsRepair {
				t.Fatalf("the damage at offset %d was not reported", off)
			}
		}
		f.WriteAt(good[off:off+1], int64(off))
		p.a.damage.replaced()
	}
	if t.Log(noticed); noticed == 0 {
		t.Error("no damage was in a page in use")
	}
}

func TestScrubFindsDamageInDeletedFilesAndTwoArchivesRepairEachOther(t *testing.T) {
	p := newPair(t)
	for _, off := range []int64{100, 20_000} {
		p.flip(p.a.mirror.path(deletedContent), off)
		if p.must(p.scrub()); !p.a.Status().NeedsRepair {
			t.Fatal("the scrub found nothing")
		}
		p.swap()
	}
	for range 2 {
		p.must(p.repair())
		p.wantRepaired()
		p.swap()
	}
}

func TestOverwritingADamagedBlockDoesNotHideTheDamage(t *testing.T) {
	for _, size := range []int{delta.BlockSize, 10} {
		p := newPair(t)
		p.flip(p.a.mirror.path(liveContent), 100)
		p.write(p.live, 0, size)
		if err := p.follow(); err != nil { // the rest of the block has to come from the replica, while the service writes to it
			writes := 0
			p.between = func() {
				if writes++; writes < 8 {
					p.write(p.live, 20, size)
					p.uptime += workSlice
				}
			}
			p.must(p.follow())
			p.between = nil
		}
		p.wantPoint(delta.When{}).Close()
		if p.sync(); p.unreadable() != 1 {
			t.Fatalf("%d restore points are unreadable, want the one with the damaged block", p.unreadable())
		}
		p.must(p.repair())
		p.wantRepaired()
	}
}

func TestACopyNeverMakesAnArchiveWorse(t *testing.T) {
	for want, change := range map[string]func(*pair){
		"would lose the restore point": func(p *pair) { p.do(*replication.BookmarkOf("only-here", p.now.UnixNano())); p.must(p.follow()) },
		"does not have the deleted":    func(p *pair) { p.a.expireThrough(p.a.st.NextFile); p.other.expireThrough(p.other.st.NextFile) },
		"damaged too":                  func(p *pair) { p.flip(p.other.deltaPath(p.other.files[0].No), 5000) },
		"the file is damaged":          func(p *pair) { p.flip(p.other.mirror.path(liveContent), 5000) },
		"a snapshot is open":           func(p *pair) { p.wantPoint(delta.When{}) },
		"more free space":              func(p *pair) { p.free = p.cfg.Limits.MinFree + 1000 },
		"another history":              func(p *pair) { p.fork(2); p.sync() },
	} {
		p := newPair(t)
		os.Truncate(p.a.deltaPath(p.a.files[1].No), 5000)
		p.unreadable()
		change(p)
		before := p.unreadable()
		if err := p.repair(); err == nil || !strings.Contains(p.a.Status().Damaged, want) || p.unreadable() != before || p.filesIn(incomingName) > 0 {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// testdata/b047245f was written by that release. At the bookmark, the files "live" and "gone" held their names, 2000 times each.
// Then the first block of "live" was overwritten, and "gone" was deleted.
func TestAReleasedArchiveStaysReadableAndGainsChecksums(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "archive")
	if err := os.CopyFS(dir, os.DirFS("testdata/b047245f")); err != nil {
		t.Fatal(err)
	}
	w := newWorld(t, 1, dir)
	read := func(name string) (*delta.Inode, error) {
		s, err := w.snapshot(delta.When{Bookmark: "good"})
		w.must(err)
		defer s.Close()
		_, n, err := delta.Lookup(s, 1, []string{name})
		w.must(err)
		got := make([]byte, n.Size)
		if _, err = delta.ReadAt(s, n, got, 0); err == nil && string(got) != strings.Repeat(name, 2000) {
			t.Fatalf("%s has wrong content", name)
		}
		return n, err
	}
	for _, step := range []func(){func() {}, func() { w.must(w.follow()); w.must(w.session.scrubIfDue()) }, func() { w.whileClosed(func() {}) }} {
		step()
		for _, name := range []string{"live", "gone"} {
			_, err := read(name)
			w.must(err)
		}
	}
	n, _ := read("gone")
	before := w.a.Status().Damaged
	w.flip(w.a.mirror.path(n.Content), 5000)
	if _, err := read("gone"); before != "" || !errors.Is(err, errDamaged) {
		t.Errorf("the upgrade reported %q, and a read of a damaged block %v", before, err)
	}
}

func TestTheMarkerIsRepaired(t *testing.T) {
	p := newPair(t)
	for _, text := range []string{"", "hanXXXXXXXXnd archive 1\nservice db\n"} {
		p.whileClosed(func() { p.must(os.WriteFile(p.a.path(markerName), []byte(text), 0o600)) })
		if !p.a.hasMarker() || p.unreadable() > 0 || p.a.Status().Damaged == "" {
			t.Errorf("%q: %+v", text, p.a.Status())
		}
	}
	p.must(os.RemoveAll(p.cfg.Dir))
	p.unreadable()
	p.must(p.repair())
	p.whileClosed(func() {})
	p.wantRepaired()
	for _, text := range []string{marker("web"), "hanode rewind archive 2\n"} {
		p.must(os.WriteFile(p.a.path(markerName), []byte(text), 0o600))
		if _, err := CheckDir(p.cfg.Dir, "db"); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}

func TestUnreachableHistoryStillRepairsAnotherArchive(t *testing.T) {
	p := newPair(t)
	p.must(os.Truncate(p.a.deltaPath(p.a.files[len(p.a.files)-1].No), 5000))
	p.flip(p.other.mirror.path(deletedContent), 100)
	p.unreadable()
	if p.whileClosed(func() {}); p.repair() == nil {
		t.Fatal("a damaged archive was copied")
	}
	for range 2 {
		p.swap()
		p.must(p.repair())
		p.wantRepaired()
	}
}

func TestAMissingMetaDeletesNothingBeforeTheRepair(t *testing.T) {
	p := pairThatNeedsACopy(t)
	lost := p.unreadable()
	p.swap()
	p.cfg.Dir = p.a.cfg.Dir
	p.whileClosed(func() { p.must(os.Remove(p.a.path(metaName))) })
	if p.a.maintain(); p.filesIn(dataName) == 0 || p.filesIn(deltasName) == 0 {
		t.Error("the files were deleted")
	}
	if p.must(p.repair()); p.unreadable() != lost { // the source has lost its oldest points
		t.Errorf("%d restore points are unreadable, want %d", p.unreadable(), lost)
	}
}

func TestAForeignDirectoryIsNeverClaimed(t *testing.T) {
	p, dir := pairThatNeedsACopy(t), t.TempDir()
	p.must(errors.Join(os.Mkdir(dir+"/data", 0o700), os.Mkdir(dir+"/deltas", 0o700), os.WriteFile(dir+"/meta", []byte("notes"), 0o600)))
	p.must(Delete(dir, "db"))
	if _, err := CheckDir(dir, "db"); err == nil {
		t.Error("a directory with the same names was accepted or deleted")
	}
	p.must(os.WriteFile(p.a.path(markerName), []byte(marker("web")), 0o600))
	if p.repair() == nil || p.a.reset("test") == nil || p.a.hasMarker() {
		t.Error("the archive of another service was taken over")
	}
}

func TestACopyKeepsTheSourceOfAPatch(t *testing.T) {
	p := pairThatNeedsACopy(t)
	p.write(p.live, 0, 10)
	p.must(p.follow())
	source := p.pos()
	p.wantPoint(delta.AtPosition(source)).Close() // the other archive has no point within this second
	p.write(p.live, 0, 10)
	p.overwrite(p.live, 1)
	p.sync()
	p.a.cfg.Staging = func() delta.Staging { return delta.Staging{Present: true, Source: &source} }
	p.repair()
	p.wantPoint(delta.AtPosition(source)).Close()
	source = p.points[len(p.points)-1].Pos // both have this one
	p.must(p.repair())
}
