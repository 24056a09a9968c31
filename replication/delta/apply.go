package delta

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/hanode/hanode/replication"
)

// ErrMismatch means that an operation does not fit the state, so the state is not a prefix of the operation's stream.
var ErrMismatch = errors.New("the operation does not fit the archived state")

// Flags of fallocate(2) and renameat2(2).
const (
	keepSize       = 0x01
	punchHole      = 0x02
	zeroRange      = 0x10
	renameExchange = 0x02
)

// Apply performs an operation on a store, with the same result as tree.Apply on a replica.
func Apply(s Store, op *replication.Op) error { return (&change{Store: s, op: op}).apply() }

// Redo performs an operation on a store that is being copied from a live tree, so that any value may be missing, outdated or
// of a later state. The last writer of each value wins. Redo deletes no inode that loses a name, because it may have others
// that are not known yet. It passes those to unlinked, and the caller gives them to Collect after the last such operation.
func Redo(s Store, op *replication.Op, unlinked func(Ref)) error {
	return (&change{s, op, unlinked}).apply()
}

// Collect deletes an inode if it has no name and is not open.
func Collect(s Store, r Ref) error {
	n, err := s.Inode(r)
	if err != nil || n == nil || n.Open {
		return err
	}
	if names, err := s.Names(r); err != nil || len(names) > 0 {
		return err
	}
	return Remove(s, r)
}

// Remove deletes an inode, and the entries in it if it is a directory.
func Remove(s Store, r Ref) error {
	n, err := s.Inode(r)
	if err == nil && (n == nil || n.Type() == TypeDir) {
		err = Each(s, r, func(e Entry) error { return s.SetEntry(Name{r, e.Name}, 0) })
	}
	if err != nil || n == nil {
		return err
	}
	return s.SetInode(r, nil)
}

type change struct {
	Store
	op       *replication.Op
	unlinked func(Ref) // nil unless this is a Redo
}

func (c *change) ref(id replication.FileID) Ref { return Ref{c.op.Volume, id} }

// mismatch returns nil during a Redo.
func (c *change) mismatch(id replication.FileID) error {
	if c.unlinked != nil {
		return nil
	}
	return fmt.Errorf("%v of file id %x: %w", c.op.Kind, uint64(id), ErrMismatch)
}

func (c *change) apply() error {
	switch op := c.op; op.Kind {
	case replication.Create:
		return c.create()
	case replication.Link:
		if err := c.setEntry(op.Parent, op.Name, 0, op.ID); err != nil {
			return err
		}
		return c.update(op.ID, func(n *Inode) { n.Ctime, n.Open = op.Time, false })
	case replication.Unlink, replication.Rmdir:
		if err := c.setEntry(op.Parent, op.Name, op.ID, 0); err != nil {
			return err
		}
		return c.lostName(op.ID)
	case replication.Rename:
		return c.rename()
	case replication.Write:
		return c.updateFile(func(n *Inode) error {
			if len(op.Data) > 0 {
				n.Size = max(n.Size, op.Off+int64(len(op.Data)))
			}
			return write(c, n.Content, op.Off, op.Data)
		})
	case replication.Fallocate:
		return c.updateFile(c.fallocate)
	case replication.SetAttr:
		return c.setAttr()
	case replication.SetXattr:
		return c.update(op.ID, func(n *Inode) { n.setXattr(op.Name, op.Data); n.Ctime = op.Time })
	case replication.DelXattr:
		return c.update(op.ID, func(n *Inode) { n.removeXattr(op.Name); n.Ctime = op.Time })
	case replication.Forget:
		return Remove(c, c.ref(op.ID))
	case replication.Mark:
		return nil
	}
	return fmt.Errorf("this version cannot archive operations of type %v", c.op.Kind)
}

func (c *change) update(id replication.FileID, edit func(*Inode)) error {
	old, err := c.Inode(c.ref(id))
	if err != nil {
		return err
	}
	if old == nil {
		return c.mismatch(id)
	}
	n := *old
	edit(&n)
	return c.SetInode(c.ref(id), &n)
}

// updateFile changes the content of the operation's file.
func (c *change) updateFile(edit func(*Inode) error) error {
	old, err := c.Inode(c.ref(c.op.ID))
	if err != nil {
		return err
	}
	if old == nil || old.Type() != TypeRegular {
		return c.mismatch(c.op.ID)
	}
	n := *old
	if err := edit(&n); err != nil {
		return err
	}
	n.removeXattr(capability)
	n.Mtime, n.Ctime = c.op.Time, c.op.Time
	return c.SetInode(c.ref(c.op.ID), &n)
}

func (c *change) setEntry(dir replication.FileID, name string, was, id replication.FileID) error {
	at := Name{c.ref(dir), name}
	now, err := c.Entry(at)
	if err == nil && now != was {
		err = c.mismatch(now)
	}
	if err == nil {
		err = c.update(dir, func(n *Inode) { n.Mtime, n.Ctime = c.op.Time, c.op.Time })
	}
	if err != nil {
		return err
	}
	return c.SetEntry(at, id)
}

