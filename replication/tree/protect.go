package tree

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/mounts"
)

// A backing directory is write-protected by a read-only bind mount on itself (D26). hanode writes to it through a descriptor.

// Protected reports whether dir is write-protected. It also works on a file system that has shut down.
func Protected(dir string) (is bool) {
	fd, err := unix.Open(dir, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	point, _ := os.Readlink(procPath(fd))
	all, _ := mounts.List()
	for _, m := range all {
		if m.Point == point {
			is = m.Protects
		}
	}
	return is
}

// Protect makes dir read-only for every process that reaches it by its path.
func Protect(dir string) error {
	fd, err := readOnlyClone(dir)
	if err == nil {
		defer unix.Close(fd)
		err = unix.MoveMount(fd, "", unix.AT_FDCWD, dir, unix.MOVE_MOUNT_F_EMPTY_PATH)
	}
	if err != nil {
		return fmt.Errorf("cannot write-protect %s: %w", dir, err)
	}
	return nil
}

// readOnlyClone returns a detached mount. It must be read-only before it is attached, because a later change does not propagate to
// other mount namespaces. mount_setattr would be shorter, but needs Linux 5.12.
func readOnlyClone(dir string) (int, error) {
	if err := unix.Mount(dir, dir, "", unix.MS_BIND, ""); err != nil {
		return -1, err
	}
	defer unix.Unmount(dir, unix.MNT_DETACH)
	const flags = unix.MS_RDONLY | unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOATIME | unix.MS_NODIRATIME // see mounts.Mount.Protects
	if err := unix.Mount("", dir, "", unix.MS_BIND|unix.MS_REMOUNT|flags, ""); err != nil {
		return -1, err
	}
	return unix.OpenTree(unix.AT_FDCWD, dir, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
}

// Writable opens a backing directory beneath its write protection, if it has one. The file's Name is a path that this process can
// write to until the file is closed.
func Writable(dir string) (*os.File, error) {
	fd, err := unix.Open(dir, openDir, 0)
	if err == nil && Protected(dir) {
		defer unix.Close(fd)
		fd, err = beneath(fd, dir)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot open the backing directory %s for writing: %w", dir, err)
	}
	return os.NewFile(uintptr(fd), procPath(fd)), nil
}

const openDir = unix.O_RDONLY | unix.O_DIRECTORY | unix.O_CLOEXEC

// beneath opens a directory through the mount of its parent. The root of a file system needs a private mount instead (Linux 5.12).
func beneath(fd int, dir string) (int, error) {
	parent, err := unix.Open(filepath.Dir(dir), openDir, 0)
	if err != nil {
		return -1, err
	}
	defer unix.Close(parent)
	if h, _, err := handleAt(fd, ""); err == nil && deviceOf(parent) == deviceOf(fd) && !errors.Is(unix.Access(procPath(parent), unix.W_OK), unix.EROFS) {
		return h.open(parent, openDir)
	}
	clone, err := unix.OpenTree(fd, "", unix.AT_EMPTY_PATH|unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	if err != nil {
		return -1, err
	}
	defer unix.Close(clone)
	if err := unix.MountSetattr(clone, "", unix.AT_EMPTY_PATH, &unix.MountAttr{Attr_clr: unix.MOUNT_ATTR_RDONLY}); err != nil {
		return -1, err
	}
	return unix.Openat(clone, ".", openDir, 0)
}

// ReadOnly reports whether even hanode cannot write to dir.
func ReadOnly(dir string) bool {
	f, err := Writable(dir)
	if err != nil {
		return true
	}
	defer f.Close()
	var fs unix.Statfs_t
	return unix.Fstatfs(int(f.Fd()), &fs) != nil || fs.Flags&unix.ST_RDONLY != 0
}
