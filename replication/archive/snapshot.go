package archive

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/delta"
)

// Snapshot shows one restore point: the mirror, read through the deltas back to that point. It keeps the point from expiring.
type Snapshot struct {
	Point delta.Found

	a       *Archive
	mirror  *mirror
	failure atomic.Pointer[error]
	done    chan struct{}

	// With the archive's view held.
	layer   *delta.Layer
	frames  []frame
	next    uint64   // the delta file that has to be added next
	scratch *os.File // of a writable snapshot
	err     error    // why it was closed

	listing sync.Mutex // delta.Layer.List sorts
	caching sync.Mutex
	cache   [cachedFrames]cachedFrame
}

const cachedFrames = 64

type cachedFrame struct {
	no   int
	path string
	data []byte
}

var _ delta.State = (*Snapshot)(nil)

var errClosed = errors.New("the snapshot is closed")

// Resolve selects a restore point.
func (a *Archive) Resolve(ctx context.Context, w delta.When) (delta.Found, error) {
	a.catchUp(ctx)
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.resolve(w)
}

// resolve keeps the present state as a restore point if it is selected, so that its position remains valid. mu is held.
func (a *Archive) resolve(w delta.When) (delta.Found, error) {
	f, err := a.timeline().Resolve(w)
	head, ok := a.head()
	if err != nil || !ok || f.Place != head.Place || f.Pos != head.Pos || f.Bookmark != "" {
		return f, err
	}
	if n := len(a.points); n == 0 || a.points[n-1].Place != head.Place || a.points[n-1].Pos != head.Pos {
		head.Until, head.MarkedAt = head.From-1, f.Time.UnixNano()
		a.addPoint(head)
	} else if last := a.editLast(); last.MarkedAt != 0 && last.Bookmark == "" && w.Pos == nil {
		last.MarkedAt = f.Time.UnixNano()
	}
	return f, nil
}

