// Package delta is the pure model behind point-in-time recovery: states of a service's volumes, layers of changes over a state,
// and the rules that say which state a time refers to.
//
// A state consists of three kinds of values: inodes, directory entries, and blocks of 4 KiB. A delta is a set of such values.
// See docs/internals/rewind.md.
package delta

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"strings"

	"github.com/hanode/hanode/replication"
)

// BlockSize is the unit in which content is stored.
const BlockSize = 4096

// File types, as in st_mode.
const (
	TypeMask    = 0o170000
	TypeChar    = 0o020000
	TypeDir     = 0o040000
	TypeBlock   = 0o060000
	TypeRegular = 0o100000
	TypeSymlink = 0o120000
)

// Ref identifies an inode.
type Ref struct {
	Volume uint8 // index in the service, from 1
	ID     replication.FileID
}

// Root returns the root directory of a volume.
func Root(volume uint8) Ref { return Ref{volume, replication.RootID} }

// With returns another inode of the same volume.
func (r Ref) With(id replication.FileID) Ref { return Ref{r.Volume, id} }

// Name identifies a directory entry.
type Name struct {
	Dir  Ref
	Name string
}

// Block identifies a block of a file's content.
type Block struct {
	Content uint64
	No      int64
}

// Inode holds the attributes of a file. An Inode that a State has returned must not be modified.
type Inode struct {
	Mode, UID, GID, Rdev uint32
	Size                 int64
	Atime, Mtime, Ctime  int64  // see replication.TimeOf
	Target               string // of a symbolic link
	Xattrs               []Xattr
	// Content numbers the blocks of a regular file. A file id cannot do that, because a fork can assign it twice. All bytes beyond Size are zero.
	Content uint64
	Open    bool // it has no name, and exists until a Forget
}

// Xattr is an extended attribute. Those of an inode are sorted by name.
type Xattr struct{ Name, Value string }

// Type returns the file type.
func (n *Inode) Type() uint32 { return n.Mode & TypeMask }

// Xattr returns the value of an extended attribute.
func (n *Inode) Xattr(name string) (string, bool) {
	if i, ok := n.findXattr(name); ok {
		return n.Xattrs[i].Value, true
	}
	return "", false
}

func (n *Inode) findXattr(name string) (int, bool) {
	return slices.BinarySearchFunc(n.Xattrs, name, func(x Xattr, name string) int { return strings.Compare(x.Name, name) })
}

// SameAccess reports whether two inodes have the same type, owner, permissions and extended attributes.
func (n *Inode) SameAccess(o *Inode) bool {
	return n.Mode == o.Mode && n.UID == o.UID && n.GID == o.GID && n.Rdev == o.Rdev && n.Target == o.Target && slices.Equal(n.Xattrs, o.Xattrs)
}

// ParseXattrs reads a row of replication.AppendXattr.
func ParseXattrs(row []byte) (out []Xattr, err error) {
	err = replication.EachXattr(row, func(name string, value []byte) error {
		out = append(out, Xattr{name, string(value)})
		return nil
	})
	slices.SortFunc(out, func(a, b Xattr) int { return strings.Compare(a.Name, b.Name) })
	return out, err
}

// Entry is a name in a directory listing.
type Entry struct {
	Name   string
	ID     replication.FileID
	Cookie uint64
}

// CookieOf returns the place of a name in a listing. It depends only on the name, so a listing can continue while the directory changes.
func CookieOf(name string) uint64 {
	sum := sha256.Sum256([]byte(name))
	return binary.BigEndian.Uint64(sum[:])>>2 + 1
}

func compareEntries(a, b Entry) int {
	return cmp.Or(cmp.Compare(a.Cookie, b.Cookie), strings.Compare(a.Name, b.Name))
}

// Extent is a series of blocks, from From up to but not including To.
type Extent struct{ From, To int64 }

// Blocks returns the number of blocks that hold size bytes.
func Blocks(size int64) int64 { return size/BlockSize + min(size%BlockSize, 1) }

