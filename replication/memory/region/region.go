package region

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication/memory/image"
	"github.com/hanode/hanode/replication/memory/store"
	"github.com/hanode/hanode/replication/memory/wire"
)

// Tracking selects how changed blocks are detected.
type Tracking int

const (
	Auto     Tracking = iota // Kernel if available; Compare otherwise, and for regions of up to 64 KiB
	Kernel                   // the kernel tracks writes
	Declared                 // the application calls Mark for every write
	Compare                  // compare with the previous checkpoint; needs twice the memory
)

// Options configures how a region is opened.
type Options struct {
	Size      int    // size in bytes; an existing image may be larger (see Bytes)
	Layout    uint32 // version of the application's data format; an image with another version is rejected
	AnyLayout bool   // accept an image with any layout version (see Region.Image)
	Discard   bool   // start empty, discarding any existing image
	Tracking  Tracking
	Points    bool          // timed regions: create checkpoints only in Point, on the calling goroutine
	Every     time.Duration // timed regions: checkpoint interval; 0 uses the value in the spec
	OnImage   func(*Region) // called on a standby when a new image is visible in Bytes
	OnError   func(error)   // timed regions: called when a checkpoint fails; the next one includes its changes
}

// Region is a named area of replicated memory.
type Region struct {
	app  *App
	name string
	opt  Options
	no   atomic.Uint32

	gate  sync.RWMutex // Update shares it; a checkpoint has it alone
	mem   []byte       // all that the region may have
	size  int
	live  int // descriptor of mem
	stage stage
	track tracker
	omu   sync.Mutex
	owed  []uint64 // blocks of checkpoints that failed
	info  wire.Info
	ids   []uint32 // of changed blocks, used again

	async atomic.Bool // Checkpoint does not wait
	begun []*Handle   // by a Checkpoint that did not wait (omu)

	clock atomic.Bool // checkpoints are made by timer
	due   atomic.Bool
	stop  chan struct{}
}

// Open maps a region of the service into this process. The region contains the latest image, or zeros if there is none. Only
// one process can have a region open at a time.
func (a *App) Open(name string, opt Options) (*Region, error) {
	r := &Region{app: a, name: name, opt: opt, live: -1, stop: make(chan struct{})}
	if opt.Size < 0 {
		return nil, fmt.Errorf("cannot open region %s with %d bytes: %w", name, opt.Size, ErrTooBig)
	}
	if err := r.open(0); err != nil {
		return nil, err
	}
	var err error
	if r.track, err = newTracker(name, opt.Tracking, r.mem); err == nil {
		err = r.track.clean(r.size)
	}
	if err != nil {
		r.unmap()
		a.ask(&wire.App{Kind: wire.Close, Region: r.no.Load()})
		return nil, fmt.Errorf("region %s: %w", name, err)
	}
	timed, every := r.info.Mode == 2 || opt.Every > 0, opt.Every
	if every == 0 {
		every = time.Duration(r.info.EveryNs)
	}
	a.add(r) // from here on images may come for it
	if timed {
		r.clock.Store(true)
		a.wg.Go(func() { r.timer(every) })
	}
	return r, nil
}

func (r *Region) open(flags uint32) error {
	o := wire.Opening{Layout: r.opt.Layout, Flags: flags, Name: r.name}
	if r.opt.AnyLayout {
		o.Flags |= wire.OpenAnyLayout
	}
	if r.opt.Discard && flags&wire.OpenBring == 0 {
		o.Flags |= wire.OpenDiscard
	}
	var fds []int
	if flags&wire.OpenBring != 0 {
		fds = []int{r.live}
	}
	a, err := r.app.ask(&wire.App{Kind: wire.Open, Value: uint64(max(r.opt.Size, r.size)), Body: o.Append(nil)}, fds...)
	if err != nil {
		return err
	}
	if len(a.fds) != 2 {
		return fmt.Errorf("region %s: the server sent %d file descriptors, expected 2", r.name, len(a.fds))
	}
	if err := r.info.Parse(a.m.Body); err != nil {
		return err
	}
	r.no.Store(a.m.Region)
	r.async.Store(r.info.Mode == 3)
	r.resize()
	if r.live < 0 {
		r.live = a.fds[0]
		if r.mem, err = unix.Mmap(r.live, 0, int(round(r.info.Max)), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED); err != nil {
			return fmt.Errorf("region %s: cannot map %d bytes: %w", r.name, r.info.Max, err)
		}
	} else {
		unix.Close(a.fds[0])
	}
	if err := r.stage.open(a.fds[1], r.info.Stage); err != nil {
		return fmt.Errorf("region %s: cannot map the staging memory: %w", r.name, err)
	}
	return nil
}

