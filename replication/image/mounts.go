package image

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/mounts"
)

// IsMount reports whether a mount shows the file system of an image. It does not access that file system.
func IsMount(m mounts.Mount) bool {
	if m.Type != "ext4" || !strings.HasPrefix(m.Source, "/dev/loop") {
		return false
	}
	file, err := os.ReadFile("/sys/dev/block/" + m.Dev + "/loop/backing_file")
	return err == nil && strings.HasPrefix(filepath.Base(string(file)), FileName)
}

// topMount returns the uppermost mount on a path, or the zero value if there is none.
func topMount(path string) (mounts.Mount, error) {
	all, err := mounts.List()
	for _, m := range slices.Backward(all) {
		if m.Point == filepath.Clean(path) {
			return m, nil
		}
	}
	return mounts.Mount{}, err
}

func openPath(path string) (*os.File, error) {
	fd, err := unix.Open(path, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: path, Err: err}
	}
	return os.NewFile(uintptr(fd), path), nil
}

// RemoveStale shuts down and unmounts the image on a path, if there is one. Its volume server must have exited.
// Containers that still have the mount get errors from then on, instead of writing to a cache that is never flushed.
func RemoveStale(path string) error {
	top, err := topMount(path)
	if err != nil || !IsMount(top) {
		return err
	}
	restoreDirtyPages(top.Dev)
	dir, err := unix.Open(path, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err == nil {
		defer unix.Close(dir)
		_ = shutDown(dir) // a thaw that cannot write the superblock fails, and the unmount is needed anyway
	}
	if e := unix.Unmount(path, unix.MNT_DETACH); e != nil && e != unix.EINVAL {
		return fmt.Errorf("cannot remove the stale image that an earlier volume server left on %s: %w", path, errors.Join(e, err))
	}
	return nil
}
