package image

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication"
)

const (
	// FileName is the name of the image in the replicated directory.
	FileName = "hanode-image.ext4"
	// RootName is the directory inside the image that applications see. tree.Cover relies on this name.
	RootName = "tree"

	unfinishedName = FileName + ".new"
	blockSize      = 4096

	// growthSlack allows for the last block group, which ext4 leaves out if it is too small for its own tables.
	growthSlack = 16 << 20
)

// NeedsGrowth reports whether a file system of one size can grow to another.
func NeedsGrowth(size, wanted int64) bool { return wanted-size >= growthSlack }

// Permits reports whether an operation may change the replicated directory of an image. Programs can reach that directory during a promotion, or through
// a bind mount that was made on a standby. They must not delete the image, or create files that it would hide.
func Permits(op *replication.Op) bool {
	switch op.Kind {
	case replication.Create:
		return op.Name == unfinishedName && op.Mode&unix.S_IFMT == unix.S_IFREG
	case replication.Rename:
		return op.Name == unfinishedName && op.NewName == FileName && op.Before == 0
	case replication.Link, replication.Unlink, replication.Rmdir:
		return false
	}
	return true
}

// PlainFile returns a name in the replicated directory that does not belong to an image, or "" if there is none.
func PlainFile(dir string) (string, error) {
	d, err := os.Open(dir)
	if errors.Is(err, os.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	defer d.Close()
	names, err := d.Readdirnames(3)
	if err != nil && err != io.EOF {
		return "", err
	}
	for _, name := range names {
		if name != FileName && name != unfinishedName {
			return name, nil
		}
	}
	return "", nil
}

// Allocated returns the disk space that the image in a replicated directory occupies, which is 0 if there is no image yet.
func Allocated(dir string) (int64, error) {
	var st unix.Stat_t
	if err := unix.Lstat(filepath.Join(dir, FileName), &st); err != nil && err != unix.ENOENT {
		return 0, fmt.Errorf("cannot inspect the image in %s: %w", dir, err)
	}
	return st.Blocks * 512, nil
}
