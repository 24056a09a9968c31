package tree

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/replication"
)

// mountTmpfs mounts memory on a directory of its own.
func mountTmpfs(t testing.TB) string {
	t.Helper()
	return mounted(t, "tmpfs", tmpfsOn)
}

func tmpfsOn(dir string) error {
	return unix.Mount("hanode-test", dir, "tmpfs", 0, "size=512m,mode=0700")
}

// mountExt4 mounts an ext4 of 256 MiB, mountXfs an xfs of 320 MiB.
func mountExt4(t testing.TB) string { return mountImage(t, 256<<20, "mkfs.ext4", "-q", "-F") }
func mountXfs(t testing.TB) string  { return mountImage(t, 320<<20, "mkfs.xfs", "-q", "-f") }

// mountImage mounts a file system that is made in memory, by a loop device.
func mountImage(t testing.TB, size int64, mkfs ...string) string {
	t.Helper()
	for _, tool := range []string{mkfs[0], "mount"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skipf("it cannot be made here: %v", err)
		}
	}
	detach := func(dir string) error { return unix.Unmount(dir, unix.MNT_DETACH) }
	hold := mountedWithUnmount(t, "tmpfs", detach, tmpfsOn) // the loop device keeps it busy for as long as any process has the device open
	img := filepath.Join(hold, "disk.img")
	if err := os.WriteFile(img, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(img, size); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command(mkfs[0], append(mkfs[1:], img)...).CombinedOutput(); err != nil {
		t.Skipf("%s: %v: %s", mkfs[0], err, out)
	}
	return mounted(t, mkfs[0]+" by a loop device", func(dir string) error {
		if out, err := exec.Command("mount", "-o", "loop", img, dir).CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
}

func mounted(t testing.TB, what string, mount func(dir string) error) string {
	t.Helper()
	return mountedWithUnmount(t, what, nstest.Unmount, mount)
}

func mountedWithUnmount(t testing.TB, what string, unmount, mount func(dir string) error) string {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("file ids and file handles need root")
	}
	dir, err := os.MkdirTemp("", "hanode-tree-")
	if err != nil {
		t.Fatal(err)
	}
	if err := mount(dir); err != nil {
		os.Remove(dir)
		t.Skipf("%s: %v", what, err)
	}
	t.Cleanup(func() {
		if err := unmount(dir); err != nil {
			t.Errorf("unmount %s of %s: %v", what, dir, err)
			unix.Unmount(dir, unix.MNT_DETACH)
		}
		os.Remove(dir)
	})
	return dir
}

// failer is a test, or one round of a test that is shrunk.
type failer interface {
	Helper()
	Fatal(args ...any)
	Fatalf(format string, args ...any)
}

// onEach runs a test on each file system that there is.
func onEach(t *testing.T, fn func(t *testing.T, disk string)) {
	for name, mount := range map[string]func(testing.TB) string{"tmpfs": mountTmpfs, "ext4": mountExt4} {
		t.Run(name, func(t *testing.T) { fn(t, mount(t)) })
	}
}

// newTree makes a volume in a directory of the disk.
func newTree(t testing.TB, dir string) *Tree {
	t.Helper()
	if err := Make(dir); err != nil {
		t.Fatal(err)
	}
	return openTree(t, dir, Options{})
}

func openTree(t testing.TB, dir string, opt Options) *Tree {
	t.Helper()
	tr, err := Open(dir, opt)
	if err != nil {
		t.Fatal(err)
	}
	closed := false
	t.Cleanup(func() {
		if !closed {
			tr.Close()
		}
	})
	return tr
}

// What others write to the disk counts at once: an operation that fits no more is refused before it is replicated.
func TestADiskThatOthersFillIsFull(t *testing.T) {
	disk := mountExt4(t)
	tr := newTree(t, filepath.Join(disk, "v"))
	_, err := tr.Apply(&replication.Op{Kind: replication.Create, ID: 2, Parent: 1, Name: "a", Mode: unix.S_IFREG | 0o644})
	must(t, err)
	write := &replication.Op{Kind: replication.Write, ID: 2, Data: make([]byte, 1<<20)}
	must(t, tr.Reserve(write))
	f, err := os.Create(filepath.Join(disk, "log"))
	must(t, err)
	defer f.Close()
	for err == nil {
		_, err = f.Write(write.Data)
	}
	for range 30 { // far less than half of what was free before
		if tr.Reserve(write) == unix.ENOSPC {
			return
		}
		time.Sleep(time.Millisecond)
	}
	t.Error("a full disk has room")
}
