package faultfs

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// Ext4 is a real file system on a loop device that can lose power. It is for code that needs more
// of a file system than FS has, such as file handles and extended attributes.
type Ext4 struct {
	Dir   string // the mount point
	t     testing.TB
	image string
}

// The ioctl EXT4_IOC_SHUTDOWN, and its flag to flush neither data nor the file system's journal.
const (
	shutdownIoctl = 0x8004587d
	noLogFlush    = 2
)

// NewExt4 mounts an empty file system of a size in bytes, or skips the test. HANODE_MKFS replaces the command that
// creates it, for example with "mkfs.xfs". That file system must support the shutdown ioctl.
func NewExt4(t testing.TB, size int64) *Ext4 {
	t.Helper()
	base := t.TempDir()
	if err := unix.Mount("hanode-test", base, "tmpfs", 0, "mode=0700"); err != nil {
		t.Skipf("needs root to mount: %v", err)
	}
	d := &Ext4{Dir: filepath.Join(base, "mnt"), t: t, image: filepath.Join(base, "image")}
	t.Cleanup(func() { unix.Unmount(base, unix.MNT_DETACH) })
	d.must(os.Mkdir(d.Dir, 0o700))
	d.must(os.WriteFile(d.image, nil, 0o600))
	mkfs := []string{"mkfs.ext4", "-q", "-F", "-b", "4096", "-m", "0"}
	if other := strings.Fields(os.Getenv("HANODE_MKFS")); len(other) > 0 {
		mkfs, size = other, max(size, 1<<30)
	}
	d.must(os.Truncate(d.image, size))
	for _, cmd := range [][]string{append(mkfs, d.image), d.mountCommand()} {
		if out, err := exec.Command(cmd[0], cmd[1:]...).CombinedOutput(); err != nil {
			t.Skipf("%s: %v: %s", cmd[0], err, out)
		}
	}
	return d
}

func (d *Ext4) mountCommand() []string { return []string{"mount", "-o", "loop", d.image, d.Dir} }

func (d *Ext4) must(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Error(err) // Cut may run on any goroutine
	}
}

// Commit makes ext4 or XFS commit its metadata, as it does every few seconds, without writing back any file.
func (d *Ext4) Commit() {
	root, err := os.Open(d.Dir)
	if d.must(err); err == nil {
		d.must(errors.Join(root.Chmod(0o755), root.Sync(), root.Close()))
	}
}

// Cut cuts the power: what is not on the disk is lost, and every later operation fails. Just before,
// the kernel writes back the files for which flushed is true, and with commit it commits its own
// journal. It may do both at any time.
func (d *Ext4) Cut(flushed func(path string) bool, commit bool) {
	_ = filepath.WalkDir(d.Dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() || !flushed(path) {
			return nil // files may come and go meanwhile
		}
		if f, err := os.Open(path); err == nil {
			_ = unix.SyncFileRange(int(f.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT)
			f.Close()
		}
		return nil
	})
	root, err := os.Open(d.Dir)
	if d.must(err); err != nil {
		return
	}
	defer root.Close()
	if commit {
		d.must(root.Sync())
	}
	d.must(Shutdown(root))
}

// Shutdown makes the file system of an open file fail without flushing anything. The test must have mounted that file system itself.
func Shutdown(f *os.File) error {
	return unix.IoctlSetPointerInt(int(f.Fd()), shutdownIoctl, noLogFlush)
}

// Reboot mounts what the disk holds after a Cut. It uses a copy of the image, because another mount
// namespace can keep the dead file system alive, and mount would then return that one.
func (d *Ext4) Reboot() {
	d.t.Helper()
	d.must(unix.Unmount(d.Dir, unix.MNT_DETACH))
	old := d.image
	d.image += "+"
	defer os.Remove(old)
	for _, cmd := range [][]string{{"cp", "--sparse=always", old, d.image}, d.mountCommand()} {
		if out, err := exec.Command(cmd[0], cmd[1:]...).CombinedOutput(); err != nil {
			d.t.Fatalf("%s after a power cut: %v: %s", cmd[0], err, out)
		}
	}
}
