package recorder

import (
	"io"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/archive"
	"github.com/hanode/hanode/replication/delta"
	"github.com/hanode/hanode/replication/tree"
	"github.com/hanode/hanode/replication/volume"
)

// files is the state that the mounts of one snapshot share.
type files struct {
	mu      sync.RWMutex // held for writing to change or list scratch
	state   delta.State
	scratch *archive.Scratch // nil: read-only
	lastID  atomic.Uint64
	statfs  func() (unix.Statfs_t, error)
}

// scratchIDs is where the ids of new files begin, above those that any tenure assigns.
const scratchIDs = 1<<63 + 1<<62

// snapshotTree presents one volume of a snapshot as a volume.Tree.
type snapshotTree struct {
	*files
	volume uint8
}

func (t snapshotTree) ref(id replication.FileID) delta.Ref {
	return delta.Ref{Volume: t.volume, ID: id}
}

// inode requires mu.
func (t snapshotTree) inode(id replication.FileID) (*delta.Inode, error) {
	n, err := t.state.Inode(t.ref(id))
	if err == nil && n == nil {
		err = unix.ESTALE
	}
	return n, err
}

func (t snapshotTree) get(id replication.FileID) (*delta.Inode, error) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.inode(id)
}

// sparseFrom is the size from which a read-only file reports its holes in st_blocks, which tar and cp look at.
const sparseFrom = 1 << 20

// stat requires mu. A directory has the link count 1, which means that its subdirectories are not counted.
func (t snapshotTree) stat(id replication.FileID) (tree.Stat, error) {
	n, err := t.inode(id)
	if err != nil {
		return tree.Stat{}, err
	}
	st := tree.Stat{Mode: n.Mode, Nlink: 1, UID: n.UID, GID: n.GID, Rdev: n.Rdev, Blksize: delta.BlockSize, Size: n.Size, Atime: n.Atime, Mtime: n.Mtime, Ctime: n.Ctime}
	if n.Type() == delta.TypeDir {
		st.Size = delta.BlockSize
	} else {
		names, err := t.state.Names(t.ref(id))
		if st.Nlink = uint32(len(names)); err != nil {
			return st, err
		}
	}
	blocks := delta.Blocks(st.Size)
	if t.scratch == nil && n.Size >= sparseFrom {
		var extents []delta.Extent
		extents, err = t.state.Extents(n.Content, delta.Extent{To: blocks})
		blocks = 0
		for _, e := range extents {
			blocks += e.To - e.From
		}
	}
	st.Blocks = blocks * (delta.BlockSize / 512)
	return st, err
}

func (t snapshotTree) Stat(id replication.FileID) (tree.Stat, error) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.stat(id)
}

func (t snapshotTree) Lookup(parent replication.FileID, name string) (replication.FileID, tree.Stat, error) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	id, err := t.state.Entry(delta.Name{Dir: t.ref(parent), Name: name})
	if err == nil && id == 0 {
		err = unix.ENOENT
	}
	if err != nil {
		return 0, tree.Stat{}, err
	}
	st, err := t.stat(id)
	return id, st, err
}

func (t snapshotTree) Parent(dir replication.FileID) (replication.FileID, error) {
	if dir == replication.RootID {
		return dir, nil
	}
	t.mu.RLock()
	defer t.mu.RUnlock()
	names, err := t.state.Names(t.ref(dir))
	if err != nil {
		return 0, err
	}
	if len(names) == 0 {
		return 0, unix.ESTALE
	}
	return names[0].Dir.ID, nil
}

func (t snapshotTree) ReadDir(dir replication.FileID, cookie uint64, most int) (out []tree.Entry, err error) {
	t.mu.Lock()
	entries, err := t.state.List(t.ref(dir), cookie, most)
	t.mu.Unlock()
	for _, e := range entries {
		n, err := t.get(e.ID)
		if err == unix.ESTALE {
			continue // deleted since the listing
		} else if err != nil {
			return nil, err
		}
		out = append(out, tree.Entry{Name: e.Name, ID: e.ID, Type: n.Type(), Cookie: e.Cookie})
	}
	return out, err
}

func (t snapshotTree) Readlink(id replication.FileID) (string, error) {
	n, err := t.get(id)
	if err != nil {
		return "", err
	}
	if n.Type() != delta.TypeSymlink {
		return "", unix.EINVAL
	}
	return n.Target, nil
}

