package region

import (
	"fmt"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// stage is the memory in which checkpoints wait until the server has read them. Only answered is called without the region's gate.
type stage struct {
	mem   []byte
	used  uint64       // the next checkpoint goes here
	under atomic.Int32 // checkpoints that lie there and were not answered
}

// leastStage is how much is used before anybody waits, where one image needs less. It is not all that there is: the region may be allowed to become much larger than it is.
const leastStage = 1 << 20

func (s *stage) open(fd int, size uint64) error {
	defer unix.Close(fd)
	mem, err := unix.Mmap(fd, 0, int(size), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return err
	}
	s.close()
	s.mem, s.used = mem, 0
	return nil
}

// alloc finds place for a checkpoint of size bytes, where one of all blocks takes most. read returns when the server has read all that lies there, which it does long before it answers.
func (s *stage) alloc(size, most uint64, read func() error) (off uint64, err error) {
	if size > uint64(len(s.mem)) {
		return 0, fmt.Errorf("a checkpoint of %d bytes does not fit in %d bytes of staging memory", size, len(s.mem))
	}
	if s.under.Load() == 0 {
		s.used = 0
	} else if s.used+size > min(max(most, leastStage), uint64(len(s.mem))) {
		if err := read(); err != nil {
			return 0, err
		}
		s.used = 0
	}
	off = s.used
	s.used += size
	s.under.Add(1)
	return off, nil
}

// answered is called once for each alloc.
func (s *stage) answered() { s.under.Add(-1) }

func (s *stage) close() {
	if s.mem != nil {
		unix.Munmap(s.mem)
		s.mem = nil
	}
}
