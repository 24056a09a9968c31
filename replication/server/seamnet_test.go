package server

import (
	"io"
	"net"
	"sync"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// What a volume server has of the outside world, in the time of a synctest bubble: nothing here waits for the kernel.

// packetPipe is a socket pair of the kind SOCK_SEQPACKET that passes descriptors.
type packetPipe struct {
	in, out *packetQueue
}

type packet struct {
	b   []byte
	fds []int // duplicates, which belong to the reader
}

type packetQueue struct {
	mu     sync.Mutex
	moved  sync.Cond
	q      []packet
	closed bool
}

func packetPair() (a, b *packetPipe) {
	x, y := new(packetQueue), new(packetQueue)
	x.moved.L, y.moved.L = &x.mu, &y.mu
	return &packetPipe{x, y}, &packetPipe{y, x}
}

func (p *packetPipe) WriteMsgUnix(b, oob []byte, _ *net.UnixAddr) (int, int, error) {
	q := p.out
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return 0, 0, syscall.EPIPE
	}
	sent := packet{b: append([]byte(nil), b...)}
	if msgs, _ := unix.ParseSocketControlMessage(oob); len(msgs) > 0 {
		sent.fds, _ = unix.ParseUnixRights(&msgs[0])
	}
	for i, fd := range sent.fds {
		var err error
		if sent.fds[i], err = unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0); err != nil {
			return 0, 0, err
		}
	}
	q.q = append(q.q, sent)
	q.moved.Broadcast()
	return len(b), 0, nil
}

func (p *packetPipe) ReadMsgUnix(b, oob []byte) (int, int, int, *net.UnixAddr, error) {
	q := p.in
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.q) == 0 {
		if q.closed {
			return 0, 0, 0, nil, io.EOF
		}
		q.moved.Wait()
	}
	n, oobn := copy(b, q.q[0].b), 0
	if fds := q.q[0].fds; len(fds) > 0 {
		oobn = copy(oob, unix.UnixRights(fds...))
	}
	flags := 0
	if n < len(q.q[0].b) {
		flags = unix.MSG_TRUNC
	}
	q.q = q.q[1:]
	return n, oobn, flags, nil, nil
}

func (p *packetPipe) WriteMsg(b, oob []byte) error {
	_, _, err := p.WriteMsgUnix(b, oob, nil)
	return err
}

func (p *packetPipe) ReadMsg(b, oob []byte) (n, oobn, flags int, err error) {
	n, oobn, flags, _, err = p.ReadMsgUnix(b, oob)
	return n, oobn, flags, err
}

func (p *packetPipe) Close() error {
	for _, q := range []*packetQueue{p.in, p.out} {
		q.mu.Lock()
		q.closed = true
		q.moved.Broadcast()
		q.mu.Unlock()
	}
	return nil
}

// seamKernel is in the place of the kernel's side of a mount. Whoever uses the volume calls the file system itself, as the library does with what the kernel asks.
type seamKernel struct {
	fs   fuse.RawFileSystem
	once sync.Once
	gone chan struct{}
}

func (k *seamKernel) Serve()                                       { <-k.gone }
func (k *seamKernel) Unmount() error                               { k.once.Do(func() { close(k.gone) }); return nil }
func (k *seamKernel) KernelSettings() *fuse.InitIn                 { return &fuse.InitIn{} }
func (k *seamKernel) InodeNotify(uint64, int64, int64) fuse.Status { return fuse.OK }
