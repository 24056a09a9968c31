package volume

import (
	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/tree"
)

// SnapshotType is the subtype of a snapshot's mount, which distinguishes it from a volume's.
const SnapshotType = "hanode-snapshot"

// Tree is what a file system serves: the backing directory of a volume, or a snapshot. The methods are those of tree.Tree.
type Tree interface {
	Stat(replication.FileID) (tree.Stat, error)
	Lookup(parent replication.FileID, name string) (replication.FileID, tree.Stat, error)
	Parent(dir replication.FileID) (replication.FileID, error)
	ReadDir(dir replication.FileID, cookie uint64, most int) ([]tree.Entry, error)
	Readlink(replication.FileID) (string, error)
	Getxattr(id replication.FileID, name string, buf []byte) (int, error)
	Listxattr(replication.FileID) ([]string, error)
	Statfs() (unix.Statfs_t, error)
	OpenFile(replication.FileID) (File, error)

	Inherit(parent replication.FileID, mode, umask, uid, gid uint32) (tree.Born, error)
	NextID() replication.FileID
	Reserve(*replication.Op) error
	ApplyRecord(*replication.Op, Ticket) (tree.Applied, error)
}

// File is a regular file of a Tree, for reading.
type File interface {
	ReadAt(b []byte, off int64) (int, error)
	Seek(off int64, whence int) (int64, error)
	Close() error
}

type backingTree struct{ *tree.Tree }

func (t backingTree) OpenFile(id replication.FileID) (File, error) {
	f, err := t.Tree.OpenFile(id)
	if err != nil {
		return nil, err
	}
	return f, nil
}