func (t snapshotTree) Getxattr(id replication.FileID, name string, buf []byte) (int, error) {
	n, err := t.get(id)
	if err != nil {
		return 0, err
	}
	value, ok := n.Xattr(name)
	switch {
	case !ok:
		return 0, unix.ENODATA
	case len(buf) > 0 && len(buf) < len(value):
		return 0, unix.ERANGE
	}
	copy(buf, value)
	return len(value), nil
}

func (t snapshotTree) Listxattr(id replication.FileID) (names []string, err error) {
	n, err := t.get(id)
	if err != nil {
		return nil, err
	}
	for _, x := range n.Xattrs {
		names = append(names, x.Name)
	}
	return names, nil
}

func (t snapshotTree) Statfs() (unix.Statfs_t, error) { return t.statfs() }

func (t snapshotTree) Inherit(parent replication.FileID, mode, umask, uid, gid uint32) (tree.Born, error) {
	dir, err := t.get(parent)
	if err != nil {
		return tree.Born{}, err
	}
	acl, _ := dir.Xattr(delta.DefaultACL)
	return tree.InheritFrom(dir.Mode, dir.GID, []byte(acl), mode, umask, uid, gid), nil
}

func (t snapshotTree) NextID() replication.FileID {
	return replication.FileID(scratchIDs + t.lastID.Add(1))
}

func (t snapshotTree) Reserve(op *replication.Op) error {
	if t.scratch == nil {
		return unix.EROFS
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.scratch.Reserve(len(op.Data))
}

func (t snapshotTree) ApplyRecord(op *replication.Op, _ volume.Ticket) (a tree.Applied, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	op.Volume = t.volume
	err = delta.Apply(t.scratch, op)
	if err == nil && (op.Kind == replication.Create || op.Kind == replication.Link || op.Kind == replication.SetAttr) {
		a.Stat, err = t.stat(op.ID)
	}
	return a, err
}

func (t snapshotTree) OpenFile(id replication.FileID) (volume.File, error) {
	n, err := t.get(id)
	if err == nil && n.Type() != delta.TypeRegular {
		err = unix.EINVAL
	}
	return file{t, id}, err
}

type file struct {
	t  snapshotTree
	id replication.FileID
}

func (f file) Close() error { return nil }

func (f file) ReadAt(b []byte, off int64) (int, error) {
	f.t.mu.RLock()
	defer f.t.mu.RUnlock()
	n, err := f.t.inode(f.id)
	if err != nil {
		return 0, err
	}
	count, err := delta.ReadAt(f.t.state, n, b, off)
	if err == nil && count < len(b) {
		err = io.EOF
	}
	return count, err
}

// Seek searches in growing windows, so that its cost depends on the distance and not on the size of the file.
func (f file) Seek(off int64, whence int) (int64, error) {
	f.t.mu.RLock()
	defer f.t.mu.RUnlock()
	n, err := f.t.inode(f.id)
	switch {
	case err != nil:
		return 0, err
	case whence != unix.SEEK_DATA && whence != unix.SEEK_HOLE:
		return 0, unix.EINVAL
	case off < 0 || off >= n.Size:
		return 0, unix.ENXIO
	}
	for no, window := off/delta.BlockSize, int64(256); no < delta.Blocks(n.Size); window *= 2 {
		within := delta.Extent{From: no, To: min(no+window, delta.Blocks(n.Size))}
		data, err := f.t.state.Extents(n.Content, within)
		switch {
		case err != nil:
			return 0, err
		case whence == unix.SEEK_DATA && len(data) > 0:
			return max(off, data[0].From*delta.BlockSize), nil
		case whence == unix.SEEK_HOLE && (len(data) == 0 || data[0].From > no):
			return max(off, no*delta.BlockSize), nil
		case whence == unix.SEEK_HOLE && data[0].To < within.To:
			return data[0].To * delta.BlockSize, nil
		}
		no = within.To
	}
	if whence == unix.SEEK_HOLE {
		return n.Size, nil
	}
	return 0, unix.ENXIO
}

// noLog accepts every operation at once: writes to a snapshot are neither replicated nor durable.
type noLog struct{}

func (noLog) Submit(*replication.Op) (volume.Ticket, error) { return 1, nil }
func (noLog) Wait(volume.Ticket) error                      { return nil }
func (noLog) Done(volume.Ticket, error)                     {}
func (noLog) Sync() error                                   { return nil }
