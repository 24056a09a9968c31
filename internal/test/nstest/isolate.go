package nstest

import (
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

// PrivateMounts restarts the test binary in a mount namespace of its own, if it may create one.
// TestMain calls it before it runs the tests.
//
// A new mount namespace holds a copy of every mount that it can see. Without this, a test of another
// package that creates one would keep this package's FUSE connections and loop devices alive.
func PrivateMounts() {
	const marker = "HANODE_TEST_PRIVATE_MOUNTS"
	self, err := os.Executable()
	if err != nil || os.Getenv(marker) == self {
		return
	}
	runtime.LockOSThread() // the namespace belongs to this thread, which is the one that survives exec
	defer runtime.UnlockOSThread()
	if unix.Unshare(unix.CLONE_NEWNS) != nil {
		return // the tests that need to mount will skip
	}
	_ = unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, "") // fails in a chroot, where / is not a mount
	os.Setenv(marker, self)
	panic(unix.Exec(self, os.Args, os.Environ()))
}

// MemoryDir is t.TempDir in memory, if the machine has enough. On a disk, other tests can delay an fsync by seconds.
func MemoryDir(t testing.TB) string {
	// The first call of TempDir decides when all of its directories are removed: after what the caller starts next.
	onDisk := t.TempDir()
	var fs unix.Statfs_t
	if unix.Statfs("/dev/shm", &fs) != nil || fs.Bavail*uint64(fs.Bsize) < 1<<30 {
		return onDisk
	}
	dir, err := os.MkdirTemp("/dev/shm", "hanode-test-")
	if err != nil {
		return onDisk
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}
