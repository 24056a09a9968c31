package world

import (
	"errors"
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

func TestAHostCannotReachTheUnitsOfARealNode(t *testing.T) {
	runtime.LockOSThread() // the thread and its namespaces end with the test
	if err := unix.Unshare(unix.CLONE_NEWNS | unix.CLONE_NEWUTS); err != nil {
		t.Skip("needs root: ", err)
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
	must(unix.Mount("tmpfs", "/sys/fs/cgroup", "tmpfs", 0, ""))
	hidden := map[string]bool{
		"/sys/fs/cgroup/hanode.slice/hanode-a.slice":         true,
		"/sys/fs/cgroup/unified/hanode.slice/hanode-a.slice": true,
		"/sys/fs/cgroup/user.slice/lab":                      false,
	}
	for dir := range hidden {
		must(os.MkdirAll(dir, 0o755))
	}
	_, err := setupHost(hostSetup{Hostname: "a"})
	must(err)
	for dir, want := range hidden {
		if _, err := os.Stat(dir); errors.Is(err, os.ErrNotExist) != want {
			t.Errorf("%s: stat returned %v, want hidden = %v", dir, err, want)
		}
	}
}
