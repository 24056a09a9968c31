package server

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"
)

// What the clients of TestCrashThroughTheMount do, each in a process of its own on the mount of the active. What was acknowledged stands on the
// board, a page of memory outside the volume: it is there whatever is killed.

const (
	appenders  = 3 // lanes 0 to 2 append records to a file of their own and to a common one, and rename theirs
	laneSparse = 3 // writes, holes, truncation, at random places
	laneMap    = 4 // stores through a shared mapping, msync
	laneDoc    = 5 // replaces a document by rename, with directories and links that come and go
	lanes      = 6

	recordLen   = 160
	renameEach  = 16
	syncEach    = 5
	mapPages    = 8
	sparseMost  = 256 << 10
	clientLane  = "HANODE_CRASH_LANE"
	clientBoard = "HANODE_CRASH_BOARD"
)

// board is what is known of the lanes. Numbers are counts: of records, operations, rounds.
type board struct {
	Epoch  int64
	Stop   int64
	Acked  [lanes]int64
	Synced [lanes]int64 // and on both disks
	Common [appenders]int64
	Base   [lanes]int64 // what the copy held when the clients began
	Mend   int64        // lane 5 is still clearing up after the last crash
	Image  int64        // 1: the volume has the image layout, and other lanes
}

func openBoard(path string) (*board, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if err := f.Truncate(4096); err != nil {
		return nil, err
	}
	b, err := unix.Mmap(int(f.Fd()), 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return nil, err
	}
	return (*board)(unsafe.Pointer(&b[0])), nil
}

func get(p *int64) int64    { return atomic.LoadInt64(p) }
func set(p *int64, v int64) { atomic.StoreInt64(p, v) }

// work is one lane, until something fails: then the active is gone.
func work(lane int, dir string, b *board) error {
	if get(&b.Image) != 0 {
		return b.imageWork(lane, dir)
	}
	switch lane {
	case laneSparse:
		return b.sparse(dir)
	case laneMap:
		return b.mapped(dir)
	case laneDoc:
		return b.documents(dir)
	}
	return b.appends(lane, dir)
}

// record names its lane and number, the epoch, and what of the others was acknowledged before: a copy that holds it must hold that too.
func (b *board) record(lane int, n int64) []byte {
	s := fmt.Sprintf("%d %08d %08d", lane, n, get(&b.Epoch))
	for i := range b.Acked {
		s += fmt.Sprintf(" %08d", get(&b.Acked[i]))
	}
	for i := range b.Common {
		s += fmt.Sprintf(" %08d", get(&b.Common[i]))
	}
	return []byte(s + strings.Repeat(" ", recordLen-1-len(s)) + "\n")
}

func logName(lane int, n int64) string { return fmt.Sprintf("log%d-%d", lane, n/renameEach) }