// WaitFor waits until the restore point at a position is on disk.
func (a *Archive) WaitFor(ctx context.Context, pos cluster.Position) error {
	if err := a.await(ctx, func() bool { return a.board.status.Pos.Compare(pos) >= 0 }); err != nil {
		return fmt.Errorf("the recorder has not reached position %s: %w", delta.FormatPosition(pos), err)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	i := slices.IndexFunc(a.points, func(p delta.Point) bool { return p.Pos == pos })
	if i < 0 {
		return fmt.Errorf("the recorder was not recording at position %s", delta.FormatPosition(pos))
	}
	a.board.summarized = -pollIdle
	defer a.publish()
	saved := i < a.savedPoints
	switch err := a.flush(); {
	case !errors.As(err, new(pause)):
		return err
	case saved: // only later writes did not fit
		return nil
	case pos == a.savedPos && a.damage.frozen() == nil:
		return a.saveMirrorPoint()
	default:
		return err
	}
}

func (a *Archive) newSnapshot(f delta.Found) *Snapshot {
	s := &Snapshot{Point: f, a: a, mirror: a.mirror, next: f.File, done: make(chan struct{})}
	s.layer = delta.NewLayer(a.mirror, s.load)
	return s
}

// Open opens a snapshot. It reads the indexes from the restore point to the present, and copies no data.
func (a *Archive) Open(ctx context.Context, w delta.When) (*Snapshot, error) {
	a.catchUp(ctx)
	a.mu.Lock()
	f, err := a.resolve(w)
	s := a.newSnapshot(f)
	if err == nil {
		a.register(s)
		if f.Section > 0 && (f.File == a.st.NextFile || a.written && f.File == a.st.NextFile-1) { // it needs changes that the mirror lacks
			err = a.flush()
		}
	}
	a.mu.Unlock()
	if err == nil {
		err = s.loadIndexes(ctx)
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// register protects a snapshot's delta files. mu is held.
func (a *Archive) register(s *Snapshot) {
	a.view.Lock()
	defer a.view.Unlock()
	a.snapshots[s] = true
}

// loadIndexes adds delta files until the snapshot has all of them. From then on, each flush adds its own.
func (s *Snapshot) loadIndexes(ctx context.Context) error {
	a := s.a
	for {
		a.mu.Lock()
		from, end, err := s.next, a.st.NextFile, s.err
		a.mu.Unlock()
		if from == end || err != nil {
			return err
		}
		for no := from; no < end; no++ {
			x, err := a.index(no)
			if err != nil {
				return err
			}
			a.view.Lock()
			if s.err == nil {
				s.add(x)
			}
			a.view.Unlock()
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
		}
	}
}

// add takes the values of the next delta file that the snapshot does not have yet, because the oldest value wins.
func (s *Snapshot) add(x *index) {
	sections := x.sections
	if s.next == s.Point.File {
		sections = sections[min(s.Point.Section, len(sections)):]
	}
	base, used := delta.Slot(len(s.frames)*frameBlocks), false
	frames := make([]frame, len(x.frames)) // only those in use, whose checksums take memory
	for _, sec := range sections {
		for _, o := range sec.inodes {
			if !s.layer.HasInode(o.Ref) {
				s.layer.PutInode(o.Ref, o.was)
			}
		}
		for _, o := range sec.entries {
			if !s.layer.HasEntry(o.Name) {
				s.layer.PutEntry(o.Name, o.was)
			}
		}
		var known map[int64]delta.Slot // saves a lookup for each block of the same content
		for i, o := range sec.blocks {
			if known == nil || o.Content != sec.blocks[i-1].Content {
				known = s.layer.Slots(o.Content)
			}
			if _, ok := known[o.No]; ok {
				continue
			}
			if o.slot != delta.Zeros {
				frames[(o.slot-1)/frameBlocks] = x.frames[(o.slot-1)/frameBlocks]
				o.slot, used = o.slot+base, true
			}
			s.layer.PutSlot(o.Block, o.slot)
		}
	}
	if used {
		s.frames = append(s.frames, frames...)
	}
	s.next++
}

func (s *Snapshot) load(slot delta.Slot, buf []byte) error {
	no, at := int(slot-1)/frameBlocks, int(slot-1)%frameBlocks
	f := s.frames[no]
	s.caching.Lock()
	c := s.cache[no%cachedFrames]
	s.caching.Unlock()
	if c.path == "" || c.no != no {
		path := s.a.deltaPath(f.file)
		data, err := readFrame(path, f)
		if err != nil && !isDamage(err) {
			s.a.cfg.Log.Error("cannot read a restore point", "err", err)
			return err
		}
		c = cachedFrame{no, path, data}
		s.caching.Lock()
		s.cache[no%cachedFrames] = c
		s.caching.Unlock()
	}
	block, err := s.mirror.oldBlock(c.path, f, c.data, at)
	for i := 0; err != nil && i < len(f.sums); i++ { // so that one repair covers the frame
		s.mirror.oldBlock(c.path, f, c.data, i)
	}
	copy(buf, block)
	return err
}

func (s *Snapshot) writable() bool { return s.scratch != nil }

// anySnapshot reports whether an open snapshot matches. mu is held.
func (a *Archive) anySnapshot(match func(*Snapshot) bool) bool {
	for s := range a.snapshots {
		if match(s) {
			return true
		}
	}
	return false
}

// closeSnapshots closes the snapshots that match, and reports whether there were any. mu is held.
func (a *Archive) closeSnapshots(why error, match func(*Snapshot) bool) bool {
	if !a.anySnapshot(match) {
		return false
	}
	a.view.Lock()
	defer a.view.Unlock()
	for s := range a.snapshots {
		if match(s) {
			delete(a.snapshots, s)
			s.err, s.layer, s.frames = why, nil, nil
			if s.scratch != nil {
				s.scratch.Close()
			}
			close(s.done)
		}
	}
	return true
}

// Close releases the snapshot. Later reads fail.
func (s *Snapshot) Close() {
	s.a.mu.Lock()
	defer s.a.mu.Unlock()
	s.a.closeSnapshots(errClosed, func(o *Snapshot) bool { return o == s })
}

// Done is closed when the snapshot has been closed, by its user or to free disk space.
func (s *Snapshot) Done() <-chan struct{} { return s.done }

// Err says why the snapshot was closed.
func (s *Snapshot) Err() error {
	s.a.view.RLock()
	defer s.a.view.RUnlock()
	return s.err
}

// Failure returns the error of the first read that failed while the snapshot was open.
func (s *Snapshot) Failure() error {
	if err := s.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// viewed runs a read while no flush can add to the snapshot. It repeats the read after a repair.
func viewed[T any](s *Snapshot, read func() (T, error)) (out T, err error) {
	for attempt := 1; ; attempt++ {
		s.a.view.RLock()
		closed := s.err
		if closed == nil {
			out, err = read()
		}
		s.a.view.RUnlock()
		if closed != nil || err == nil {
			return out, closed
		}
		if !errors.Is(err, errDamaged) || attempt == maxRepairs || !s.a.awaitRepair() {
			failure := err
			s.failure.CompareAndSwap(nil, &failure)
			return out, err
		}
	}
}

// maxRepairs limits the repairs for one read, in case the disk loses them again.
const maxRepairs = 8

func (s *Snapshot) Inode(r delta.Ref) (*delta.Inode, error) {
	return viewed(s, func() (*delta.Inode, error) { return s.layer.Inode(r) })
}

func (s *Snapshot) Entry(n delta.Name) (replication.FileID, error) {
	return viewed(s, func() (replication.FileID, error) { return s.layer.Entry(n) })
}

func (s *Snapshot) List(dir delta.Ref, after uint64, limit int) ([]delta.Entry, error) {
	s.listing.Lock()
	defer s.listing.Unlock()
	return viewed(s, func() ([]delta.Entry, error) { return s.layer.List(dir, after, limit) })
}

func (s *Snapshot) Names(r delta.Ref) ([]delta.Name, error) {
	return viewed(s, func() ([]delta.Name, error) { return s.layer.Names(r) })
}

func (s *Snapshot) Read(first delta.Block, buf []byte) error {
	_, err := viewed(s, func() (struct{}, error) { return struct{}{}, s.layer.Read(first, buf) })
	return err
}

func (s *Snapshot) Extents(content uint64, within delta.Extent) ([]delta.Extent, error) {
	return viewed(s, func() ([]delta.Extent, error) { return s.layer.Extents(content, within) })
}

// Diff lists what may differ between the snapshot and everything that has been recorded.
func (s *Snapshot) Diff(ctx context.Context) (delta.Diff, error) {
	a := s.a
	a.catchUp(ctx)
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.st.Comparing {
		return delta.Diff{}, errors.New("the archive is being compared with the replica, so its latest state is unknown")
	}
	if !a.pending.empty() {
		if err := a.flush(); err != nil {
			return delta.Diff{}, err
		}
	}
	return viewed(s, func() (delta.Diff, error) { return s.layer.Diff() })
}