// Merge sorts extents in place and joins those that touch.
func Merge(all []Extent) []Extent {
	slices.SortFunc(all, func(a, b Extent) int { return cmp.Compare(a.From, b.From) })
	out := all[:0]
	for _, e := range all {
		if n := len(out); n > 0 && e.From <= out[n-1].To {
			out[n-1].To = max(out[n-1].To, e.To)
		} else {
			out = append(out, e)
		}
	}
	return out
}

// State is the volumes of a service at one position.
type State interface {
	// Inode returns nil if there is no such inode.
	Inode(Ref) (*Inode, error)
	// Entry returns 0 if there is no such name.
	Entry(Name) (replication.FileID, error)
	// List returns the entries after a cookie (0: from the start), in the order of their cookies. Fewer than limit means that none follow.
	List(dir Ref, after uint64, limit int) ([]Entry, error)
	// Names returns all names of an inode.
	Names(Ref) ([]Name, error)
	// Read fills buf, whose length is a multiple of BlockSize, with blocks from first on.
	Read(first Block, buf []byte) error
	// Extents returns sorted extents that include every nonzero block within a range.
	Extents(content uint64, within Extent) ([]Extent, error)
}

// Store is a State that can be changed.
type Store interface {
	State
	SetInode(Ref, *Inode) error              // nil deletes it
	SetEntry(Name, replication.FileID) error // 0 deletes it
	SetBlock(Block, []byte) error            // the store copies the data
	NewContent() uint64                      // returns an unused number, whose blocks are all zero
}

// ReadAt reads from a regular file. It returns fewer than len(buf) bytes only at the end of the file.
func ReadAt(s State, n *Inode, buf []byte, off int64) (int, error) {
	if off >= n.Size || len(buf) == 0 {
		return 0, nil
	}
	buf = buf[:min(int64(len(buf)), n.Size-off)]
	first, skip := Block{n.Content, off / BlockSize}, off%BlockSize
	if skip == 0 && len(buf)%BlockSize == 0 {
		return len(buf), s.Read(first, buf)
	}
	whole := make([]byte, Blocks(skip+int64(len(buf)))*BlockSize)
	err := s.Read(first, whole)
	return copy(buf, whole[skip:]), err
}

// Each calls fn for every entry of a directory. fn may change entries that it has been given.
func Each(s State, dir Ref, fn func(Entry) error) error {
	const page = 1024
	for after := uint64(0); ; {
		entries, err := s.List(dir, after, page)
		if err != nil {
			return err
		}
		for _, e := range entries {
			if err := fn(e); err != nil {
				return err
			}
			after = e.Cookie
		}
		if len(entries) < page {
			return nil
		}
	}
}

// Lookup follows a path from the root of a volume, without following symbolic links. The inode is nil if the path does not exist.
func Lookup(s State, volume uint8, path []string) (Ref, *Inode, error) {
	at := Root(volume)
	for _, name := range path {
		id, err := s.Entry(Name{at, name})
		if err != nil || id == 0 {
			return Ref{}, nil, err
		}
		at.ID = id
	}
	n, err := s.Inode(at)
	return at, n, err
}

// Diff lists what may differ between a restore point ("then") and the latest state of the archive ("now"). It can include equal values.
type Diff struct {
	Inodes  []InodeChange
	Entries []EntryChange
}

// InodeChange is an inode in a Diff.
type InodeChange struct {
	Ref
	Then, Now *Inode // nil: it does not exist
	// Whole means that the content was replaced or deleted. Blocks then lists the data of Then, and all its other blocks are zero.
	// Otherwise, Blocks lists the blocks within Then.Size that may differ.
	Whole  bool
	Blocks []Extent
}

// EntryChange is a directory entry in a Diff. 0 means that the name does not exist.
type EntryChange struct {
	Name
	Then, Now replication.FileID
}

// maxDepth limits a path, in case a state is not a tree.
const maxDepth = 4096

// PathOf returns one path of an inode.
func PathOf(s State, r Ref) (path []string, ok bool) {
	for r.ID != Root(r.Volume).ID {
		names, _ := s.Names(r)
		if len(names) == 0 || len(path) == maxDepth {
			return nil, false
		}
		path, r = append(path, names[0].Name), names[0].Dir
	}
	slices.Reverse(path)
	return path, true
}
