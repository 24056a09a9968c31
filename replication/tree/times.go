package tree

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// dirty are the inodes whose mtime waits to be written: an operation's time is set in memory only, because setting it on
// the disk costs as much as a small write. Each has a reference, so that it stays in the cache.
type dirty struct {
	mu   sync.Mutex
	list []*inode
	err  error // of a sweep that could not be reported

	flushing atomic.Int32 // calls of FlushTimes that have taken a list and not written it yet
}

// touch makes the operation's time the mtime and ctime of an inode, now for readers and at the next FlushTimes for the disk.
func (t *Tree) touch(n *inode, at int64) { t.stampTimes(n, at, at) }

// stampTimes is touch with two times; omit leaves one as it is.
func (t *Tree) stampTimes(n *inode, mtime, ctime int64) {
	if mtime != omit {
		n.mtime.Store(mtime)
	}
	n.ctime.Store(ctime)
	if n.waiting.Load() {
		return
	}
	n.refs.Add(1) // before it waits, see idle; the caller has one, so that it cannot be swept meanwhile
	if !n.waiting.CompareAndSwap(false, true) {
		n.refs.Add(-1)
		return
	}
	t.times.mu.Lock()
	t.times.list = append(t.times.list, n)
	many := len(t.times.list) > t.opt.MaxOpen/4+8
	t.times.mu.Unlock()
	if many {
		t.FlushTimes() // an error comes again from Sync
	}
}

// FlushTimes writes the times that wait. Call it every second or so, so that a look into the backing directory shows them; Sync does it too.
func (t *Tree) FlushTimes() error {
	t.times.mu.Lock()
	list := t.times.list
	t.times.list = nil
	err := t.times.err
	t.times.flushing.Add(1)
	defer t.times.flushing.Add(-1)
	t.times.mu.Unlock()
	var errs []error
	for _, n := range list {
		n.waiting.Store(false) // before the time is read: a later one is written again
		if e := t.writeTime(n); e != nil {
			errs = append(errs, fail("set the timestamps", n.id, e))
		}
		t.release(n)
	}
	if len(errs) > 0 {
		err = errs[0] // the others almost always have the same cause
		t.times.mu.Lock()
		t.times.err = err
		t.times.mu.Unlock()
	}
	return err
}

// StoreTimes is FlushTimes, and also waits for the times that a concurrent call has taken over. A replay is then not needed to restore them.
func (t *Tree) StoreTimes() error {
	err := t.FlushTimes()
	for t.times.flushing.Load() > 0 {
		time.Sleep(50 * time.Microsecond)
	}
	return err
}

func (t *Tree) writeTime(n *inode) error {
	defer t.changing().done()
	if n.gone.Load() {
		return nil
	}
	fd, err := t.anyFd(n)
	if errors.Is(err, unix.ESTALE) {
		return nil
	}
	if err != nil {
		return err
	}
	for {
		mtime, ctime := n.mtime.Load(), n.ctime.Load()
		if mtime != omit {
			if err := setTimes(fd, omit, mtime); err != nil {
				return err
			}
		}
		// A concurrent flush may have written newer times, which this one has overwritten.
		if err := t.keepChangeTime(n, fd); err != nil || n.waiting.Load() || n.mtime.Load() == mtime && n.ctime.Load() == ctime {
			return err
		}
	}
}

// SetChangeTime makes at the change time of an inode that a resync has brought to the source's state in all else.
func (t *Tree) SetChangeTime(id FileID, at int64) error {
	n, err := t.acquire(id)
	if err != nil {
		return err
	}
	defer t.release(n)
	s, err := t.stat(n)
	if err == nil && s.Ctime != at {
		t.stampTimes(n, omit, at)
	}
	return err
}

// stampChange gives what an operation changed, if it is still here, the operation's time as its ctime.
func (t *Tree) stampChange(at int64, ids ...FileID) {
	for _, id := range ids {
		if id == 0 {
			continue
		}
		if n, err := t.acquire(id); err == nil {
			t.stampTimes(n, omit, at)
			t.release(n)
		}
	}
}
