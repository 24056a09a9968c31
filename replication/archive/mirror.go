package archive

import (
	"encoding/binary"
	"fmt"
	"os"
	"slices"
	"sync/atomic"

	bolt "go.etcd.io/bbolt"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/delta"
)

// Buckets of the file meta. Keys are big endian, so that they sort by number.
var (
	bucketInodes  = []byte("inodes")  // inode: attributes
	bucketEntries = []byte("entries") // directory, cookie, name: file id
	bucketNames   = []byte("names")   // inode, directory's id, name: nothing
	bucketFiles   = []byte("files")   // number of a delta file: delta.File
	bucketPoints  = []byte("points")  // serial number: delta.Point
	bucketState   = []byte("state")   // "state": state
	bucketSums    = []byte("sums")    // content, number of a chunk: checksums of its blocks
	bucketRepairs = []byte("repairs") // number of a delta file, checksum: a block that is damaged there

	allBuckets = [][]byte{bucketInodes, bucketEntries, bucketNames, bucketFiles, bucketPoints, bucketState, bucketSums, bucketRepairs}
)

// createTables replaces tables with empty ones, and stores the state. bucketState must be among them.
func createTables(tx *bolt.Tx, st *state, names ...[]byte) error {
	for _, name := range names {
		tx.DeleteBucket(name) // it need not exist
		b, err := tx.CreateBucket(name)
		if err == nil {
			err = table{b}.put(record{})
		}
		if err != nil {
			return err
		}
	}
	return putState(tx, st)
}

func putState(tx *bolt.Tx, st *state) error {
	b := batch{}
	b.addJSON(bucketState, st)
	return b.store(table{tx.Bucket(bucketState)})
}

// mirror is the state at the last flush. Inodes and entries are in bbolt, and blocks are in content files.
type mirror struct {
	contents
	db       *bolt.DB // nil if it is too damaged to be opened
	metaPath string
	damage   *damage
	legacy   atomic.Pointer[legacyRange]
}

func (m *mirror) view(read func(*bolt.Tx) error) error {
	if m.db == nil {
		return errMeta
	}
	return m.damage.check(m.metaPath, guarded(func() error { return m.db.View(read) }))
}

func (m *mirror) update(write func(*bolt.Tx) error) error {
	if err := m.damage.frozen(); err != nil {
		return err
	}
	return m.damage.check(m.metaPath, guarded(func() error { return m.db.Update(write) }))
}

func (m *mirror) close() error {
	switch {
	case m == nil || m.db == nil:
	case m.damage.frozen() != nil: // a panic may have left bbolt locked
		go m.db.Close()
	default:
		return m.db.Close()
	}
	return nil
}

// get returns nil if the key does not exist.
func (m *mirror) get(bucket, key []byte) (value []byte, err error) {
	err = m.view(func(tx *bolt.Tx) error {
		r, err := table{tx.Bucket(bucket)}.get(key)
		value = slices.Clone(r.value)
		return err
	})
	return value, err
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

func (m *mirror) Inode(r delta.Ref) (*delta.Inode, error) {
	b, err := m.get(bucketInodes, refKey(r))
	if b == nil {
		return nil, err
	}
	d := decoder{b: b}
	n := d.inode()
	if d.err != nil {
		return nil, m.damage.check(m.metaPath, fmt.Errorf("%w (file id %x: %w)", errMeta, uint64(r.ID), d.err))
	}
	return n, nil
}

func (m *mirror) Entry(n delta.Name) (replication.FileID, error) {
	b, err := m.get(bucketEntries, entryKey(n))
	return fileID(b), err
}

// scan calls fn for the keys with a prefix, from a key on, until fn returns false.
func (m *mirror) scan(bucket, prefix, from []byte, fn func(key, value []byte) bool) error {
	return m.view(func(tx *bolt.Tx) error {
		return table{tx.Bucket(bucket)}.scan(prefix, from, func(r record) bool { return fn(r.key, r.value) })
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
	inodes, entries, names := batch{}, batch{}, batch{}
	for r, n := range l.Inodes() {
		var e encoder
		if n != nil {
			e.inode(n)
		}
		inodes.add(refKey(r), e)
	}
	stored := table{tx.Bucket(bucketEntries)}
	for n, id := range l.Entries {
		key := entryKey(n)
		r, err := stored.get(key)
		if err != nil {
			return err
		}
		old := fileID(r.value)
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
	if err := inodes.store(table{tx.Bucket(bucketInodes)}); err != nil {
		return err
	}
	if err := entries.store(stored); err != nil {
		return err
	}
	return names.store(table{tx.Bucket(bucketNames)})
}

// openMirror is the mirror as the recorder reads it. It keeps files open from one flush to the next, because opening one costs
// more than reading a block. The archive's mu protects it.
type openMirror struct {
	*mirror
	files map[uint64]*os.File
}

const maxOpenFiles = 64

func (r *openMirror) Read(first delta.Block, buf []byte) error {
	_, err := r.read(first, buf)
	return err
}

func (r *openMirror) read(first delta.Block, buf []byte) (sums []uint64, err error) {
	f := r.files[first.Content]
	if f == nil {
		if f, err = r.open(first.Content); err != nil {
			return nil, err
		}
		if len(r.files) == maxOpenFiles {
			r.closeFiles()
		}
		r.files[first.Content] = f
	}
	return r.readVerified(f, first, buf)
}

// closeFiles must be called before a content is deleted, or its disk space would not be freed.
func (r *openMirror) closeFiles() {
	for _, f := range r.files {
		f.Close()
	}
	clear(r.files)
}
