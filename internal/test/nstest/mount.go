package nstest

import (
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

// Tests must not run on the main thread. /proc/self shows that thread's namespaces, and the runtime parks it instead of
// ending it, so a test that unshared it would leave every later test with the wrong mount table.
func init() { runtime.LockOSThread() }

// HideDevices gives the calling test an empty /dev, in a mount namespace of its own thread.
func HideDevices(t *testing.T) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root: hides /dev in a mount namespace")
	}
	runtime.LockOSThread() // never unlocked, so the thread ends with the test
	if unix.Gettid() == os.Getpid() {
		t.Fatal("the test runs on the main thread")
	}
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		t.Skip(err)
	}
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		t.Fatal(err)
	}
	if err := unix.Mount("hanode-test", "/dev", "tmpfs", 0, ""); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { unix.Unmount("/dev", unix.MNT_DETACH) })
}
