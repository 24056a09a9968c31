package volume

import (
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication"
)

// Opcodes of the FUSE protocol (linux/fuse.h) that the device handles itself.
const (
	opInit      = 26
	opInterrupt = 36
	opSyncfs    = 50
)

// bufferSize holds a request followed by its reply. Only one of them can carry file data.
const bufferSize = replication.MaxData + 16<<10

// maxWrite is where the kernel splits a write. It is below the kernel's other limit, 256 pages of the caller's memory, which
// would cut an unaligned buffer within a sector. The library cannot set the two separately.
const maxWrite = replication.MaxData / 2

var buffers = sync.Pool{New: func() any { return new([bufferSize]byte) }}

// device is a Kernel that reads /dev/fuse itself, because fuse.Server cannot pass FUSE_SYNCFS on.
// The library's ProtocolServer decodes and dispatches all other requests.
type device struct {
	point    string
	protocol *fuse.ProtocolServer
	syncfs   func() fuse.Status
	logger   *slog.Logger
	settings fuse.InitIn

	fd      int
	closing sync.RWMutex // keeps fd open during a notification

	workers    sync.WaitGroup
	readers    atomic.Int32 // workers that wait for a request
	maxReaders int32
	spares     atomic.Int32  // workers that wait to be resumed
	resume     chan struct{} // wakes one of them
	aborted    chan struct{} // closed when a read has failed
	abort      sync.Once
}

// newDevice answers the INIT request of a file system that was just mounted with fd.
func newDevice(fd int, v *FS, o *fuse.MountOptions) (*device, error) {
	d := &device{point: v.cfg.Mount, protocol: fuse.NewProtocolServer(v, o), syncfs: v.sync, logger: v.logger, fd: fd, maxReaders: int32(readers(runtime.NumCPU()))}
	d.resume, d.aborted = make(chan struct{}), make(chan struct{})
	buf := buffers.Get().(*[bufferSize]byte)
	defer buffers.Put(buf)
	n, err := readRequest(fd, buf[:])
	if err != nil {
		return nil, fmt.Errorf("cannot read the FUSE INIT request: %w", err)
	}
	d.settings = initOf(buf[:n])
	d.handle(buf[:], n)
	return d, nil
}

// initOf decodes an INIT request, which is shorter on older kernels.
func initOf(request []byte) (in fuse.InitIn) {
	copy(unsafe.Slice((*byte)(unsafe.Pointer(&in)), unsafe.Sizeof(in)), request)
	return in
}

func readRequest(fd int, buf []byte) (int, error) {
	for {
		n, err := unix.Read(fd, buf)
		if err != unix.EINTR && err != unix.ENOENT { // ENOENT: the request was withdrawn
			return n, err
		}
	}
}

// Serve answers requests until the connection is aborted.
func (d *device) Serve() {
	d.workers.Go(d.work)
	d.workers.Wait()
	d.closing.Lock()
	defer d.closing.Unlock()
	unix.Close(d.fd)
	d.fd = -1
}

// work reads and answers requests. Any request may wait for another one, so the last reader resumes or starts
// another worker before it answers.
func (d *device) work() {
	buf := buffers.Get().(*[bufferSize]byte)
	defer buffers.Put(buf)
	for d.becomeReader() {
		n, err := readRequest(d.fd, buf[:])
		last := d.readers.Add(-1) == 0
		if err != nil {
			if err != unix.ENODEV {
				d.logger.Error("cannot read from /dev/fuse", "err", err)
			}
			d.abort.Do(func() { close(d.aborted) })
			return
		}
		if last {
			select {
			case d.resume <- struct{}{}:
			default:
				d.workers.Go(d.work)
			}
		}
		d.handle(buf[:], n)
	}
}

func (d *device) becomeReader() bool {
	for {
		n := d.readers.Load()
		if n < d.maxReaders && d.readers.CompareAndSwap(n, n+1) {
			return true
		}
		if n >= d.maxReaders && !d.waitAsSpare() {
			return false
		}
	}
}