func (b *board) appends(lane int, dir string) error {
	n := get(&b.Base[lane])
	old, err := filepath.Glob(filepath.Join(dir, fmt.Sprintf("log%d-*", lane)))
	if err != nil {
		return err
	}
	name := filepath.Join(dir, logName(lane, n))
	if len(old) > 0 {
		name = old[0]
	}
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	common, err := os.OpenFile(filepath.Join(dir, "common"), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	for ; get(&b.Stop) == 0; n++ {
		if to := filepath.Join(dir, logName(lane, n)); to != name {
			if err := os.Rename(name, to); err != nil {
				return err
			}
			name = to
		}
		if _, err := f.Write(b.record(lane, n)); err != nil {
			return err
		}
		set(&b.Acked[lane], n+1)
		if n%3 == 0 {
			c := get(&b.Common[lane])
			if _, err := common.Write(b.record(lane, c)); err != nil {
				return err
			}
			set(&b.Common[lane], c+1)
		}
		if n%syncEach == 0 {
			if err := f.Sync(); err != nil {
				return err
			}
			set(&b.Synced[lane], n+1)
		}
	}
	return nil
}

// change is the n-th operation of lane 3, the same in every process.
type change struct {
	kind     int // 0 to 4: write, 5: hole, 6: zeros, 7: truncate, 8: allocate
	off, len int64
	fill     byte
}

func changeNo(n int64) change {
	x := uint64(n+1) * 0x9e3779b97f4a7c15
	next := func(m int64) int64 {
		x ^= x >> 30
		x *= 0xbf58476d1ce4e5b9
		x ^= x >> 27
		return int64(x>>1) % m
	}
	c := change{kind: int(next(9)), off: next(sparseMost - 20000), fill: byte(1 + next(255))}
	c.len = 1 + next(20000)
	return c
}

// on applies the change to what a file holds.
func (c change) on(b []byte) []byte {
	grow := func(n int64) {
		if int64(len(b)) < n {
			b = append(b, make([]byte, n-int64(len(b)))...)
		}
	}
	switch {
	case c.kind < 5:
		grow(c.off + c.len)
		copy(b[c.off:], bytes.Repeat([]byte{c.fill}, int(c.len)))
	case c.kind < 7:
		if c.off < int64(len(b)) {
			clear(b[c.off:min(c.off+c.len, int64(len(b)))])
		}
	case c.kind == 7:
		grow(c.off)
		b = b[:c.off]
	default:
		grow(c.off + c.len)
	}
	return b
}

func (c change) to(f *os.File) error {
	fd := int(f.Fd())
	switch {
	case c.kind < 5:
		_, err := f.WriteAt(bytes.Repeat([]byte{c.fill}, int(c.len)), c.off)
		return err
	case c.kind == 5:
		return unix.Fallocate(fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, c.off, c.len)
	case c.kind == 6:
		return unix.Fallocate(fd, unix.FALLOC_FL_ZERO_RANGE|unix.FALLOC_FL_KEEP_SIZE, c.off, c.len)
	case c.kind == 7:
		return f.Truncate(c.off)
	}
	return unix.Fallocate(fd, 0, c.off, c.len)
}

func (b *board) sparse(dir string) error {
	f, err := os.OpenFile(filepath.Join(dir, "sparse"), os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	for n := get(&b.Base[laneSparse]); get(&b.Stop) == 0; n++ {
		if err := changeNo(n).to(f); err != nil {
			return err
		}
		set(&b.Acked[laneSparse], n+1)
		if n%syncEach == 0 {
			if err := f.Sync(); err != nil {
				return err
			}
			set(&b.Synced[laneSparse], n+1)
		}
	}
	return nil
}

func (b *board) mapped(dir string) error {
	f, err := os.OpenFile(filepath.Join(dir, "map"), os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	if err := f.Truncate(mapPages * 4096); err != nil {
		return err
	}
	m, err := unix.Mmap(int(f.Fd()), 0, mapPages*4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return err
	}
	words := unsafe.Slice((*int64)(unsafe.Pointer(&m[0])), len(m)/8)
	for n := get(&b.Base[laneMap]); get(&b.Stop) == 0; n++ {
		for i := range words {
			atomic.StoreInt64(&words[i], n+1)
		}
		if err := unix.Msync(m, unix.MS_SYNC); err != nil {
			return err
		}
		set(&b.Acked[laneMap], n+1)
		set(&b.Synced[laneMap], n+1)
	}
	return nil
}

// document is the n-th version: its length differs from its neighbours'.
func document(n int64) []byte {
	return bytes.Repeat(fmt.Appendf(nil, "version %08d\n", n), 40+int(n%7)*50)
}

func genName(n int64) string { return fmt.Sprintf("gen-%d", n) }

func (b *board) documents(dir string) error {
	at := func(s string) string { return filepath.Join(dir, s) }
	n := get(&b.Base[laneDoc])
	set(&b.Mend, 1)
	left, err := filepath.Glob(at("gen-*"))
	if err != nil {
		return err
	}
	for _, l := range left {
		if err := os.RemoveAll(l); err != nil {
			return err
		}
	}
	if err := b.generation(at(genName(n))); err != nil {
		return err
	}
	set(&b.Mend, 0)
	for ; get(&b.Stop) == 0; n++ {
		if err := os.WriteFile(at("doc.new"), document(n+1), 0o640); err != nil {
			return err
		}
		if err := os.Rename(at("doc.new"), at("doc")); err != nil {
			return err
		}
		if err := b.generation(at(genName(n + 1))); err != nil {
			return err
		}
		if err := os.RemoveAll(at(genName(n))); err != nil {
			return err
		}
		set(&b.Acked[laneDoc], n+1)
		if n%syncEach == 0 {
			d, err := os.Open(dir)
			if err != nil {
				return err
			}
			err = d.Sync()
			d.Close()
			if err != nil {
				return err
			}
			set(&b.Synced[laneDoc], n+1)
		}
	}
	return nil
}

// generation is a directory that is made under another name, with a file of two names and a link.
func (b *board) generation(name string) error {
	tmp := name + ".new"
	if err := os.Mkdir(tmp, 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(tmp, "a"), []byte(filepath.Base(name)), 0o600); err != nil {
		return err
	}
	if err := os.Link(filepath.Join(tmp, "a"), filepath.Join(tmp, "b")); err != nil {
		return err
	}
	if err := os.Symlink("a", filepath.Join(tmp, "c")); err != nil {
		return err
	}
	return os.Rename(tmp, name)
}
