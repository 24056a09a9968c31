package nstest

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// SmallDisk mounts a file system of 4 MiB. Each call of fill takes all of its free blocks and inodes.
func SmallDisk(t testing.TB) (dir string, fill func()) {
	t.Helper()
	dir = t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=4m,nr_inodes=64"); err != nil {
		t.Skip("needs root: mount a small tmpfs: " + err.Error())
	}
	t.Cleanup(func() {
		if err := Unmount(dir); err != nil {
			t.Errorf("unmount %s: %v", dir, err)
		}
	})
	filler, err := os.Create(dir + "/filler")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { filler.Close() })
	zeros := make([]byte, 5<<20)
	return dir, func() {
		t.Helper()
		if _, err := filler.Write(zeros); !errors.Is(err, unix.ENOSPC) {
			t.Fatalf("%s is not full: %v", dir, err)
		}
		for range 64 {
			if _, err := os.MkdirTemp(dir, "filler"); err != nil {
				return
			}
		}
	}
}