// reopen gives the region to a new server, with its memory.
func (r *Region) reopen() error {
	r.gate.Lock()
	defer r.gate.Unlock()
	if err := r.open(wire.OpenBring); err != nil {
		return err
	}
	r.owe(r.allBlocks()) // what the server holds may be older
	return nil
}

// resize takes the size that the server says. One that is the same is not written: the application may be reading (the gate is held).
func (r *Region) resize() {
	if n := int(r.info.Size); n != r.size {
		r.size = n
	}
}

func (r *Region) allBlocks() []uint32 {
	ids := make([]uint32, image.Blocks(uint64(r.size)))
	for i := range ids {
		ids[i] = uint32(i)
	}
	return ids
}

func round(size uint64) uint64 { return image.Blocks(size) * image.Block }

// Name returns the name of the region.
func (r *Region) Name() string { return r.name }

// Bytes returns the memory of the region.
func (r *Region) Bytes() []byte { return r.mem[:r.size:r.size] }

// Image returns the number and layout version of the image that was loaded when the region was opened or, on a standby, most
// recently. The number is 0 if there was no image.
func (r *Region) Image() (number uint64, layout uint32) {
	r.gate.RLock()
	defer r.gate.RUnlock()
	return r.info.Number, r.info.Layout
}

// Update calls f with the memory of the region. No checkpoint is created while f runs, so an image contains either all of its
// writes or none.
func (r *Region) Update(f func(b []byte)) {
	r.gate.RLock()
	defer r.gate.RUnlock()
	f(r.Bytes())
}

// Mark declares that n bytes at offset off have been or will be written before the next checkpoint. It applies only to
// [Declared] tracking, and must be called in the same Update as the write.
func (r *Region) Mark(off, n int) {
	if d, ok := r.track.(*declared); ok {
		d.mark(off, n)
	}
}

// Checkpoint replicates the current contents of the region and returns when every in-sync node has them. With checkpoint =
// "async" in the spec, it returns immediately; use [Region.Wait] to wait.
func (r *Region) Checkpoint() error { return r.app.Checkpoint(r) }

// Wait blocks until all asynchronous checkpoints (checkpoint = "async") are replicated. If one of them failed, Wait returns its
// error, and its changes are included in the next checkpoint.
func (r *Region) Wait() error {
	r.omu.Lock()
	begun := slices.Clone(r.begun)
	r.omu.Unlock()
	return r.over(begun)
}

// over waits for the answers to these, and forgets them.
func (r *Region) over(begun []*Handle) (err error) {
	for _, h := range begun {
		if _, e := h.Wait(); err == nil {
			err = e
		}
	}
	r.omu.Lock()
	defer r.omu.Unlock()
	r.begun = slices.DeleteFunc(r.begun, func(h *Handle) bool { return slices.Contains(begun, h) })
	return err
}

// mostBegun is how many checkpoints of a region may be under way that nobody waits for. The next one waits for the oldest: the server would refuse it in the end.
const mostBegun = 64

// later notes a checkpoint that nobody waits for, and returns the error of an earlier one that was answered meanwhile.
func (r *Region) later(h *Handle) error {
	r.omu.Lock()
	n := 0
	for n < len(r.begun) && (r.begun[n].done.Load() || len(r.begun)-n >= mostBegun) {
		n++
	}
	answered := slices.Clone(r.begun[:n])
	r.begun = append(r.begun, h)
	r.omu.Unlock()
	return r.over(answered)
}

// Start begins a checkpoint of the current contents and returns immediately. Use [Handle.Wait] to wait until it is replicated.
func (r *Region) Start() (*Handle, error) { return r.app.Start(r) }

// Handle represents a pending checkpoint or log record.
type Handle struct {
	an    *answers
	parts []part
	done  atomic.Bool // it was answered
	once  sync.Once
	num   uint64
	err   error
}

type part struct {
	r   *Region
	ids []uint32 // what lies in staging memory; none: nothing does
}

// Wait blocks until the checkpoint or record is replicated, and returns its number.
func (h *Handle) Wait() (uint64, error) {
	h.once.Do(func() {
		r, err := h.an.wait()
		h.num, h.err = r.m.Value, err
	})
	return h.num, h.err
}

// Checkpoint creates one atomic checkpoint of several regions and returns when it is replicated. If all of the regions are
// async, it returns immediately, with the error of an earlier checkpoint if one failed.
func (a *App) Checkpoint(regions ...*Region) error {
	waits := slices.ContainsFunc(regions, func(r *Region) bool { return !r.async.Load() })
	h, err := a.begin(waits, regions...)
	if err != nil {
		return err
	}
	if waits {
		_, err = h.Wait()
		return err
	}
	h.an.leave()
	for _, r := range regions {
		err = errors.Join(err, r.later(h))
	}
	return err
}

