package archive

import (
	"encoding/binary"
	"errors"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/delta"
)

var errEncoding = errors.New("invalid encoding")

// encoder writes the values of the mirror and of delta indexes as varints and length-prefixed strings.
type encoder []byte

func (e *encoder) uint(v uint64) { *e = binary.AppendUvarint(*e, v) }
func (e *encoder) int(v int64)   { *e = binary.AppendVarint(*e, v) }
func (e *encoder) count(n int)   { e.uint(uint64(n)) }

func (e *encoder) string(s string) {
	e.count(len(s))
	*e = append(*e, s...)
}

func (e *encoder) ref(r delta.Ref) {
	e.uint(uint64(r.Volume))
	e.uint(uint64(r.ID))
}

// The first value of an inode.
const (
	inodeAbsent = iota
	inodeNamed
	inodeOpen
)

func (e *encoder) inode(n *delta.Inode) {
	switch {
	case n == nil:
		e.uint(inodeAbsent)
		return
	case n.Open:
		e.uint(inodeOpen)
	default:
		e.uint(inodeNamed)
	}
	for _, v := range [...]uint32{n.Mode, n.UID, n.GID, n.Rdev} {
		e.uint(uint64(v))
	}
	for _, v := range [...]int64{n.Size, n.Atime, n.Mtime, n.Ctime} {
		e.int(v)
	}
	e.uint(n.Content)
	e.string(n.Target)
	e.count(len(n.Xattrs))
	for _, x := range n.Xattrs {
		e.string(x.Name)
		e.string(x.Value)
	}
}

// decoder returns zero values after its first error.
type decoder struct {
	b   []byte
	err error
}

func (d *decoder) uint() uint64 {
	v, n := binary.Uvarint(d.b)
	if n <= 0 {
		d.b, d.err = nil, errEncoding
		return 0
	}
	d.b = d.b[n:]
	return v
}

func (d *decoder) int() int64 {
	v := d.uint()
	return int64(v>>1) ^ -int64(v&1)
}

// count reads a number of elements, each of which takes at least one byte.
func (d *decoder) count() int {
	n := d.uint()
	if n > uint64(len(d.b)) {
		d.b, d.err = nil, errEncoding
		return 0
	}
	return int(n)
}

func (d *decoder) string() string {
	n := d.count()
	s := string(d.b[:n])
	d.b = d.b[n:]
	return s
}

func (d *decoder) ref() delta.Ref {
	return delta.Ref{Volume: uint8(d.uint()), ID: replication.FileID(d.uint())}
}

func (d *decoder) inode() *delta.Inode {
	kind := d.uint()
	if kind == inodeAbsent {
		return nil
	}
	n := &delta.Inode{Open: kind == inodeOpen, Mode: uint32(d.uint()), UID: uint32(d.uint()), GID: uint32(d.uint()), Rdev: uint32(d.uint()),
		Size: d.int(), Atime: d.int(), Mtime: d.int(), Ctime: d.int(), Content: d.uint(), Target: d.string()}
	for range d.count() {
		n.Xattrs = append(n.Xattrs, delta.Xattr{Name: d.string(), Value: d.string()})
	}
	return n
}
