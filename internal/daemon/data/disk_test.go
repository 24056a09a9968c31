package data

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/test/faultfs"
	"github.com/hanode/hanode/internal/test/sysfault"
)

func TestAStandbySaysWhatIsWrongWithTheDiskOfItsCopy(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root, for a file system of its own")
	}
	disk := t.TempDir()
	header := filepath.Join(disk, "header")
	var said []string
	look := func() { why, _ := unfitDisk(disk); said = append(said, why) }
	err := unix.Mount("tmpfs", disk, "tmpfs", 0, "size=32m")
	defer unix.Unmount(disk, unix.MNT_DETACH)
	look()
	err = errors.Join(err, os.WriteFile(header, []byte("x"), 0o600))
	look()
	err = errors.Join(err, os.WriteFile(filepath.Join(disk, "other"), make([]byte, 30<<20), 0o600))
	look()
	err = errors.Join(err, os.MkdirAll(filepath.Join(disk, "limbo", "preserved"), 0o700)) // a rollback frees space
	look()
	err = errors.Join(err, os.Remove(filepath.Join(disk, "other")), unix.Mount("", disk, "", unix.MS_REMOUNT|unix.MS_RDONLY, ""))
	look()
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []string{"is missing", "", "is full", "", "is read-only"} {
		if want == "" && said[i] != "" || !strings.Contains(said[i], want) {
			t.Errorf("look %d: %q, want %q", i, said[i], want)
		}
	}
}

func TestAFileSystemThatHasShutDownIsUnfit(t *testing.T) {
	disk := faultfs.NewExt4(t, 64<<20)
	if err := os.WriteFile(filepath.Join(disk.Dir, "header"), []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	disk.Cut(func(string) bool { return true }, true)
	if why, _ := unfitDisk(disk.Dir); !strings.Contains(why, unix.EIO.Error()) {
		t.Errorf("got %q", why)
	}
}

func TestCheckingADiskLeavesNoFileOpen(t *testing.T) {
	r := newRig(t)
	dir := r.writeHeader("5e")
	r.wantFault("^statfs", func() error { why, _ := unfitDisk(dir); return errors.New(why) })
	r.equal("open files", sysfault.OpenFiles(dir), "[]")
}

func TestAStandbyWaitsForTheActiveNodeToNoticeFreedSpace(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root, for a file system of its own")
	}
	withRig(t, func(r *rig) {
		dir := r.writeHeader("5e")
		r.must(unix.Mount("tmpfs", dir, "tmpfs", 0, "size=32m"))
		defer unix.Unmount(dir, unix.MNT_DETACH)
		r.must(os.WriteFile(dir+"/header", make([]byte, 30<<20), 0o600))
		r.wantText(r.v.Unkeepable(), "is full")
		r.must(os.Truncate(dir+"/header", 1))
		r.pass(3 * time.Second) // less than spaceLasts
		r.wantText(r.v.Unkeepable(), "was full")
		r.pass(time.Second)
		r.equal("obstacle", r.v.Unkeepable(), "")
	})
}
