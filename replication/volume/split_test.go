package volume_test

import (
	"os"
	"strconv"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/volume"
	"github.com/hanode/hanode/replication/volume/voltest"
)

func init() {
	clients["write-from-offset"] = func(dir string, args []string) error {
		offset, _ := strconv.Atoi(args[0])
		size, _ := strconv.Atoi(args[1])
		buf, err := unix.Mmap(-1, 0, offset+size, unix.PROT_READ, unix.MAP_PRIVATE|unix.MAP_ANON)
		if err != nil {
			return err
		}
		return os.WriteFile(dir+"/file", buf[offset:], 0o600)
	}
}

// writeSizes is a log that reports the size of each write operation.
type writeSizes struct {
	voltest.Accept
	sizes chan int
}

func (l *writeSizes) Submit(op *replication.Op) (volume.Ticket, error) {
	if op.Kind == replication.Write {
		l.sizes <- len(op.Data)
	}
	return l.Accept.Submit(op)
}

// The manual states where a failure can cut a write. The kernel sends at most 256 pages of the caller's memory in one request.
func TestWhereTheKernelSplitsAWrite(t *testing.T) {
	log := &writeSizes{sizes: make(chan int, 1024)}
	m := mount(t, log, volume.Active)
	page := os.Getpagesize()
	for _, c := range []struct{ offset, size int }{{page - 1, 1<<20 - page}, {0, 3 << 20}, {48, 1 << 20}} {
		run(t, "write-from-offset", m.dir, strconv.Itoa(c.offset), strconv.Itoa(c.size))
		if got := <-log.sizes; got != 512<<10 {
			t.Errorf("%+v: the first operation has %d bytes, want 512 KiB", c, got)
		}
		for len(log.sizes) > 0 {
			<-log.sizes
		}
	}
}
