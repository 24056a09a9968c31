package data

import (
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/daemon/disks"
	"github.com/hanode/hanode/internal/test/nstest"
)

// deadVolume leaves a mount whose server has ended.
func deadVolume(t *testing.T, at string) { deadMount(t, "fuse.hanode", at) }

func deadMount(t *testing.T, fsType, at string) {
	t.Helper()
	fuse, err := os.OpenFile("/dev/fuse", os.O_RDWR, 0)
	if err != nil {
		t.Skipf("needs /dev/fuse: %v", err)
	}
	opts := "fd=3,rootmode=40000,user_id=0,group_id=0"
	cmd := exec.Command("mount", "-i", "-t", fsType, "-o", opts, "hanode:db/data", at)
	cmd.ExtraFiles = []*os.File{fuse}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("mount: %v: %s", err, out)
	}
	fuse.Close()
	t.Cleanup(func() { unix.Unmount(at, unix.MNT_DETACH) })
}

func TestWhatADeadVolumeServerLeftIsUnmountedAndNothingElse(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: mounts file systems")
	}
	at := t.TempDir()
	deadVolume(t, at)
	if err := unix.Mount("somebody's", at, "tmpfs", 0, ""); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { unix.Unmount(at, unix.MNT_DETACH) })
	his := filepath.Join(at, "his")
	if err := os.WriteFile(his, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := Unmount([]string{at}); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(his); err != nil {
		t.Errorf("what somebody had mounted over it is gone: %v", err)
	}
	if err := nstest.Unmount(at); err != nil {
		t.Fatal(err)
	}
	if err := Unmount([]string{at}); err != nil {
		t.Error(err)
	}
	if _, err := os.ReadDir(at); err != nil {
		t.Errorf("the dead mount is still there: %v", err)
	}
}

// The volume server of a node that leaves may be killed in its last moment.
func TestAMemberThatIsGoneLeavesNoDeadMountBehind(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: mounts file systems")
	}
	dir, at := t.TempDir(), t.TempDir()
	if out, err := exec.Command("chattr", "+i", at).CombinedOutput(); err != nil {
		t.Logf("the immutable flag is not tested: %v: %s", err, out)
	}
	deadVolume(t, at)
	if err := errors.Join(os.Mkdir(filepath.Join(dir, "volumes"), 0o700), disks.Write(filepath.Join(dir, "volumes", "db.json"), disks.Kept{Mounts: []string{at}})); err != nil {
		t.Fatal(err)
	}
	Farewell(dir, slog.New(slog.DiscardHandler))
	if err := os.Remove(at); err != nil {
		t.Errorf("its mount point is no ordinary directory: %v", err)
	}
}

func TestAReplicaRemovesItsMountAtShutdown(t *testing.T) {
	nstest.NeedRoot(t)
	at := t.TempDir()
	deadVolume(t, at)
	withRig(t, func(r *rig) { r.set(func() { r.spec.Volumes[0].Path = at }) })
	if _, err := os.ReadDir(at); err != nil {
		t.Error(err)
	}
}

func TestTheDaemonRemovesTheMountsOfItsPreviousRun(t *testing.T) {
	nstest.NeedRoot(t)
	r, at := newRig(t), t.TempDir()
	deadVolume(t, at)
	r.must(errOf(r.v.keep(func(k *disks.Kept) { k.Mounts = []string{at} })))
	r.must(os.WriteFile(filepath.Join(notes(r.v.Dir.Path), "damaged.json"), nil, 0o600))
	clean := func() error { return CleanMounts(r.v.Dir.Path, r.v.Log) }
	r.wantFault("^umount", clean)
	r.must(clean())
	r.must(errOf(os.ReadDir(at)))
}
