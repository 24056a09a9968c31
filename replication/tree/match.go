package tree

import (
	"bytes"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/selinux"
	"github.com/hanode/hanode/replication"
)

// A resync and a rollback both make an inode match a description of it.

// SameKind reports whether two inodes with one id agree in everything that cannot be changed.
func (i *Item) SameKind(other *Item) bool {
	dev := i.Type == unix.S_IFCHR || i.Type == unix.S_IFBLK
	return i.Type == other.Type && i.Target == other.Target && (!dev || i.Stat.Rdev == other.Stat.Rdev)
}

// Creation is the operation that creates the inode in a directory, without its content.
func (i *Item) Creation(dir FileID) replication.Op {
	s := &i.Stat
	op := replication.Op{Kind: replication.Create, ID: i.ID, Parent: dir, Name: i.Name, Mode: s.Mode, UID: s.UID, GID: s.GID, Rdev: s.Rdev, Data: i.Xattrs, Time: s.Mtime}
	if i.Type == unix.S_IFLNK {
		op.Data = []byte(i.Target)
	}
	return op
}

// MatchAttributes gives an inode the mode, owner and extended attributes of want. here is its
// current state.
func (t *Tree) MatchAttributes(want, here *Item) (changed bool, err error) {
	defer t.changing().done()
	if s := &want.Stat; s.Mode != here.Stat.Mode && want.Type != unix.S_IFLNK || s.UID != here.Stat.UID || s.GID != here.Stat.GID {
		op := replication.Op{Kind: replication.SetAttr, ID: want.ID, Valid: replication.ValidUID | replication.ValidGID, Mode: s.Mode, UID: s.UID, GID: s.GID, Time: s.Mtime}
		if want.Type != unix.S_IFLNK {
			op.Valid |= replication.ValidMode
		}
		if _, err := t.setAttr(&op); err != nil {
			return true, err
		}
		now, err := t.Inode(want.ID) // a mode sets the mask of an access list, and an owner removes capabilities
		if err != nil {
			return true, err
		}
		here, changed = &now, true
	}
	if bytes.Equal(want.Xattrs, here.Xattrs) {
		return changed, nil
	}
	wanted, have := XattrMap(want.Xattrs), XattrMap(here.Xattrs)
	var ops []replication.Op
	for name := range have {
		if _, ok := wanted[name]; !ok {
			ops = append(ops, replication.Op{Kind: replication.DelXattr, Name: name})
		}
	}
	for name, v := range wanted {
		if h, ok := have[name]; !ok || h != v {
			ops = append(ops, replication.Op{Kind: replication.SetXattr, Name: name, Data: []byte(v)})
		}
	}
	for _, op := range ops {
		op.ID, op.Time = want.ID, want.Stat.Mtime
		if err := t.setXattr(&op); err != nil {
			return true, err
		}
	}
	return changed || len(ops) > 0, nil
}

// XattrMap returns the attributes in a row that replicas must agree on.
func XattrMap(row []byte) map[string]string {
	m := map[string]string{}
	_ = replication.EachXattr(row, func(name string, value []byte) error { m[name] = string(value); return nil }) // it was checked when it was read
	if LocalXattr(selinux.Xattr) {
		delete(m, selinux.Xattr)
	}
	return m
}

// LocalXattr reports whether an attribute belongs to the node and not to the volume. SELinux labels each file in a backing directory by
// where it was created, and never lets a label be removed. Programs see the label of the mount instead.
func LocalXattr(name string) bool { return name == selinux.Xattr && selinux.Enabled() }
