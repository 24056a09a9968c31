package tree

import (
	"os"
	"strings"
)

// Path is a name of an inode below the root, if the kernel has one in its cache. It has none for a
// file that was only opened by its id since it left the cache: a Walk finds that.
func (t *Tree) Path(id FileID) (string, bool) {
	n, err := t.acquire(id)
	if err != nil {
		return "", false
	}
	defer t.release(n)
	fd, err := t.fd(n, pathFd)
	if err != nil {
		return "", false
	}
	root, _ := os.Readlink(procPath(t.rootfd)) // after an error the name leads to another id, or none
	whole, _ := os.Readlink(procPath(fd))
	path, below := strings.CutPrefix(whole, root+"/")
	if !below {
		return "", false
	}
	there, err := idAt(t.rootfd, path)
	return path, err == nil && there == id
}