// waitAsSpare keeps a few surplus workers, because a new one must first grow its stack. Even a single client needs them: it often
// preempts the worker that replies to it. The result is false if the worker must exit.
func (d *device) waitAsSpare() bool {
	defer d.spares.Add(-1)
	if d.spares.Add(1) > d.maxReaders {
		return false
	}
	select {
	case <-d.resume:
		return true
	case <-d.aborted:
		return false
	}
}

// handle answers the request in buf[:n]. The rest of buf holds the reply.
func (d *device) handle(buf []byte, n int) {
	header := (*fuse.InHeader)(unsafe.Pointer(&buf[0]))
	reply := buf[(n+63)&^63:]
	switch header.Opcode {
	case opInterrupt: // needs no reply, and no operation of a volume can be interrupted
		return
	case opSyncfs:
		reply = appendHeader(reply[:0], 0, -int32(d.syncfs()), header.Unique)
	default:
		size, status := d.protocol.HandleRequest([][]byte{buf[:n]}, [][]byte{reply})
		if reply = reply[:size]; !status.Ok() {
			reply = appendHeader(reply[:0], 0, -int32(status), header.Unique)
		} else if header.Opcode == opInit {
			out := (*fuse.InitOut)(unsafe.Pointer(&reply[unsafe.Sizeof(fuse.OutHeader{})]))
			out.MaxWrite = min(out.MaxWrite, maxWrite)
		}
	}
	if len(reply) == 0 {
		return
	}
	if _, err := unix.Write(d.fd, reply); err != nil && err != unix.ENOENT { // ENOENT: the connection was aborted
		d.logger.Debug("cannot reply to the kernel", "opcode", header.Opcode, "err", err)
	}
}

// appendHeader appends a fuse_out_header for a message with so many more bytes.
func appendHeader(b []byte, more int, code int32, unique uint64) []byte {
	b = binary.NativeEndian.AppendUint32(b, uint32(16+more))
	b = binary.NativeEndian.AppendUint32(b, uint32(code))
	return binary.NativeEndian.AppendUint64(b, unique)
}

// InodeNotify drops cached attributes and pages of an inode.
func (d *device) InodeNotify(node uint64, off, length int64) fuse.Status {
	const notifyInvalInode = 2
	b := appendHeader(make([]byte, 0, 40), 24, notifyInvalInode, 0)
	for _, field := range [...]uint64{node, uint64(off), uint64(length)} {
		b = binary.NativeEndian.AppendUint64(b, field)
	}
	return d.notify(b)
}

// store copies data into the page cache. Unless data is empty, it first raises the kernel's size of the file to the end of data.
func (d *device) store(node uint64, off int64, data []byte) fuse.Status {
	const notifyStore = 4
	b := appendHeader(make([]byte, 0, 48), 24+len(data), notifyStore, 0)
	b = binary.NativeEndian.AppendUint64(b, node)
	b = binary.NativeEndian.AppendUint64(b, uint64(off))
	b = binary.NativeEndian.AppendUint32(b, uint32(len(data)))
	b = binary.NativeEndian.AppendUint32(b, 0) // padding
	return d.notify(append(b, data...))
}

func (d *device) notify(b []byte) fuse.Status {
	d.closing.RLock()
	defer d.closing.RUnlock()
	_, err := unix.Write(d.fd, b)
	return status(err)
}

func (d *device) KernelSettings() *fuse.InitIn { return &d.settings }

// Unmount aborts the connection and unmounts, and the abort takes effect even if the mount is busy.
// Without it, unmounting would wait for this process to answer SYNCFS and DESTROY, and a SIGKILL
// at that moment would leave the calling thread waiting forever.
func (d *device) Unmount() error {
	err := unix.Unmount(d.point, unix.MNT_FORCE)
	if errors.Is(err, unix.EINVAL) {
		return ErrNotMounted
	}
	return err
}
