package tree

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication"
)

// The stamp (D26) is an attribute of the backing directory, so that the file system commits it in order with the ctimes and it costs
// no flush. It consists of little-endian words of 8 bytes: the time, the flags, and the files that are being truncated.
const stampXattr = ownPrefix + "stamp"

const (
	stampRunning = 1 << iota
	stampProtected
)

// loadStamp returns nil if there is no valid stamp.
func loadStamp(dir string) (*replication.Stamp, error) {
	b := make([]byte, 4096)
	n, err := unix.Getxattr(dir, stampXattr, b)
	if errors.Is(err, unix.ENODATA) || err == nil && (n < 16 || n%8 != 0) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	s := &replication.Stamp{At: int64(binary.LittleEndian.Uint64(b)), Running: b[8]&stampRunning != 0, Protected: b[8]&stampProtected != 0}
	for id := range slices.Chunk(b[16:n], 8) {
		s.Truncating = append(s.Truncating, idOf([8]byte(id)))
	}
	return s, nil
}

// HasStamp reports whether a volume server has used dir as a backing directory.
func HasStamp(dir string) bool {
	s, _ := loadStamp(dir)
	return s != nil
}

func storeStamp(dir string, s replication.Stamp) error {
	b := make([]byte, 16, 32)
	binary.LittleEndian.PutUint64(b, uint64(s.At))
	if s.Running {
		b[8] |= stampRunning
	}
	if s.Protected {
		b[8] |= stampProtected
	}
	for _, id := range s.Truncating {
		b = append(b, idBytes(id)...)
	}
	return unix.Setxattr(dir, stampXattr, b, 0)
}

func removeStamp(dir string) error {
	if err := unix.Removexattr(dir, stampXattr); err != nil {
		return fmt.Errorf("cannot remove the attribute %s of %s: %w", stampXattr, dir, err)
	}
	return nil
}

// kernelTime is an upper bound for the ctimes that the kernel has assigned, even in a test with simulated time.
func kernelTime() int64 {
	var now syscall.Timeval
	_ = syscall.Gettimeofday(&now) // it fails only for an invalid address
	return now.Nano() + int64(time.Microsecond)
}

// stamper keeps the stamp of an open tree current. An idle tree writes nothing.
type stamper struct {
	dir     string
	current atomic.Pointer[replication.Stamp] // nil: the directory has no stamp, or the tree is closed
	changes atomic.Int32                      // in progress
	ended   atomic.Uint64                     // changes in total

	mu    sync.Mutex
	timer *time.Timer
}

func (s *stamper) open(dir string) error {
	found, err := loadStamp(dir)
	if found == nil {
		return err
	}
	s.dir, found.Truncating = dir, nil
	s.current.Store(found)
	s.update(nil)
	return nil
}

// changing must enclose everything that can change the ctime of a file: defer t.changing().done().
func (t *Tree) changing() *stamper {
	t.stamper.changes.Add(1)
	t.stamper.renewIfDue()
	return &t.stamper
}

func (s *stamper) done() {
	s.renewIfDue()
	s.ended.Add(1)
	s.changes.Add(-1)
}

func (s *stamper) renewIfDue() {
	if c := s.current.Load(); c != nil && c.Due(kernelTime()) {
		s.update(nil)
	}
}

// update renews the stamp, and repeats that while a change is in progress. edit may be nil.
func (s *stamper) update(edit func(*replication.Stamp)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.current.Load()
	if c == nil {
		return
	}
	next := c.Renewed(kernelTime(), true)
	if edit != nil {
		next.Truncating = slices.Clone(next.Truncating)
		edit(&next)
	}
	_ = storeStamp(s.dir, next) // an outdated stamp errs on the safe side
	s.current.Store(&next)
	if s.timer != nil {
		s.timer.Reset(replication.StampEvery)
		return
	}
	s.timer = time.AfterFunc(replication.StampEvery, func() {
		if s.changes.Load() > 0 {
			s.update(nil)
		}
	})
}

// truncate names the file in the stamp for the duration of the call.
func (s *stamper) truncate(id FileID, fd int, size int64) error {
	s.update(func(x *replication.Stamp) { x.Truncating = append(x.Truncating, id) })
	defer s.update(func(x *replication.Stamp) {
		x.Truncating = slices.DeleteFunc(x.Truncating, func(other FileID) bool { return other == id })
	})
	return unix.Ftruncate(fd, size)
}

// abandon ends the renewals without a last one.
func (s *stamper) abandon() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.current.Store(nil)
}

func (s *stamper) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.current.Swap(nil); c != nil {
		s.timer.Stop()
		_ = storeStamp(s.dir, c.Renewed(kernelTime(), s.changes.Load() > 0)) // otherwise it counts as a crash
	}
}