func (c *change) lostName(id replication.FileID) error {
	if err := c.update(id, func(n *Inode) { n.Ctime, n.Open = c.op.Time, c.op.Flags&replication.FlagOpen != 0 }); err != nil {
		return err
	}
	if c.unlinked != nil {
		c.unlinked(c.ref(id))
		return nil
	}
	return Collect(c, c.ref(id))
}

func (c *change) create() error {
	op := c.op
	old, err := c.Inode(c.ref(op.ID))
	if err == nil && old != nil {
		if err = c.mismatch(op.ID); err == nil {
			err = Remove(c, c.ref(op.ID))
		}
	}
	if err != nil {
		return err
	}
	n := &Inode{Mode: op.Mode, UID: op.UID, GID: op.GID, Atime: op.Time, Mtime: op.Time, Ctime: op.Time, Open: op.Parent == 0}
	switch n.Type() {
	case TypeSymlink:
		n.Mode, n.Target, n.Size = TypeSymlink|0o777, string(op.Data), int64(len(op.Data))
	case TypeRegular:
		n.Content = c.NewContent()
	case TypeChar, TypeBlock:
		n.Rdev = op.Rdev
	}
	if n.Type() != TypeSymlink {
		err = replication.EachXattr(op.Data, func(name string, value []byte) error {
			n.setXattr(name, value)
			return nil
		})
	}
	if err == nil && op.Parent != 0 {
		err = c.setEntry(op.Parent, op.Name, 0, op.ID)
	}
	if err != nil {
		return err
	}
	return c.SetInode(c.ref(op.ID), n)
}

func (c *change) rename() error {
	op := c.op
	exchange := op.Flags&renameExchange != 0
	var left replication.FileID
	if exchange {
		left = op.Before
	}
	moved := func(id replication.FileID, mtime int64) error {
		return c.update(id, func(n *Inode) {
			if n.Ctime = op.Time; exchange && op.Valid&replication.ValidMtime != 0 {
				n.Mtime = mtime
			}
		})
	}
	if err := c.setEntry(op.Parent, op.Name, op.ID, left); err != nil {
		return err
	}
	if err := c.setEntry(op.NewParent, op.NewName, op.Before, op.ID); err != nil {
		return err
	}
	if err := moved(op.ID, op.Off); err != nil || op.Before == 0 {
		return err
	}
	if exchange {
		return moved(op.Before, op.Len)
	}
	return c.lostName(op.Before)
}

func (c *change) setAttr() error {
	op := c.op
	has := func(bits uint32) bool { return op.Valid&bits != 0 }
	if has(replication.ValidSize) {
		if err := c.updateFile(func(n *Inode) error { return Resize(c, n, op.Len) }); err != nil {
			return err
		}
	}
	return c.update(op.ID, func(n *Inode) {
		if has(replication.ValidUID) {
			n.UID = op.UID
		}
		if has(replication.ValidGID) {
			n.GID = op.GID
		}
		if has(replication.ValidUID|replication.ValidGID) && n.Type() != TypeDir {
			n.removeXattr(capability)
		}
		if has(replication.ValidMode) && n.Type() != TypeSymlink {
			n.chmod(op.Mode)
		}
		if has(replication.ValidAtime) {
			n.Atime = op.Atime
		}
		if has(replication.ValidMtime) {
			n.Mtime = op.Time
		}
		n.Ctime = op.ChangeTime()
	})
}

func (c *change) fallocate(n *Inode) error {
	op := c.op
	if op.Flags&(punchHole|zeroRange) != 0 {
		if err := Zero(c, n.Content, op.Off, min(op.Off+op.Len, n.Size)); err != nil {
			return err
		}
	}
	if op.Flags&keepSize == 0 {
		n.Size = max(n.Size, op.Off+op.Len)
	}
	return nil
}

// Resize changes the size of a regular file. The caller stores n. Truncation to zero takes a new content number, so nothing is copied.
func Resize(s Store, n *Inode, size int64) (err error) {
	switch {
	case size == 0 && n.Size > 0:
		n.Content = s.NewContent()
	case size < n.Size:
		err = Zero(s, n.Content, size, n.Size)
	}
	n.Size = size
	return err
}

var zeroBlock [BlockSize]byte

// IsZero reports whether a block contains only zeros.
func IsZero(block []byte) bool { return bytes.Equal(block, zeroBlock[:]) }

// Zero clears the bytes from from up to to. It skips holes.
func Zero(s Store, content uint64, from, to int64) error {
	if from >= to {
		return nil
	}
	extents, err := s.Extents(content, Extent{from / BlockSize, Blocks(to)})
	for _, e := range extents {
		for no := e.From; no < e.To && err == nil; no++ {
			start := max(from, no*BlockSize)
			err = write(s, content, start, zeroBlock[:min(to-start, BlockSize-start%BlockSize)])
		}
	}
	return err
}

func write(s Store, content uint64, off int64, data []byte) error {
	for len(data) > 0 {
		b, skip := Block{content, off / BlockSize}, int(off%BlockSize)
		n := min(len(data), BlockSize-skip)
		block := data[:n]
		if n < BlockSize {
			block = make([]byte, BlockSize)
			if err := s.Read(b, block); err != nil {
				return err
			}
			copy(block[skip:], data[:n])
		}
		if err := s.SetBlock(b, block); err != nil {
			return err
		}
		data, off = data[n:], off+int64(n)
	}
	return nil
}
