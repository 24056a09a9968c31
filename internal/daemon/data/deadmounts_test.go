package data

import (
	"bufio"
	"os"
	"os/exec"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/mounts"
	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/sysfault"
)

func TestAMountThatOnlyAContainerStillHoldsIsDead(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: mounts file systems")
	}
	state, at := t.TempDir(), t.TempDir()
	container := exec.Command("unshare", "--mount", "--propagation=private", "sh", "-c", "echo; read line")
	find := func() (held []mounts.Foreign) {
		t.Helper()
		dead, err := NewDeadMounts(state).Find(map[string]string{at: "db"}) // each time as after a restart of the daemon
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range dead["db"] {
			if m.PID == container.Process.Pid { // other tests create mount namespaces too
				held = append(held, m)
			}
		}
		return held
	}
	deadVolume(t, at)
	in, _ := container.StdinPipe()
	out, _ := container.StdoutPipe()
	if err := container.Start(); err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	if _, err := bufio.NewReader(out).ReadString('\n'); err != nil {
		t.Skipf("needs a mount namespace: %v", container.Wait())
	}
	if got := find(); len(got) != 0 {
		t.Errorf("the volume is still mounted here, and reported as dead: %+v", got)
	}
	if err := unix.Unmount(at, unix.MNT_DETACH); err != nil {
		t.Fatal(err)
	}
	deadVolume(t, at) // the next volume server mounts it again
	for range 2 {
		if got := find(); len(got) != 1 || got[0].Point != at || got[0].Process != "sh" {
			t.Errorf("want the mount on %s held by sh, got %+v", at, got)
		}
	}
	in.Close()
	container.Wait()
	if got := find(); len(got) != 0 {
		t.Errorf("the container has exited: %+v", got)
	}
}

func TestTheSearchForDeadMountsReportsErrors(t *testing.T) {
	dir := t.TempDir()
	sysfault.Sweep{Skip: `^(open|readlink) /proc/\d| /sys/|^read |^readdir`}.Run(t, func(attempt sysfault.Attempt) {
		d := NewDeadMounts(dir)
		d.devices = map[string]string{"gone": "db"}
		attempt(func() error { return errOf(d.Find(nil)) })
	})
}

func TestOtherNamespacesAreNotSearchedWhileAVolumeIsMounted(t *testing.T) {
	nstest.NeedRoot(t)
	d, at := NewDeadMounts(t.TempDir()), t.TempDir()
	deadVolume(t, at)
	for range 2 {
		var err error
		calls := sysfault.Trace(t, func() { _, err = d.Find(map[string]string{at: "db"}) })
		if err != nil || slices.Contains(calls, "open /proc") {
			t.Errorf("the calls are %q: %v", calls, err)
		}
	}
}

func TestAReusedDeviceNumberIsNotADeadMount(t *testing.T) {
	nstest.NeedRoot(t)
	mount := func(at string) (number string) {
		deadVolume(t, at)
		all, err := mounts.List()
		if err != nil {
			t.Fatal(err)
		}
		return all[slices.IndexFunc(all, func(m mounts.Mount) bool { return m.Point == at })].Dev
	}
	ours, theirs := t.TempDir(), t.TempDir()
	services := map[string]string{ours: "db"}
	for range 100 { // other processes compete for the number
		d, number := NewDeadMounts(t.TempDir()), mount(ours)
		if _, err := d.Find(services); err != nil {
			t.Fatal(err)
		}
		unix.Unmount(ours, unix.MNT_DETACH)
		if mount(theirs) != number {
			unix.Unmount(theirs, unix.MNT_DETACH)
			continue
		}
		sandbox := exec.Command("sleep", "600")
		sandbox.SysProcAttr = &unix.SysProcAttr{Unshareflags: unix.CLONE_NEWNS}
		if err := sandbox.Start(); err != nil {
			t.Skipf("needs a mount namespace: %v", err)
		}
		dead, err := d.Find(services)
		sandbox.Process.Kill()
		sandbox.Wait()
		if len(dead) > 0 || err != nil {
			t.Errorf("the volume of another daemon is reported: %+v, %v", dead, err)
		}
		return
	}
	t.Skip("the kernel has not reused a device number")
}