// Start begins one atomic checkpoint of several regions and returns immediately. The caller must wait for every handle.
func (a *App) Start(regions ...*Region) (*Handle, error) {
	h, err := a.begin(false, regions...)
	if err == nil {
		h.an.leave()
	}
	return h, err
}

func (a *App) begin(waits bool, regions ...*Region) (*Handle, error) {
	if len(regions) == 0 || len(regions) > wire.MaxParts {
		return nil, fmt.Errorf("cannot checkpoint %d regions: a checkpoint must include 1 to %d", len(regions), wire.MaxParts)
	}
	for _, r := range sorted(regions) {
		r.gate.Lock()
		defer r.gate.Unlock()
	}
	h := &Handle{parts: make([]part, 0, len(regions))}
	parts := make([]wire.Part, 0, wire.MaxParts)
	for _, r := range regions {
		p, off, err := r.copyChanged()
		if err != nil {
			h.answered(err)
			return nil, err
		}
		h.parts = append(h.parts, p)
		parts = append(parts, wire.Part{Region: r.no.Load(), Blocks: uint32(len(p.ids)), Offset: off})
	}
	an, err := a.submit(&wire.App{Kind: wire.Checkpoint, Body: wire.AppendParts(make([]byte, 0, 64), parts)}, 1, h.answered, waits, nil)
	if err != nil {
		h.answered(err)
		return nil, err
	}
	h.an = an
	return h, nil
}

// answered frees the staging memory; the next checkpoint must have what did not get through.
func (h *Handle) answered(err error) {
	h.done.Store(true)
	for _, p := range h.parts {
		if err != nil {
			p.r.owe(p.ids)
		}
		if len(p.ids) > 0 {
			p.r.stage.answered()
		}
	}
}

func sorted(regions []*Region) []*Region {
	if len(regions) == 1 {
		return regions
	}
	out := append([]*Region(nil), regions...)
	for i := range out { // few
		for k := i; k > 0 && out[k].no.Load() < out[k-1].no.Load(); k-- {
			out[k], out[k-1] = out[k-1], out[k]
		}
	}
	return out
}

// copyChanged copies the changed blocks to staging memory (the gate is held).
func (r *Region) copyChanged() (p part, off uint64, err error) {
	ids, err := r.track.changed(r.ids[:0], r.size)
	if err != nil {
		r.owe(ids) // those that were found are protected again
		return p, 0, fmt.Errorf("region %s: cannot find the changed blocks: %w", r.name, err)
	}
	r.ids = ids
	r.omu.Lock()
	if r.owed != nil {
		ids = merge(ids, r.owed, r.size)
		r.owed = nil
	}
	r.omu.Unlock()
	p = part{r: r, ids: append([]uint32(nil), ids...)}
	if len(ids) == 0 {
		return p, 0, nil
	}
	room := store.TableRoom(len(ids))
	off, err = r.stage.alloc(room+uint64(len(ids))*image.Block, store.BufferSize(uint64(r.size)), func() error {
		_, err := r.app.ask(&wire.App{Kind: wire.Grow, Region: r.no.Load(), Value: uint64(r.size)}) // any question does: the server takes them in turn
		return err
	})
	if err != nil {
		r.owe(ids)
		return p, 0, err
	}
	to := r.stage.mem[off:]
	table := unsafe.Slice((*store.Entry)(unsafe.Pointer(&to[0])), len(ids))
	to = to[room:]
	take := func(from, end int) {
		for from < end {
			n := run(ids[from:end])
			for i := range n {
				table[from+i] = store.Entry{Block: ids[from] + uint32(i)}
			}
			copy(to[from*image.Block:], r.mem[uint64(ids[from])*image.Block:][:n*image.Block])
			from += n
		}
	}
	var others sync.WaitGroup
	from := 0
	for n := min(runtime.GOMAXPROCS(0), len(ids)/muchToCopy); n > 1; n-- {
		begin, end := from, from+(len(ids)-from)/n
		others.Go(func() { take(begin, end) })
		from = end
	}
	take(from, len(ids))
	others.Wait()
	return p, off, nil
}

// run is how many of the blocks follow each other from the first on. To copy them at once takes less than one by one.
func run(ids []uint32) int {
	n := 1
	for n < len(ids) && ids[n] == ids[0]+uint32(n) {
		n++
	}
	return n
}

// muchToCopy is how many blocks (4 MiB) are worth another processor: everybody who writes waits meanwhile.
const muchToCopy = 1024

// owe notes blocks that the next checkpoint must have.
func (r *Region) owe(ids []uint32) {
	r.omu.Lock()
	defer r.omu.Unlock()
	if len(ids) == 0 || r.mem == nil { // it was closed before the answer came
		return
	}
	if r.owed == nil {
		r.owed = make([]uint64, (len(r.mem)/image.Block+63)/64)
	}
	for _, id := range ids {
		r.owed[id/64] |= 1 << (id % 64)
	}
}

