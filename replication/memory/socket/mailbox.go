package socket

import (
	"runtime"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Mailbox is a page of shared memory that carries one request and one response without a system call. Each side uses it only while the other one is polling
// it, and uses the socket otherwise, so nobody ever has to be woken through it. docs/internals/memory.md specifies the layout.
type Mailbox struct {
	state   atomic.Uint32 // notListening, listening, or the length of the request
	_       [60]byte
	awaited atomic.Uint64 // the ID of the request whose response the client polls for; 0: none
	value   atomic.Uint64 // of the response
	_       [48]byte
	request [MailboxSize - 128]byte
}

// MailboxSize is the size of a Mailbox in bytes.
const MailboxSize = 4096

const (
	notListening = 0
	listening    = 1
)

// MapMailbox maps a file of MailboxSize bytes that cannot shrink.
func MapMailbox(fd int) (*Mailbox, error) {
	b, err := unix.Mmap(fd, 0, MailboxSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return nil, err
	}
	return (*Mailbox)(unsafe.Pointer(&b[0])), nil
}

// Unmap releases the mailbox, which must not be used afterwards.
func (m *Mailbox) Unmap() { _ = unix.Munmap(unsafe.Slice((*byte)(unsafe.Pointer(m)), MailboxSize)) } // it fails only for a range that is not mapped

// Post hands a request to the server. It returns false if the server is not polling or the request does not fit.
func (m *Mailbox) Post(request []byte) bool {
	if len(request) <= listening || len(request) > len(m.request) || m.state.Load() != listening {
		return false
	}
	copy(m.request[:], request)
	return m.state.CompareAndSwap(listening, uint32(len(request)))
}

// Listen tells the client that the server polls until it calls Collect.
func (m *Mailbox) Listen() { m.state.Store(listening) }

// Posted reports whether a request has arrived since Listen.
func (m *Mailbox) Posted() bool { return m.state.Load() != listening }

// Collect stops listening and copies the request, if there is one, so that the client cannot change it any more.
func (m *Mailbox) Collect(b []byte) int {
	n := m.state.Swap(notListening)
	if n <= listening {
		return 0
	}
	return copy(b, m.request[:min(n, uint32(len(m.request)))])
}

// Expect tells the server that the client polls for the response to a request until it calls Response.
func (m *Mailbox) Expect(id uint64) { m.awaited.Store(id) }

// Responded reports whether the response has arrived since Expect.
func (m *Mailbox) Responded() bool { return m.awaited.Load() == 0 }

// Response stops polling. If ok is false, the response will arrive on the socket.
func (m *Mailbox) Response() (value uint64, ok bool) {
	ok = m.awaited.Swap(0) == 0
	return m.value.Load(), ok
}

// Respond hands over a successful response. It returns false if the client is not polling for it. Calls must not overlap.
func (m *Mailbox) Respond(id, value uint64) bool {
	if id == 0 || m.awaited.Load() != id {
		return false
	}
	m.value.Store(value)
	return m.awaited.CompareAndSwap(id, 0)
}

// Poller decides whether polling is worth it: after each failure, it skips twice as many turns. It belongs to one goroutine at a time.
type Poller struct{ misses, sleeps int }

// Due reports whether to poll this time.
func (p *Poller) Due() bool {
	if p.sleeps > 0 {
		p.sleeps--
		return false
	}
	return runtime.NumCPU() > 1
}

const pollFor = 200 * time.Microsecond

// Until polls for at most pollFor, and yields the processor between two attempts.
func (p *Poller) Until(done func() bool) {
	for began := time.Now(); !done(); unix.RawSyscall(unix.SYS_SCHED_YIELD, 0, 0, 0) {
		if time.Since(began) > pollFor {
			p.missed()
			return
		}
	}
	p.misses = 0
}

func (p *Poller) missed() {
	p.misses = min(p.misses+1, mostMisses)
	p.sleeps = 1<<p.misses - 1
}
