package resync

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/semaphore"
	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/tree"
)

// waiting is a file whose content is to be compared.
type waiting struct {
	id           FileID
	size         int64
	mtime, atime int64
	ctime        int64
	fresh        bool    // made by this run: all zeros
	density      float32 // the part of the file that is allocated on the source
	partly       bool    // only the ranges of TargetOptions.Only are compared
}

// comparing is one whose content is being compared.
type comparing struct {
	waiting
	left    atomic.Int64 // requests under way, and one until all are made
	changed atomic.Bool
}

// request is one range of one.
type request struct {
	*comparing
	off, len int64
	received atomic.Int64  // bytes of content
	holeEnd  *atomic.Int64 // shared by the requests of a span: the highest offset that the source has named as that of its next data
}

// contents compares the content of files: workers read and hash the follower's and ask; writers write what comes back.
type contents struct {
	t      *target
	window *semaphore.Weighted

	mu      sync.Mutex
	more    sync.Cond
	queue   []waiting
	held    bool              // until it is known how much room all of them need
	first   []waiting         // held: those that give room back
	need    int64             // held: bytes
	caps    map[FileID][]byte // capabilities, which a write takes away
	busy    int
	over    bool
	under   map[uint32]*request
	nextReq uint32

	differs func(id FileID, off, n int64) // set: nothing is changed, this is called instead

	writers []chan answer
	quit    chan struct{}

	all, done, written, files atomic.Int64
	holes, holesAll           atomic.Int64 // see Progress
}

type answer struct {
	message
	r *request
}

func (c *contents) init(t *target) {
	c.t, c.window, c.under, c.caps = t, semaphore.NewWeighted(t.opt.Window), map[uint32]*request{}, map[FileID][]byte{}
	c.quit = make(chan struct{})
	c.more.L = &c.mu
}

func (c *contents) start(wg *sync.WaitGroup, cancel func(error)) {
	for range c.t.opt.Workers {
		w := make(chan answer, 256)
		c.writers = append(c.writers, w)
		wg.Go(func() {
			for {
				select {
				case a := <-w:
					if err := c.takeBatch(a, w); err != nil {
						cancel(err)
					}
				case <-c.quit:
					return
				}
			}
		})
		wg.Go(func() {
			if err := c.work(); err != nil {
				cancel(err)
			}
		})
	}
	context.AfterFunc(c.t.ctx, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.more.Broadcast()
	})
}

const capability = "security.capability"

// add queues a file. here is what this copy has of it; nil: it was made by this run.
func (c *contents) add(i, here *tree.Item, partly bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := &i.Stat
	w, more := waiting{i.ID, s.Size, s.Mtime, s.Atime, s.Ctime, here == nil, float32(min(float64(s.Blocks*512)/float64(max(s.Size, 1)), 1)), partly}, takes(i)
	if here != nil {
		more -= takes(here)
	}
	if c.need += more; c.held && more < 0 {
		c.first = append(c.first, w)
	} else {
		c.queue = append(c.queue, w)
	}
	if len(i.Xattrs) > 0 {
		if v, ok := row(i.Xattrs)[capability]; ok {
			c.caps[i.ID] = []byte(v)
		}
	}
	c.expect(&w, s.Size)
	c.more.Signal()
}

// expect adds n bytes of a file to the content that must be compared.
func (c *contents) expect(w *waiting, n int64) {
	c.all.Add(n)
	c.holesAll.Add(int64(float64(n) * float64(1-w.density)))
}

// wait waits until everything that was queued is done.
func (c *contents) wait(ctx context.Context) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for (len(c.queue) > 0 || c.busy > 0) && ctx.Err() == nil {
		c.more.Wait()
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return nil
}

// close ends the workers and writers: everything is done, or ctx is.
func (c *contents) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.over = true
	c.more.Broadcast()
	close(c.quit)
}

// work asks for one file after the other.
func (c *contents) work() error {
	w := &asker{contents: c}
	for {
		c.mu.Lock()
		for (len(c.queue) == 0 || c.held) && !c.over && c.t.ctx.Err() == nil {
			c.more.Wait()
		}
		if len(c.queue) == 0 || c.t.ctx.Err() != nil {
			c.mu.Unlock()
			return nil
		}
		f := &comparing{waiting: c.queue[len(c.queue)-1]} // the last one: the queue stays short in memory
		c.queue = c.queue[:len(c.queue)-1]
		c.busy++
		c.mu.Unlock()
		c.files.Add(1)
		f.left.Store(1)
		err := w.ask(f)
		if err == nil {
			err = c.leave(f)
		}
		if err != nil {
			return fmt.Errorf("file id %x: %w", uint64(f.id), err)
		}
	}
}

