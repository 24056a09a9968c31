package volume

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"sync"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication"
)

// Only a user of the mount can make the kernel write its dirty pages back, and the server must not be
// one: if it were killed meanwhile, its thread would wait for the dead ones forever. The flusher is
// a child process that does it. It starts when a file is first open for writing, and exits with the
// server.

// flushEvery bounds the age of dirty pages, and so what restore points and the replication lag do not include yet.
const flushEvery = time.Second

// flushOrder is a message to the flusher, which answers with a string: the error, or "".
type flushOrder struct {
	Mount  string
	Device string               // of the volume, as major:minor
	Files  []replication.FileID // to wait for
}

// RunFlusher is the flusher's process. It returns at the end of its input.
func RunFlusher(in io.Reader, out io.Writer) error {
	orders, answers := json.NewDecoder(in), json.NewEncoder(out)
	for {
		var o flushOrder
		if err := orders.Decode(&o); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		answer := ""
		if err := o.run(); err != nil {
			answer = err.Error()
		}
		if err := answers.Encode(answer); err != nil {
			return err
		}
	}
}

// run ignores failed writes, which the server counts itself.
func (o *flushOrder) run() error {
	root, err := unix.Open(o.Mount, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("cannot open %s: %w", o.Mount, err)
	}
	defer unix.Close(root)
	var st unix.Stat_t
	if err := unix.Fstat(root, &st); err != nil {
		return fmt.Errorf("cannot stat %s: %w", o.Mount, err)
	}
	if fmt.Sprintf("%d:%d", unix.Major(st.Dev), unix.Minor(st.Dev)) != o.Device {
		return fmt.Errorf("%w on %s", ErrNotMounted, o.Mount)
	}
	unix.Syncfs(root) // starts all writes, but waits for them only on some kernels
	for _, id := range o.Files {
		// Closing waits for the writes. fsync would too, but would hide an error from the application's next fsync.
		switch fd, err := unix.OpenByHandleAt(root, handleOf(id), unix.O_RDONLY|unix.O_NONBLOCK|unix.O_CLOEXEC); err {
		case nil:
			unix.Close(fd)
		case unix.ESTALE: // it has been deleted
		default:
			return fmt.Errorf("cannot open inode %d: %w", id, err)
		}
	}
	return nil
}

// handleOf returns the file handle that the kernel's FUSE driver gives a node ID of generation 1.
func handleOf(id replication.FileID) unix.FileHandle {
	const inode64AndGeneration = 0x81
	var b []byte
	for _, word := range [...]uint32{uint32(id >> 32), uint32(id), 1} {
		b = binary.NativeEndian.AppendUint32(b, word)
	}
	return unix.NewFileHandle(inode64AndGeneration, b)
}

// mayOpenByID returns an error if this process may not open files by handle.
func mayOpenByID() error {
	fd, err := unix.OpenByHandleAt(unix.AT_FDCWD, handleOf(0), unix.O_PATH|unix.O_CLOEXEC)
	if err == nil {
		unix.Close(fd)
	}
	if err == unix.EPERM || err == unix.ENOSYS {
		return err
	}
	return nil
}

// flusher is the server's side. One goroutine, runFlusher, talks to the process.
type flusher struct {
	requests chan flushRequest
	stop     chan struct{}
	stopOnce sync.Once
}

type flushRequest struct {
	files []replication.FileID
	done  chan<- error
}

func (v *FS) stopFlusher() {
	if v.cache != nil {
		v.cache.flusher.stopOnce.Do(func() { close(v.cache.flusher.stop) })
	}
}

