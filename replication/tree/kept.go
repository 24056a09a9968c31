package tree

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/boottime"
)

// The index is written beside the tree by Keep, before a tree is closed, and the next Open takes it instead of reading every directory. Why it is right:
//
//   - It is written when everything is applied and nothing is under way, and taken away before anything is changed: while it is there, the tree is as it was.
//   - It counts in the same boot of the host only. After a crash of the host the directories may be older than it; after one of the process there is none.
//   - Nothing is synced: what a power cut leaves of it does not count.
//
// Reclaim removes this file if another program has changed the tree.
//
//	 0  4  "HInx"
//	 4  4  format version, 1
//	 8 36  boot id of the host
//	44  8  highest file id known
//	52  8  number of entries
//	60 24  handle of the root: kind, length, 22 bytes
//	then for each inode its id (8), kind (1) and length (1) of its handle, and the handle; last the CRC-32C of everything before
const (
	keptName  = "index"
	keptMagic = "HInx"
	keptHead  = 84
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func keptHeader(boot string, next uint64, n int, root handle) []byte {
	b := make([]byte, keptHead)
	copy(b, keptMagic)
	le := binary.LittleEndian
	le.PutUint32(b[4:], 1)
	copy(b[8:44], boot)
	le.PutUint64(b[44:], next)
	le.PutUint64(b[52:], uint64(n))
	b[60], b[61] = root.typ, root.n
	copy(b[62:], root.b[:])
	return b
}

// Keep leaves the index for the next Open. Nothing may use the tree any more, and Close follows. A tree that is not settled, and a disk with little room, have none:
// then, and after an error, the next Open reads the directories.
func (t *Tree) Keep() error {
	t.ns.Lock()
	defer t.ns.Unlock()
	root, ok := t.index.get(rootID)
	boot, _ := boottime.BootID()
	if !ok || !t.settled.Load() || len(t.strays) > 0 || len(boot) != 36 {
		return nil
	}
	n := t.index.len()
	if free, err := t.room.ask(t); err != nil || free < t.opt.Low+int64(n)*32 {
		return err
	}
	name := filepath.Join(t.dir, keptName)
	f, err := os.OpenFile(name+".tmp", os.O_WRONLY|os.O_CREATE|os.O_TRUNC|unix.O_NOFOLLOW, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	sum := crc32.New(castagnoli)
	w := bufio.NewWriterSize(io.MultiWriter(f, sum), 1<<16)
	w.Write(keptHeader(boot, t.next.Load(), n, root)) // an error stays, and comes with Flush
	t.index.each(func(id FileID, h handle) bool {
		b := append(binary.LittleEndian.AppendUint64(w.AvailableBuffer(), uint64(id)), h.typ, h.n)
		_, err := w.Write(append(b, h.b[:h.n]...))
		return err == nil
	})
	err = w.Flush()
	if err == nil {
		_, err = f.Write(binary.LittleEndian.AppendUint32(nil, sum.Sum32()))
	}
	if err == nil {
		err = os.Rename(name+".tmp", name)
	}
	if err != nil {
		os.Remove(name + ".tmp")
	}
	return err
}

// DropKept takes a kept index away: whoever changes a tree without opening it calls it first.
func DropKept(dir string) error {
	if err := os.Remove(filepath.Join(dir, keptName)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("cannot remove the outdated file index: %w", err)
	}
	return nil
}

// takeKept reads the index that an earlier run has left, and takes the file away. It says whether there was one that counts; if not, the index is empty.
func (t *Tree) takeKept(root handle) (bool, error) {
	f, err := os.OpenFile(filepath.Join(t.dir, keptName), os.O_RDONLY|unix.O_NOFOLLOW, 0)
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	if err == nil {
		defer f.Close()
	}
	if gone := DropKept(t.dir); gone != nil {
		return false, gone
	}
	if err != nil || t.opt.Rescan {
		return false, nil
	}
	next, err := t.readKept(f, root)
	if err != nil {
		t.index.init()
		return false, nil // whatever is wrong with it, the directories say the same
	}
	t.sawID(FileID(next))
	return true, nil
}

var errKept = errors.New("the file index is invalid")

func (t *Tree) readKept(f io.Reader, root handle) (next uint64, err error) {
	r := summed{bufio.NewReaderSize(f, 1<<16), crc32.New(castagnoli)}
	b := make([]byte, keptHead)
	if err := r.read(b); err != nil {
		return 0, err
	}
	le := binary.LittleEndian
	next = le.Uint64(b[44:])
	n := le.Uint64(b[52:])
	if boot, _ := boottime.BootID(); len(boot) != 36 || string(b) != string(keptHeader(boot, next, int(n), root)) {
		return 0, errKept
	}
	for range n {
		if err := r.read(b[:10]); err != nil {
			return 0, err
		}
		id, h := FileID(le.Uint64(b)), handle{typ: b[8], n: b[9]}
		if int(h.n) > len(h.b) || id == 0 {
			return 0, errKept
		}
		if err := r.read(h.b[:h.n]); err != nil {
			return 0, err
		}
		t.index.put(id, h)
	}
	want := r.sum.Sum32()
	if err := r.read(b[:4]); err != nil || le.Uint32(b) != want || t.index.len() != int(n) {
		return 0, errors.Join(errKept, err)
	}
	return next, nil
}

type summed struct {
	*bufio.Reader
	sum hash.Hash32
}

func (r *summed) read(b []byte) error {
	_, err := io.ReadFull(r, b)
	r.sum.Write(b)
	return err
}