// leave ends one request, or the asking. The last one ends the file.
func (c *contents) leave(f *comparing) error {
	if f.left.Add(-1) > 0 {
		return nil
	}
	c.mu.Lock()
	caps := c.caps[f.id]
	delete(c.caps, f.id)
	c.mu.Unlock()
	if c.differs != nil {
		return c.ended()
	}
	if caps != nil && (f.changed.Load() || f.fresh) {
		if err := c.t.apply(replication.Op{Kind: replication.SetXattr, ID: f.id, Name: capability, Data: caps, Time: f.mtime}); err != nil {
			return err
		}
	}
	here, err := c.t.t.Stat(f.id)
	if err != nil {
		return err
	}
	if f.fresh || f.changed.Load() || here.Mtime != f.mtime {
		if err := c.t.apply(replication.Op{Kind: replication.SetAttr, ID: f.id, Valid: replication.ValidMtime | replication.ValidAtime, Atime: f.atime, Time: f.mtime}); err != nil {
			return err
		}
	}
	if err := c.t.change(f.id, f.ctime); err != nil {
		return err
	}
	return c.ended()
}

// ended: a file is done.
func (c *contents) ended() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.busy--
	c.more.Broadcast()
	return nil
}

// asker reads the follower's files.
type asker struct {
	*contents
	buf, sums []byte
}

func (a *asker) ask(f *comparing) error {
	here, err := a.t.t.Stat(f.id)
	if gone(err) && a.differs != nil {
		return nil
	} else if err != nil {
		return err
	}
	if a.differs != nil {
		f.size = min(f.size, here.Size)
	} else if here.Size != f.size {
		if !f.fresh {
			f.changed.Store(true)
		}
		if err := a.t.apply(replication.Op{Kind: replication.SetAttr, ID: f.id, Valid: replication.ValidSize, Len: f.size, Time: f.mtime}); err != nil {
			return err
		}
	}
	file, err := a.t.t.OpenFile(f.id)
	if gone(err) && a.differs != nil {
		return nil
	} else if err != nil {
		return err
	}
	defer file.Close()
	holes := f.fresh || here.Blocks*512 < f.size
	left := f.size
	for _, s := range a.t.spansOf(&f.waiting) {
		end := min(s.to, f.size)
		if err := a.askSpan(f, file, holes, s.from, end); err != nil {
			return err
		}
		left -= max(end-s.from, 0)
	}
	a.expect(&f.waiting, -left)
	return nil
}

// askSpan asks for the bytes from off to end. holes says that this copy of the file may have some.
func (a *asker) askSpan(f *comparing, file *tree.File, holes bool, off, end int64) (err error) {
	holeEnd := new(atomic.Int64)
	for off < end {
		data := off // where this copy has data next
		if f.fresh {
			data = f.size
		} else if holes {
			if data, err = file.Seek(off, unix.SEEK_DATA); errors.Is(err, unix.ENXIO) {
				data = f.size
			} else if err != nil {
				return err
			}
		}
		if next := min(holeEnd.Load(), data) / blockSize * blockSize; next > off { // both have a hole here: go where one of them has data
			a.done.Add(min(next, end) - off)
			a.holes.Add(min(next, end) - off)
			off = next
			continue
		}
		n := min(end-off, chunkBlocks*blockSize)
		m := message{kind: mBlocks, id: f.id, off: off, len: n}
		if data >= off+n {
			m.flags = fZero
		} else if m.data, err = a.hashes(file, off, n); err != nil {
			return err
		}
		if a.differs != nil {
			m.flags |= fCompare
		}
		if err := a.post(m, &request{comparing: f, off: off, len: n, holeEnd: holeEnd}); err != nil {
			return err
		}
		off += n
	}
	return nil
}

func (a *asker) hashes(file *tree.File, off, n int64) ([]byte, error) {
	if a.buf == nil {
		a.buf = make([]byte, chunkBlocks*blockSize)
	}
	b := a.buf[:n]
	k, err := file.ReadAt(b, off)
	if err != nil && err != io.EOF && !gone(err) {
		return nil, err
	}
	clear(b[k:]) // a copy that is only compared may change meanwhile
	a.sums = a.t.hash.append(a.sums[:0], b)
	return a.sums, nil
}

// weight is what a request takes of the window: the expected size of its answer. A small request costs memory too, and one for a hole costs time.
func (c *contents) weight(r *request) int64 {
	return min(max(int64(float32(r.len)*r.density), r.len/16, 2*blockSize), c.t.opt.Window)
}