// runFlusher runs from the promotion until the abort.
func (v *FS) runFlusher() {
	f, child := &v.cache.flusher, &flusherProcess{command: v.cfg.Flusher}
	defer child.end()
	order := flushOrder{Mount: v.cfg.Mount}
	if v.place.first != nil {
		order.Device = v.place.first.dev
	}
	tick := time.NewTicker(flushEvery)
	defer tick.Stop()
	for failing := false; ; {
		select {
		case <-f.stop:
			return
		case r := <-f.requests:
			order.Files = r.files
			r.done <- child.ask(&order)
		case <-tick.C:
			if v.writesHeld() || len(v.nodes.openForWriting()) == 0 {
				continue
			}
			order.Files = nil
			err := child.ask(&order)
			if err != nil && !failing && v.mayRead() == fuse.OK {
				v.logger.Warn("cannot flush the write-back cache; writes that are not fsynced stay in it longer", "err", err)
			}
			failing = err != nil
		}
	}
}

// flusherProcess is the child, which is started on demand.
type flusherProcess struct {
	command func() *exec.Cmd
	cmd     *exec.Cmd
	orders  *json.Encoder
	answers *json.Decoder
}

func (p *flusherProcess) start() error {
	cmd := p.command()
	in, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		in.Close()
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	p.cmd, p.orders, p.answers = cmd, json.NewEncoder(in), json.NewDecoder(out)
	return nil
}

func (p *flusherProcess) end() {
	if p.cmd != nil {
		p.cmd.Process.Kill()
		p.cmd.Wait()
		p.cmd = nil
	}
}

// ask has one order carried out. A process that has exited is replaced once.
func (p *flusherProcess) ask(o *flushOrder) (err error) {
	for range 2 {
		if p.cmd == nil {
			if err := p.start(); err != nil {
				return fmt.Errorf("cannot start the flusher process: %w", err)
			}
		}
		var answer string
		if err = p.orders.Encode(o); err == nil {
			err = p.answers.Decode(&answer)
		}
		switch {
		case err != nil:
			p.end()
		case answer != "":
			return errors.New(answer)
		default:
			return nil
		}
	}
	return fmt.Errorf("the flusher process exited: %w", err)
}

// FlushCache returns nil when every write that returned before the call is in the log. Without the write-back cache, that is always so.
func (v *FS) FlushCache(ctx context.Context) error {
	if v.cache == nil {
		return nil
	}
	if err := v.flushFiles(ctx, v.nodes.openForWriting()); err != nil {
		return fmt.Errorf("cannot flush the write-back cache of volume %s: %w", v.cfg.Volume, err)
	}
	return nil
}

func (v *FS) flushFiles(ctx context.Context, files []replication.FileID) error {
	if len(files) == 0 {
		return nil
	}
	before, _ := v.cache.lost.total()
	f, done := &v.cache.flusher, make(chan error, 1)
	for requests := f.requests; ; requests = nil {
		select {
		case requests <- flushRequest{files, done}:
		case <-f.stop:
			return syscall.EIO
		case <-ctx.Done():
			return context.Cause(ctx)
		case err := <-done:
			if after, last := v.cache.lost.total(); after != before {
				return last
			}
			return err
		}
	}
}

// HoldWrites makes further calls of write(2) wait, and then flushes the cache. The caller must call
// ReleaseWrites unless the tenure ends, also after an error. Stores through a mapping cannot be held.
func (v *FS) HoldWrites(ctx context.Context) error {
	if v.cache == nil {
		return nil
	}
	h := &v.cache.hold
	h.mu.Lock()
	if h.released != nil && h.failFrom.IsZero() { // held and flushed
		h.mu.Unlock()
		return nil
	}
	if h.released == nil {
		h.released = make(chan struct{})
	}
	h.failFrom = time.Now().Add(holdPatience)
	h.mu.Unlock()
	for _, id := range v.nodes.openForWriting() {
		v.server.InodeNotify(uint64(id), -1, 0) // attributes only
	}
	err := v.FlushCache(ctx)
	if err == nil {
		h.mu.Lock()
		h.failFrom = time.Time{}
		h.mu.Unlock()
	}
	return err
}

// ReleaseWrites undoes HoldWrites, which must have returned.
func (v *FS) ReleaseWrites() {
	if v.cache == nil {
		return
	}
	h := &v.cache.hold
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.released != nil {
		close(h.released)
		h.released = nil
	}
}
