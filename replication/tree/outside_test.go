package tree

import (
	"errors"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication"
)

// stampedTree is a protected tree with one file, at the root of its own file system.
func stampedTree(t *testing.T) (tr *Tree, dir string, ok func(...error)) {
	ok = func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	dir = t.TempDir()
	if err := unix.Mount("hanode-test", dir, "tmpfs", 0, "mode=0700"); err != nil {
		t.Skip("cannot mount: ", err)
	}
	t.Cleanup(func() { ok(Unprotect(dir), unix.Unmount(dir, unix.MNT_DETACH)) })
	if err := Make(dir); errors.Is(err, unix.EOPNOTSUPP) {
		t.Skip(err)
	}
	ok(new(Inspection).Accept(dir, true), Protect(dir))
	f, err := Writable(dir)
	if errors.Is(err, unix.ENOSYS) {
		t.Skip(err)
	}
	ok(err)
	tr, err = Open(f.Name(), Options{Path: dir})
	ok(err)
	t.Cleanup(func() { tr.Close(); f.Close() })
	_, err = tr.Apply(&replication.Op{Kind: replication.Create, ID: 2, Parent: rootID, Name: "f", Mode: unix.S_IFREG | 0o600})
	ok(err, tr.Settle())
	return tr, dir, ok
}

func wantChanged(t *testing.T, dir, when string, want int) {
	t.Helper()
	if in, err := Inspect(t.Context(), dir); err != nil || in.Unstamped || in.Changed != want {
		t.Errorf("%s: found %+v (%v), want %d changes", when, in, err, want)
	}
}

// backdate makes the stamp look as if the tree had been idle.
func (s *stamper) backdate() { s.update(func(x *replication.Stamp) { x.At -= int64(time.Hour) }) }

// The tree stays open, so the stamp is what a crash would leave.
func TestTheStampCoversOwnChangesAfterACrash(t *testing.T) {
	tr, dir, ok := stampedTree(t)
	for _, step := range []struct {
		name string
		do   func() error
	}{
		{"write", func() error {
			_, err := tr.Apply(&replication.Op{Kind: replication.Write, ID: 2, Data: []byte("x"), Time: 5})
			return err
		}},
		{"flush", tr.FlushTimes},
		{"snapshot", func() error { return tr.TakeSnapshot(t.Context()) }},
		{"unplace", func() error { tr.Unsettle(); return tr.Unplace(rootID, "f") }},
		{"place", func() error { return tr.Place(2, rootID, "g") }},
		{"rollback", func() error { return tr.Rollback(t.Context(), func() {}) }},
		{"drop", tr.DropSnapshot},
	} {
		tr.stamper.backdate()
		ok(step.do())
		wantChanged(t, dir, step.name, 0)
	}
	ok(unix.Unmount(dir, unix.MNT_DETACH)) // as a reboot does
	time.Sleep(300 * time.Millisecond)
	ok(os.WriteFile(dir+"/tree/f", []byte("y"), 0))
	wantChanged(t, dir, "another program", 1)

	stamp, err := loadStamp(dir)
	ok(err)
	stamp.Truncating = []FileID{2}
	ok(storeStamp(dir, *stamp))
	wantChanged(t, dir, "an interrupted truncation", 0)
}

func TestAWriteThatOutlivesItsServerIsNoOutsideChange(t *testing.T) {
	tr, dir, ok := stampedTree(t)
	tr.stamper.backdate()
	ok(Unprotect(dir))
	wantChanged(t, dir, "under protection", 0)
	ok(os.Chmod(dir+"/tree/f", 0o644))
	wantChanged(t, dir, "without protection", 1)
}

func TestAReadOnlyDiskIsNotMistakenForAProtection(t *testing.T) {
	tr, dir, ok := stampedTree(t)
	ok(tr.Close(), Unprotect(dir), unix.Mount("", dir, "", unix.MS_REMOUNT|unix.MS_RDONLY|unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOATIME|unix.MS_NODIRATIME, ""))
	if Protected(dir) || !ReadOnly(dir) {
		t.Errorf("protected: %v, read-only: %v", Protected(dir), ReadOnly(dir))
	}
	if ok(Protect(dir)); !ReadOnly(dir) {
		t.Error("the protection hides that the disk is read-only")
	}
}