func merge(ids []uint32, owed []uint64, size int) []uint32 {
	for _, id := range ids {
		owed[id/64] |= 1 << (id % 64)
	}
	out := make([]uint32, 0, 2*len(ids))
	for id := uint32(0); uint64(id) < image.Blocks(uint64(size)); id++ {
		if owed[id/64]&(1<<(id%64)) != 0 {
			out = append(out, id)
		}
	}
	return out
}

// Append adds a record to the region's message log and returns when it is replicated. A checkpoint empties the log, so apply
// all logged changes to the region before creating one.
func (r *Region) Append(record []byte) error {
	h, err := r.append(record, true)
	if err == nil {
		_, err = h.Wait()
	}
	return err
}

// StartAppend is like [Region.Append] but returns immediately.
func (r *Region) StartAppend(record []byte) (*Handle, error) {
	h, err := r.append(record, false)
	if err == nil {
		h.an.leave()
	}
	return h, err
}

func (r *Region) append(record []byte, waits bool) (*Handle, error) {
	if len(record) > store.MaxRecord {
		return nil, fmt.Errorf("region %s: the record is too large (%d bytes, limit %d)", r.name, len(record), store.MaxRecord)
	}
	an, err := r.app.submit(&wire.App{Kind: wire.Append, Region: r.no.Load(), Body: record}, 1, nil, waits, nil)
	if err != nil {
		return nil, err
	}
	return &Handle{an: an}, nil
}

// Replay calls f for each record appended since the latest image, in order. Call it after the process has become active and
// before any other use of the region.
func (r *Region) Replay(f func(record []byte) error) error {
	an, err := r.app.start(&wire.App{Kind: wire.Replay, Region: r.no.Load()}, 1024, nil)
	if err != nil {
		return err
	}
	for {
		a, e := an.wait()
		if e != nil {
			return errors.Join(err, e)
		}
		if a.m.Kind == wire.Replay|wire.Answer {
			return err
		}
		if err == nil {
			err = f(a.m.Body)
		}
	}
}

// Grow enlarges the region in place, up to the size in the spec. Slices returned by Bytes remain valid, and later calls return
// a longer slice.
func (r *Region) Grow(size int) error {
	r.gate.Lock()
	defer r.gate.Unlock()
	if size < r.size {
		return fmt.Errorf("region %s has %d bytes and cannot shrink to %d", r.name, r.size, size)
	}
	if _, err := r.app.ask(&wire.App{Kind: wire.Grow, Region: r.no.Load(), Value: uint64(size)}); err != nil {
		return err
	}
	err := r.track.grow(r.size, size)
	r.size = size
	return err
}

// take brings the memory to the newest image.
func (r *Region) take() error {
	r.gate.Lock()
	defer r.gate.Unlock()
	a, err := r.app.ask(&wire.App{Kind: wire.Take, Region: r.no.Load()})
	if err != nil {
		return err
	}
	if err := r.info.Parse(a.m.Body); err != nil {
		return err
	}
	r.resize()
	r.omu.Lock()
	r.owed = nil
	r.omu.Unlock()
	return r.track.clean(r.size)
}

// Restore discards all changes made since the latest image.
func (r *Region) Restore() error {
	r.gate.Lock()
	defer r.gate.Unlock()
	a, err := r.app.ask(&wire.App{Kind: wire.Take, Flags: 1, Region: r.no.Load()})
	if err != nil {
		return err
	}
	if err := r.info.Parse(a.m.Body); err != nil {
		return err
	}
	r.omu.Lock()
	r.owed = nil
	r.omu.Unlock()
	return r.track.clean(r.size)
}

// Close releases the region. Its memory must not be accessed afterwards.
func (r *Region) Close() error {
	a := r.app
	a.mu.Lock()
	for i := range a.regions {
		if a.regions[i] == r {
			a.regions = append(a.regions[:i:i], a.regions[i+1:]...)
			break
		}
	}
	a.mu.Unlock()
	close(r.stop)
	_, err := a.ask(&wire.App{Kind: wire.Close, Region: r.no.Load()})
	r.gate.Lock()
	defer r.gate.Unlock()
	r.unmap()
	return err
}

func (r *Region) unmap() {
	if r.track != nil {
		r.track.close()
	}
	r.omu.Lock()
	if r.mem != nil {
		unix.Munmap(r.mem)
		r.mem, r.size = nil, 0
	}
	r.omu.Unlock()
	if r.live >= 0 {
		unix.Close(r.live)
		r.live = -1
	}
	r.stage.close()
}
