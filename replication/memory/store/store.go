// Package store keeps the images of a service's regions on one member, so that they survive the end of the process that
// keeps them. The directory belongs on a tmpfs: an image is in memory, and a power cut may take it (the standby has it).
//
// # Why no image is ever torn
//
// A commit first writes one record that says where all blocks of the new image lie (in a buffer that the application or the
// receiver has filled), with the checksum of the table of their checksums, and makes it valid by one store of a counter. From
// then on the image counts. Only then are the blocks copied over the image before, the heads replaced, and the record marked as
// done. A process that is killed before the store leaves the image before; after it, Open copies again, from the start:
// the copying is the same whatever part of it was already done. All regions of one image stand in one record.
//
// Open verifies every block of every image against the table, and the table against the head. What does not agree is not used:
// the region is reported as damaged and empty, and its member asks for the whole image.
//
// Stores into a shared mapping of a file are seen in program order by whoever maps the file later, also when the process that
// made them was killed; nothing here is meant to survive the machine.
package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"hash/fnv"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/memory/image"
)

const (
	page       = 4096
	stateMagic = "HMemSta1"
	version    = 1
	stateSize  = 3 * page
)

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	le         = binary.LittleEndian
)

// ErrDamaged is what Damaged errors wrap.
var ErrDamaged = errors.New("damaged")

// Store is the directory of one service. Its methods may be called by several goroutines; those on one region by one at a time.
type Store struct {
	dir      string
	identity uint64
	state    []byte
	lock     *os.File

	mu      sync.Mutex // commits, and the set of regions
	regions map[string]*Region
	damaged []error
	fresh   bool
}

// Open opens or makes the directory, whose images belong to the service that identity names (cluster and service); another one's
// directory is refused. One process at a time: a second one is refused.
func Open(dir, identity string) (*Store, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("cannot open the memory images in %s: %w", dir, err)
	}
	lock, err := os.OpenFile(filepath.Join(dir, "lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("cannot open the memory images in %s: %w", dir, err)
	}
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		lock.Close()
		return nil, fmt.Errorf("the memory images in %s are in use by another process: %w", dir, err)
	}
	s := &Store{dir: dir, identity: hash(identity), lock: lock, regions: map[string]*Region{}}
	if err := s.open(); err != nil {
		s.Close()
		return nil, fmt.Errorf("cannot open the memory images in %s: %w", dir, err)
	}
	return s, nil
}

func hash(s string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(s))
	return h.Sum64()
}

// The state file: page 0 is
//
//	 0  8  "HMemSta1"
//	 8  4  format version, 1
//	16  8  hash of the identity
//	24  8  highest epoch seen
//	32  8  highest number given
//	40  8  epoch, and
//	48  8  generation in which the log last called this member in sync
//	64  8  counter: the commit record in page 1 + (counter & 1) is the last one
//	1024 64 each: names of the regions whose images are kept, so that one that is gone is missed
//	2048 1024: why this member lacks images that it had; it stands until that does not matter any more
//
// and pages 1 and 2 are commit records (see commit.go).
func (s *Store) open() error {
	f, fresh, err := mapFile(filepath.Join(s.dir, "state"), stateSize, stateSize, &s.state)
	if err != nil {
		return err
	}
	f.Close()
	s.fresh = fresh
	if fresh || string(s.state[:8]) == "\x00\x00\x00\x00\x00\x00\x00\x00" {
		le.PutUint32(s.state[8:], version)
		le.PutUint64(s.state[16:], s.identity)
		copy(s.state, stateMagic)
	}
	switch {
	case string(s.state[:8]) != stateMagic || le.Uint32(s.state[8:]) != version:
		return fmt.Errorf("the state file does not have format version %d: remove the directory (the standby also has the images)", version)
	case le.Uint64(s.state[16:]) != s.identity:
		return errors.New("the images belong to another service or cluster: remove the directory if it is no longer needed")
	}
	files, err := os.ReadDir(s.dir) // filepath.Glob would report an unreadable directory as empty
	if err != nil {
		return err
	}
	for _, file := range files {
		name, ok := strings.CutSuffix(file.Name(), ".image")
		if !ok {
			continue
		}
		if strings.HasSuffix(name, aside) { // the process ended before it took its place
			s.remove(name)
			continue
		}
		r, err := s.openRegion(name, 0)
		switch {
		case err == nil:
			s.regions[name] = r
		case Lacks(err) > 0: // it may be whole
			return fmt.Errorf("region %s: %w", name, err)
		default:
			s.damage(name, err)
		}
	}
	for i := range image.MaxParts {
		if name := text(s.name(i)); name != "" && s.regions[name] == nil && len(s.damaged) == 0 {
			s.damaged = append(s.damaged, fmt.Errorf("the image of region %s is missing from %s", name, s.dir))
		}
	}
	if err := s.redo(); err != nil {
		s.damaged = append(s.damaged, err)
	}
	for name, r := range s.regions {
		r.log.covered(r.head.LogSeq) // after redo, because the image of a catch-up can cover fewer records than the old one
		if err := r.verify(filepath.Join(s.dir, name+".image")); err != nil {
			s.damage(name, err)
		}
	}
	if len(s.damaged) > 0 {
		s.SetLost(s.damaged[0].Error())
	}
	for i := range image.MaxParts {
		if s.regions[text(s.name(i))] == nil {
			clear(s.name(i))
		}
	}
	return nil
}

