package nstest

import (
	"os"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestUnmountWaitsForTheLastOpenFile(t *testing.T) {
	dir := t.TempDir()
	if err := unix.Mount("hanode-test", dir, "tmpfs", 0, "size=64k"); err != nil {
		t.Skipf("needs root: mounts a tmpfs: %v", err)
	}
	t.Cleanup(func() { unix.Unmount(dir, unix.MNT_DETACH) })
	f, err := os.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	var closing atomic.Bool
	time.AfterFunc(50*time.Millisecond, func() { closing.Store(true); f.Close() })
	if err := Unmount(dir); err != nil {
		t.Fatal(err)
	}
	if !closing.Load() {
		t.Error("the file system was unmounted while a file was open")
	}
	if err := Unmount(dir); err != unix.EINVAL {
		t.Errorf("second unmount: got %v, want EINVAL", err)
	}
}
