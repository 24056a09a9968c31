package archive

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"slices"

	bolt "go.etcd.io/bbolt"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/delta"
)

// Buckets of the file meta. Keys are big endian, so that they sort by number.
var (
	bucketInodes  = []byte("inodes")  // inode: attributes
	bucketEntries = []byte("entries") // directory, cookie, name: file id
	bucketNames   = []byte("names")   // inode, directory's id, name: nothing
	bucketFiles   = []byte("files")   // number of a delta file: fileInfo
	bucketPoints  = []byte("points")  // serial number: delta.Point
	bucketState   = []byte("state")   // "state": state
)

// mirror is the state at the last flush. Inodes and entries are in bbolt, and blocks are in content files.
type mirror struct {
	contents
	db *bolt.DB
}

const refKeyLen = 9

func number(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

func refKey(r delta.Ref) []byte {
	return binary.BigEndian.AppendUint64([]byte{r.Volume}, uint64(r.ID))
}

func entryKey(n delta.Name) []byte {
	return append(binary.BigEndian.AppendUint64(refKey(n.Dir), delta.CookieOf(n.Name)), n.Name...)
}

func nameKey(n delta.Name, id replication.FileID) []byte {
	return append(binary.BigEndian.AppendUint64(refKey(n.Dir.With(id)), uint64(n.Dir.ID)), n.Name...)
}

func fileID(b []byte) replication.FileID {
	if len(b) < 8 {
		return 0
	}
	return replication.FileID(binary.BigEndian.Uint64(b))
}

func (m *mirror) Inode(r delta.Ref) (n *delta.Inode, err error) {
	err = m.db.View(func(tx *bolt.Tx) error {
		if b := tx.Bucket(bucketInodes).Get(refKey(r)); b != nil {
			d := decoder{b: b}
			if n = d.inode(); d.err != nil {
				return fmt.Errorf("cannot read file id %x from %s: %w", uint64(r.ID), m.db.Path(), d.err)
			}
		}
		return nil
	})
	return n, err
}

func (m *mirror) Entry(n delta.Name) (id replication.FileID, err error) {
	err = m.db.View(func(tx *bolt.Tx) error {
		id = fileID(tx.Bucket(bucketEntries).Get(entryKey(n)))
		return nil
	})
	return id, err
}

// scan calls fn for the keys with a prefix, from a key on, until fn returns false.
func (m *mirror) scan(bucket, prefix, from []byte, fn func(key, value []byte) bool) error {
	return m.db.View(func(tx *bolt.Tx) error {
		c := tx.Bucket(bucket).Cursor()
		for k, v := c.Seek(from); k != nil && bytes.HasPrefix(k, prefix) && fn(k, v); k, v = c.Next() {
		}
		return nil
	})
}

func (m *mirror) List(dir delta.Ref, after uint64, limit int) (out []delta.Entry, err error) {
	err = m.scan(bucketEntries, refKey(dir), append(refKey(dir), number(after+1)...), func(k, v []byte) bool {
		out = append(out, delta.Entry{Name: string(k[refKeyLen+8:]), ID: fileID(v), Cookie: binary.BigEndian.Uint64(k[refKeyLen:])})
		return len(out) < limit
	})
	return out, err
}

func (m *mirror) Names(r delta.Ref) (out []delta.Name, err error) {
	err = m.scan(bucketNames, refKey(r), refKey(r), func(k, _ []byte) bool {
		out = append(out, delta.Name{Dir: r.With(fileID(k[refKeyLen:])), Name: string(k[refKeyLen+8:])})
		return true
	})
	return out, err
}

// refs lists up to limit inodes that follow after.
func (m *mirror) refs(after delta.Ref, limit int) (out []delta.Ref, err error) {
	err = m.scan(bucketInodes, nil, append(refKey(after), 0), func(k, _ []byte) bool {
		out = append(out, delta.Ref{Volume: k[0], ID: fileID(k[1:])})
		return len(out) < limit
	})
	return out, err
}

// putNamespace stores the inodes and entries of a layer.
func putNamespace(tx *bolt.Tx, l *delta.Layer) error {
	var inodes, entries, names batch
	for r, n := range l.Inodes() {
		var e encoder
		if n != nil {
			e.inode(n)
		}
		inodes.add(refKey(r), e)
	}
	stored := tx.Bucket(bucketEntries)
	for n, id := range l.Entries {
		key := entryKey(n)
		old := fileID(stored.Get(key))
		if old == id {
			continue
		}
		if old != 0 {
			names.add(nameKey(n, old), nil)
		}
		if id == 0 {
			entries.add(key, nil)
			continue
		}
		entries.add(key, number(uint64(id)))
		names.add(nameKey(n, id), []byte{})
	}
	if err := inodes.store(tx.Bucket(bucketInodes)); err != nil {
		return err
	}
	if err := entries.store(stored); err != nil {
		return err
	}
	return names.store(tx.Bucket(bucketNames))
}

// batch sorts changes before it stores them. bbolt splits pages only at the commit, so unsorted inserts take quadratic time.
type batch [][2][]byte

// add deletes the key if value is nil.
func (b *batch) add(key, value []byte) { *b = append(*b, [2][]byte{key, value}) }

func (b batch) store(bucket *bolt.Bucket) (err error) {
	slices.SortFunc(b, func(x, y [2][]byte) int { return bytes.Compare(x[0], y[0]) })
	for _, kv := range b {
		if kv[1] == nil {
			err = bucket.Delete(kv[0])
		} else {
			err = bucket.Put(kv[0], kv[1])
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// openMirror is the mirror as the recorder reads it. It keeps files open from one flush to the next, because opening one costs
// more than reading a block. The archive's mu protects it.
type openMirror struct {
	*mirror
	files map[uint64]*os.File
}

const maxOpenFiles = 64

func (r *openMirror) Read(first delta.Block, buf []byte) (err error) {
	f := r.files[first.Content]
	if f == nil {
		if f, err = r.open(first.Content); f == nil {
			clear(buf)
			return err
		}
		if len(r.files) == maxOpenFiles {
			r.closeFiles()
		}
		r.files[first.Content] = f
	}
	return readBlocks(f, first, buf)
}

// closeFiles must be called before a content is deleted, or its disk space would not be freed.
func (r *openMirror) closeFiles() {
	for _, f := range r.files {
		f.Close()
	}
	clear(r.files)
}
