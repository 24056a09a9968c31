package socket

import (
	"os"
	"runtime"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// lookFor is how long an Eager looks for the next message before it sleeps. In a virtual machine, the operations of a
	// program that creates files are several hundred microseconds apart.
	lookFor = 500 * time.Microsecond
	// After n looks in vain it sleeps at once 2^n-1 times, at most so many.
	mostMisses = 8
	// RarelyEvery is how many attempts of a polling loop share one system call for a socket on which nothing is expected.
	RarelyEvery = 4
)

// Eager is a Conn for one reader who is answered within microseconds, or is asked again so soon: he looks for the next message for a moment before he goes to sleep.
// To wake a processor that has gone to sleep takes 20 to 100 µs, in a virtual machine above all, several times what the message itself takes. Whoever else wants
// the processor gets it meanwhile, and when nothing comes in time he looks less and less often.
type Eager struct {
	*Conn
	Poller
	hurry  bool
	beside *Conn
	out    gathered
	in     readAhead
}

// NewEager makes the reader of c eager.
func NewEager(c *Conn) *Eager { return &Eager{Conn: c} }

// Hurry has Read look each time and never sleep: os.ErrDeadlineExceeded says that nothing came, or that something came on the connection beside. Rest ends it. Both belong to the reader.
func (e *Eager) Hurry(beside *Conn) { e.hurry, e.beside = true, beside }

// Rest see Hurry.
func (e *Eager) Rest() { e.hurry, e.beside = false, nil }

// receive reads from the socket, and polls before it sleeps.
func (e *Eager) receive(b []byte) (int, error) {
	if len(b) > 0 {
		if n, err := e.look(b, 0); n > 0 || err != nil {
			return n, err
		}
	}
	if e.hurry {
		return 0, os.ErrDeadlineExceeded
	}
	return e.Conn.Read(b)
}

// ReadMsg reads as Conn does.
func (e *Eager) ReadMsg(b, oob []byte) (n, oobn, flags int, err error) {
	var first [1]byte
	if _, err := e.look(first[:], unix.MSG_PEEK); err != nil {
		return 0, 0, 0, err
	}
	return e.Conn.ReadMsg(b, oob)
}

// look tries to receive for a moment. 0: nothing came, or whoever reads now hears what it is.
func (e *Eager) look(b []byte, flags uintptr) (n int, err error) {
	if !e.hurry && e.sleeps > 0 || runtime.NumCPU() == 1 {
		e.sleeps--
		return 0, nil
	}
	stop := false // no use in looking on
	err = e.raw.Read(func(fd uintptr) bool {
		for began, tries := time.Now(), 1; n == 0 && !stop && time.Since(began) < lookFor; tries++ {
			// No call waits, so the runtime need not know of them.
			r, _, errno := unix.RawSyscall6(unix.SYS_RECVFROM, fd, uintptr(unsafe.Pointer(&b[0])), uintptr(len(b)), unix.MSG_DONTWAIT|flags, 0, 0)
			switch {
			case errno == unix.EAGAIN:
				if stop = e.beside != nil && tries%RarelyEvery == 0 && e.beside.Readable(); !stop {
					unix.RawSyscall(unix.SYS_SCHED_YIELD, 0, 0, 0)
				}
			case errno != 0 || r == 0:
				stop = true
			default:
				n = int(r)
			}
		}
		return true
	})
	switch {
	case n > 0:
		e.misses = 0
	case err == nil && !stop && !e.hurry:
		e.missed()
	}
	return n, err
}

// Readable says whether somebody who reads now would hear something.
func (s *Conn) Readable() (yes bool) {
	err := s.raw.Control(func(fd uintptr) {
		var now unix.Timespec // do not wait
		p := unix.PollFd{Fd: int32(fd), Events: unix.POLLIN}
		r, _, _ := unix.RawSyscall6(unix.SYS_PPOLL, uintptr(unsafe.Pointer(&p)), 1, uintptr(unsafe.Pointer(&now)), 0, 0, 0)
		yes = int(r) > 0
	})
	return yes || err != nil
}
