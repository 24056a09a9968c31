package archive

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"runtime"
	"runtime/debug"
	"slices"

	bolt "go.etcd.io/bbolt"
)

// errMeta marks damage in the file meta.
var errMeta = errors.New("the metadata is damaged")

// table is a bucket of meta with checksums, which bbolt does not have. Each value ends with a checksum of its record and of
// the next key, and the bucket's sequence is that of the first key. So a read also notices a record that has vanished.
type table struct{ *bolt.Bucket }

// sealSize is the length of a record's checksum. It is written as white space, which older versions ignore in all values.
const sealSize = 16

// record is a key with its value and the key that follows it. The record without a key precedes all others.
type record struct{ key, value, next []byte }

func (r record) sum() uint32 {
	sum := uint32(1 + len(r.key)<<16 + len(r.next))
	for _, part := range [...][]byte{r.key, r.value, r.next} {
		sum = crc32.Update(sum, castagnoli, part)
	}
	return sum
}

func (r record) seal() (seal [sealSize]byte) {
	sum := r.sum()
	for i := range seal {
		seal[i] = " \t\n\r"[sum>>(2*i)&3]
	}
	return seal
}

func (t table) put(r record) error {
	if r.key == nil {
		return t.SetSequence(uint64(r.sum()))
	}
	seal := r.seal()
	return t.Put(r.key, slices.Concat(r.value, seal[:]))
}

func (t table) verify(key, stored, next []byte) (record, error) {
	n := len(stored) - sealSize
	r := record{key, stored[:max(n, 0)], next}
	if key == nil && t.Sequence() == uint64(r.sum()) || key != nil && n >= 0 && r.seal() == [sealSize]byte(stored[n:]) {
		return r, nil
	}
	return r, fmt.Errorf("%w (checksum mismatch)", errMeta)
}

// before returns the last record whose key is less than key.
func (t table) before(key []byte) (record, error) {
	c := t.Cursor()
	next, _ := c.Seek(key)
	step := c.Prev
	if next == nil {
		step = c.Last
	}
	k, v := step()
	if k != nil && bytes.Compare(k, key) >= 0 || next != nil && bytes.Compare(next, key) < 0 {
		return record{}, fmt.Errorf("%w (keys are out of order)", errMeta)
	}
	return t.verify(k, v, next)
}

// scan calls fn for the records with a prefix, from a key on, until fn returns false.
func (t table) scan(prefix, from []byte, fn func(record) bool) error {
	c := t.Cursor()
	k, v := c.Seek(from)
	if k == nil || !bytes.Equal(k, from) {
		if _, err := t.before(from); err != nil {
			return err
		}
	}
	for k != nil && bytes.HasPrefix(k, prefix) {
		next, nextValue := c.Next()
		if r, err := t.verify(k, v, next); err != nil || !fn(r) {
			return err
		}
		k, v = next, nextValue
	}
	return nil
}

// get returns the zero record if the key does not exist.
func (t table) get(key []byte) (found record, err error) {
	err = t.scan(key, key, func(r record) bool {
		if len(r.key) == len(key) {
			found = r
		}
		return false
	})
	return found, err
}

// batch is all changes to one table in a transaction. A nil value deletes the key.
type batch map[string][]byte

func (b batch) add(key, value []byte) { b[string(key)] = value }

func (b batch) addJSON(key []byte, value any) {
	b[string(key)], _ = json.Marshal(value) // the values have only numbers and strings
}

// deleteRange deletes the keys that begin with a number from first up to, but not including, end.
func (b batch) deleteRange(t table, first, end uint64) error {
	return t.scan(nil, number(first), func(r record) bool {
		within := bytes.Compare(r.key, number(end)) < 0
		if within {
			b.add(r.key, nil)
		}
		return within
	})
}

// store verifies all records that it affects before it changes any, so that damage never gets a valid checksum.
// It writes in order. bbolt splits pages only at the commit, so unsorted inserts take quadratic time.
func (b batch) store(t table) error {
	keys := make([][]byte, 0, len(b))
	for key := range b {
		keys = append(keys, []byte(key))
	}
	slices.SortFunc(keys, bytes.Compare)
	var all []record // next is the following key before the change
	for _, key := range keys {
		value := b[string(key)]
		old, err := t.get(key)
		if err != nil {
			return err
		}
		if old.key == nil || value == nil { // the preceding record gets another successor
			previous, err := t.before(key)
			if err != nil {
				return err
			}
			if len(all) == 0 || bytes.Compare(all[len(all)-1].key, previous.key) < 0 {
				all = append(all, previous)
			}
			if old.key == nil {
				old.next = previous.next
			}
		}
		all = append(all, record{key, value, old.next})
	}
	for i := len(all) - 2; i >= 0; i-- {
		switch r, following := &all[i], all[i+1]; {
		case r.next != nil && bytes.Compare(r.next, following.key) < 0:
		case following.value == nil:
			r.next = following.next
		default:
			r.next = following.key
		}
	}
	for _, r := range all {
		var err error
		if r.key != nil && r.value == nil {
			err = t.Delete(r.key)
		} else {
			err = t.put(r)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// guarded turns the panics and memory faults with which bbolt reacts to a damaged or unreadable page into errMeta.
func guarded(use func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if cause := recover(); cause != nil {
			if _, crashed := cause.(runtime.Error); crashed {
				cause = "its structure is invalid"
			}
			err = fmt.Errorf("%w (%.200v)", errMeta, cause)
		}
	}()
	return use()
}
