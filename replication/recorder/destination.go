package recorder

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
)

// maxLinks is the kernel's limit on the symbolic links in one path.
const maxLinks = 40

// openDestination opens a directory by its absolute path, and creates what is missing. It follows only root's symbolic links.
// Otherwise a user who can write to a part of the path could have root copy that user's files to any directory.
func openDestination(path string) (int, error) {
	dir, at, links := unix.AT_FDCWD, "", 0
	defer func() { unix.Close(dir) }()
	for todo := splitPath(path); len(todo) > 0; {
		name := todo[0]
		next, err := unix.Openat(dir, name, openDir|unix.O_NOFOLLOW, 0)
		if err == unix.ENOENT {
			if err = unix.Mkdirat(dir, name, 0o700); err == nil || err == unix.EEXIST {
				next, err = unix.Openat(dir, name, openDir|unix.O_NOFOLLOW, 0)
			}
		}
		switch {
		case err == nil:
			unix.Close(dir)
			if name == "/" {
				at = ""
			}
			dir, at, todo = next, filepath.Join(at, name), todo[1:]
		case err != unix.ENOTDIR && err != unix.ELOOP:
			return -1, err
		case links == maxLinks:
			return -1, unix.ELOOP
		default:
			target, err := trustedLink(dir, name, filepath.Join(at, name))
			if err != nil {
				return -1, err
			}
			todo, links = append(splitPath(target), todo[1:]...), links+1
		}
	}
	return unix.Openat(dir, ".", openDir, 0)
}

// splitPath returns the names in a path. The first one of an absolute path is "/".
func splitPath(path string) []string {
	names := strings.FieldsFunc(path, func(r rune) bool { return r == '/' })
	if filepath.IsAbs(path) {
		return slices.Insert(names, 0, "/")
	}
	return names
}

// trustedLink reads a symbolic link that root owns. path is for the error.
func trustedLink(dir int, name, path string) (string, error) {
	fd, err := unix.Openat(dir, name, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return "", err
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	switch err := unix.Fstat(fd, &st); {
	case err != nil:
		return "", err
	case st.Mode&unix.S_IFMT != unix.S_IFLNK:
		return "", Refusal(fmt.Sprintf("%q is not a directory", path))
	case st.Uid != 0 && int(st.Uid) != os.Geteuid():
		return "", Refusal(fmt.Sprintf("%q is a symbolic link that root does not own; if you mean its target, use that as the destination", path))
	}
	target := make([]byte, unix.PathMax)
	n, err := unix.Readlinkat(fd, "", target)
	if err != nil {
		return "", err
	}
	return string(target[:n]), nil
}

// sharesFileSystem reports whether files in a directory take disk space from the archive, directly or through a volume.
func sharesFileSystem(cfg Config, dir string) bool {
	dev, own := deviceOf(dir), deviceOf(cfg.Dir)
	return dev == own || slices.ContainsFunc(cfg.Volumes, func(v cluster.VolumeSpec) bool { return deviceOf(v.Path) == dev && deviceOf(v.Backing) == own })
}

// deviceOf returns the file system that holds a path, or that would hold it.
func deviceOf(path string) uint64 {
	var st unix.Stat_t
	for unix.Stat(path, &st) != nil && path != filepath.Dir(path) {
		path = filepath.Dir(path)
	}
	return st.Dev
}