func (s *Store) name(i int) []byte { return s.state[1024+64*i:][:64] }

// note remembers that there is an image of the region, or forgets it.
func (s *Store) note(name string, there bool) {
	free := -1
	for i := range image.MaxParts {
		switch text(s.name(i)) {
		case name:
			if !there {
				clear(s.name(i))
			}
			return
		case "":
			free = i
		}
	}
	if there && free >= 0 { // there are more only where the spec has changed again and again
		copy(s.name(free), name)
	}
}

// Lost is why this member lacks images that it had; "": it has them.
func (s *Store) Lost() string { return text(s.lost()) }

// SetLost notes it, for the processes after this one too, or that it does not matter any more ("").
func (s *Store) SetLost(why string) {
	clear(s.lost())
	copy(s.lost()[:1023], why)
}

// Counted is since when, at the latest, the log has relied on this copy: nothing that it says of an earlier time ends a loss.
func (s *Store) Counted() (cluster.Epoch, cluster.Generation) {
	return cluster.Epoch(le.Uint64(s.state[40:])), cluster.Generation(le.Uint64(s.state[48:]))
}

// SetCounted notes that the log relies on this copy.
func (s *Store) SetCounted(e cluster.Epoch, g cluster.Generation) {
	le.PutUint64(s.state[40:], uint64(e))
	le.PutUint64(s.state[48:], uint64(g))
}

func (s *Store) lost() []byte { return s.state[2048:][:1024] }

// damage drops a region that cannot be used.
func (s *Store) damage(name string, err error) {
	s.damaged = append(s.damaged, fmt.Errorf("region %s: %w: %w; the full image will be fetched from another member", name, ErrDamaged, err))
	if r := s.regions[name]; r != nil {
		r.close()
		delete(s.regions, name)
	}
	os.Remove(filepath.Join(s.dir, name+".image"))
	os.Remove(filepath.Join(s.dir, name+".log"))
}

// Damaged says what Open could not use.
func (s *Store) Damaged() []error { return s.damaged }

// Fresh says that Open has made the directory's content.
func (s *Store) Fresh() bool { return s.fresh }

// Epoch is the highest epoch seen.
func (s *Store) Epoch() cluster.Epoch { return cluster.Epoch(atomic.LoadUint64(s.word(24))) }

// SetEpoch notes an epoch.
func (s *Store) SetEpoch(e cluster.Epoch) {
	atomic.StoreUint64(s.word(24), max(uint64(e), uint64(s.Epoch())))
}

// Number is the highest number of an image seen or given.
func (s *Store) Number() uint64 { return atomic.LoadUint64(s.word(32)) }

// SetNumber notes a number.
func (s *Store) SetNumber(n uint64) { atomic.StoreUint64(s.word(32), max(n, s.Number())) }

func (s *Store) word(off int) *uint64 { return word(s.state, off) }

func word(b []byte, off int) *uint64 { return (*uint64)(unsafe.Pointer(&b[off])) }

// Close unmaps everything. No method may be called during or after it.
func (s *Store) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.regions {
		r.close()
	}
	s.regions = nil
	if s.state != nil {
		unmap(s.state)
		s.state = nil
	}
	return s.lock.Close()
}

// mapFile maps size bytes of a file, which it makes or lengthens, and of which the first ones, as many as room says, get memory. fresh: it was empty.
func mapFile(path string, size, room uint64, m *[]byte) (f *os.File, fresh bool, err error) {
	if f, err = os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600); err != nil {
		return nil, false, err
	}
	if *m, fresh, err = mapOpen(f, size); err == nil && allocated(f) < room {
		if err = reserve(f, 0, room); err != nil {
			unmap(*m)
			*m = nil
			if fresh {
				os.Remove(path)
			}
		}
	}
	if err != nil {
		f.Close()
		return nil, false, fmt.Errorf("cannot map %s: %w", path, err)
	}
	return f, fresh, nil
}

func mapOpen(f *os.File, size uint64) (m []byte, fresh bool, err error) {
	st, err := f.Stat()
	if err != nil {
		return nil, false, err
	}
	if st.Size() < int64(size) {
		if err := f.Truncate(int64(size)); err != nil {
			return nil, false, err
		}
	}
	m, err = mapFD(int(f.Fd()), size)
	return m, st.Size() == 0, err
}