// post sends a request as soon as the window has room for its answer.
func (a *asker) post(m message, r *request) error {
	if err := a.window.Acquire(a.t.ctx, a.weight(r)); err != nil {
		return context.Cause(a.t.ctx)
	}
	r.left.Add(1)
	a.mu.Lock()
	a.nextReq++
	m.req = a.nextReq
	a.under[m.req] = r
	a.mu.Unlock()
	return a.t.link.post(m)
}

// answer hands a message to the writer of its request, which thereby sees the request's messages in order.
//
// A full message for a new file is written directly from its frame. No snapshot has to save that range, and the messages of a request do not overlap.
func (c *contents) answer(m message) error {
	c.mu.Lock()
	r := c.under[m.req]
	if m.kind == mDone {
		delete(c.under, m.req)
	}
	w := c.writers[int(m.req)%len(c.writers)]
	c.mu.Unlock()
	if r == nil {
		return fmt.Errorf("%w: received content that was not requested", ErrFrame)
	}
	if n := max(m.len, int64(len(m.data))); m.kind != mDone && (m.off < r.off || n > r.len || m.off > r.off+r.len-n) {
		return fmt.Errorf("%w: the content at offset %d (%d bytes) was not requested", ErrFrame, m.off, n)
	}
	if r.fresh && len(m.data) == dataMost {
		return c.take(answer{m, r})
	}
	if c.t.backlog.Acquire(c.t.ctx, m.memory()) != nil {
		return context.Cause(c.t.ctx)
	}
	m.data = keepData(m.data)
	select {
	case w <- answer{m, r}:
		return nil
	case <-c.t.ctx.Done():
		return context.Cause(c.t.ctx)
	}
}

// takeBatch takes an answer and those that are waiting behind it. A snapshot then saves all that
// they overwrite with one sync.
func (c *contents) takeBatch(first answer, waiting chan answer) error {
	batch := []answer{first}
	for range len(waiting) {
		batch = append(batch, <-waiting)
	}
	var ops []replication.Op
	for _, a := range batch {
		if (a.kind == mData || a.kind == mZero) && !a.r.fresh && c.differs == nil {
			ops = append(ops, a.operation())
		}
	}
	if err := c.t.t.Prepare(ops...); err != nil {
		return err
	}
	for _, a := range batch {
		err := c.take(a)
		releaseData(a.data)
		c.t.backlog.Release(a.memory())
		if err != nil {
			return err
		}
	}
	return nil
}

// writeBehindFrom is how much content a request must bring for its writeback to start at once. The disk then works during the transfer.
// Small files and scattered blocks are left to the final sync, which merges their writes.
const writeBehindFrom = chunkBlocks * blockSize / 2

func (c *contents) take(a answer) error {
	if c.t.ctx.Err() != nil {
		return nil
	}
	switch a.kind {
	case mDiffers:
		if c.differs == nil {
			return fmt.Errorf("%w: received a comparison that was not requested", ErrFrame)
		}
		c.differs(a.r.id, a.off, a.len)
		return nil
	case mData, mZero:
		if c.differs != nil {
			return fmt.Errorf("%w: received file content during a comparison", ErrFrame)
		}
		return c.put(a)
	}
	if a.r.received.Load() >= writeBehindFrom {
		c.t.t.StartWriteback(a.r.id, a.r.off, a.r.len)
	}
	c.done.Add(a.r.len)
	if a.off > a.r.off+a.r.len { // the next data is beyond the range, so it is a hole
		c.holes.Add(a.r.len)
	}
	c.window.Release(c.weight(a.r))
	for end := a.r.holeEnd.Load(); end < a.off && !a.r.holeEnd.CompareAndSwap(end, a.off); {
		end = a.r.holeEnd.Load()
	}
	return c.leave(a.r.comparing)
}

// put writes what differs.
func (c *contents) put(a answer) error {
	a.r.changed.Store(true)
	a.r.received.Add(int64(len(a.data)))
	c.written.Add(int64(len(a.data)))
	return c.t.apply(a.operation())
}

// operation is the change that an answer of kind mData or mZero asks for.
func (a *answer) operation() replication.Op {
	if a.kind == mData {
		return replication.Op{Kind: replication.Write, ID: a.r.id, Off: a.off, Data: a.data, Time: a.r.mtime}
	}
	mode := uint32(unix.FALLOC_FL_KEEP_SIZE | unix.FALLOC_FL_ZERO_RANGE)
	if a.flags&fHole != 0 {
		mode = unix.FALLOC_FL_KEEP_SIZE | unix.FALLOC_FL_PUNCH_HOLE
	}
	return replication.Op{Kind: replication.Fallocate, ID: a.r.id, Flags: mode, Off: a.off, Len: a.len, Time: a.r.mtime}
}
