package tree

import (
	"errors"
	"fmt"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Cover gives the root of a tree that was just made the owner, group, mode and access lists of the directory on which it will be mounted: whoever could use that
// directory can use the volume, and nobody else. Where there is no such directory, the root stays as Make made it.
func Cover(backing, path string) error {
	at, err := unix.Open(path, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if errors.Is(err, unix.ENOENT) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("cannot open %s to read its owner and mode: %w", path, err)
	}
	defer unix.Close(at)
	root, err := unix.Open(filepath.Join(backing, treeName), unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(root)
	if err := cover(root, at); err != nil {
		return fmt.Errorf("cannot apply the owner and mode of %s to the volume: %w", path, err)
	}
	return nil
}

func cover(root, at int) error {
	var st unix.Stat_t
	if err := unix.Fstat(at, &st); err != nil {
		return err
	}
	mode := st.Mode & 0o7777
	if err := unix.Fchown(root, int(st.Uid), int(st.Gid)); err != nil {
		return err
	}
	if err := unix.Fchmod(root, mode); err != nil {
		return err
	}
	list := make([]byte, 1<<16)
	for _, name := range []string{aclAccess, aclDefault} {
		n, err := unix.Fgetxattr(at, name, list)
		if errors.Is(err, unix.ENODATA) || errors.Is(err, unix.EOPNOTSUPP) {
			continue
		}
		if err != nil {
			return err
		}
		err = unix.Fsetxattr(root, name, list[:n], 0)
		if errors.Is(err, unix.EOPNOTSUPP) {
			if name == aclAccess { // the bits of the group are the mask of such a list, and may be more than what the group has
				err = unix.Fchmod(root, mode&^0o070)
			} else {
				err = nil
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}
