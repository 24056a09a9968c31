package archive

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/human"
)

// space is what the archive knows about its disk space.
type space struct {
	free, minFree, maxSize int64

	short      string // why restore points expire early
	shortUntil time.Duration
	// After the mirror was deleted, recording resumes when this much is free above minFree, or at the latest at retry.
	needs int64
	retry time.Duration
}

const (
	spaceEvery  = 100 * time.Millisecond
	shortLasts  = time.Hour
	mirrorRetry = time.Hour
)

// Space returns the available and the total bytes of the file system that holds dir, or that would hold it.
func Space(dir string) (free, total int64, err error) {
	var st unix.Statfs_t
	for err = unix.Statfs(dir, &st); err == unix.ENOENT && dir != filepath.Dir(dir); err = unix.Statfs(dir, &st) {
		dir = filepath.Dir(dir)
	}
	if err != nil {
		return 0, 0, fmt.Errorf("cannot determine the free space of %s: %w", dir, err)
	}
	return int64(st.Bavail) * int64(st.Frsize), int64(st.Blocks) * int64(st.Frsize), nil
}

// Effective returns max_size and min_free on a file system of the given size.
func (l Limits) Effective(total int64) (maxSize, minFree int64) {
	if maxSize = l.MaxSize; maxSize == 0 {
		maxSize = total / 4
	}
	if minFree = l.MinFree; minFree == 0 {
		minFree = total / 10
	}
	return maxSize, minFree
}

// watchSpace gives disk space back as soon as something else needs it, even while the feed is idle or hangs.
func (a *Archive) watchSpace(ctx context.Context) {
	tick := time.NewTicker(spaceEvery)
	defer tick.Stop()
	for n := 0; ; n++ {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if free, _, err := a.cfg.space(); n%10 == 0 || err == nil && free < a.board.minFree.Load() {
			a.maintain()
		}
	}
}

// maintain expires restore points, and flushes when that is due. The recorder notices a lack of space when it next writes.
func (a *Archive) maintain() {
	a.mu.Lock()
	defer a.mu.Unlock()
	defer a.publish()
	if a.broken != nil {
		return
	}
	a.makeSpace(0)
	if a.cfg.Limits.Shared && a.space.free < a.space.minFree && len(a.files) == 0 && a.st.MirrorBytes > 0 && a.space.retry <= a.counted {
		a.dropMirror()
	}
	since := a.st.Running - a.flushed
	if since >= commitEvery || since >= flushEvery && (!a.pending.empty() || a.savedPoints < len(a.points)) {
		a.flush()
	}
}

// dropMirror is the last resort for a volume on the same file system.
func (a *Archive) dropMirror() {
	if free, _, err := a.cfg.space(); err != nil || free >= a.space.minFree {
		return
	}
	needs := a.st.MirrorBytes + a.st.MirrorBytes/4
	if a.reset(fmt.Sprintf("less than min_free (%s) was free, and a volume is on the same file system", human.Bytes(a.space.minFree))) == nil {
		a.space.needs, a.space.retry = needs, a.counted+mirrorRetry
	}
}

// makeSpace deletes the delta files that are too old, or that are in the way of writing need bytes. It returns a pause if that is not enough. mu is held.
func (a *Archive) makeSpace(need int64) error {
	a.countTime()
	sp := &a.space
	free, total, err := a.cfg.space()
	if err != nil {
		return pause{err}
	}
	sp.maxSize, sp.minFree = a.cfg.Limits.Effective(total)
	lowError := func() error {
		return fmt.Errorf("less than min_free (%s) is free in %s", human.Bytes(sp.minFree), a.cfg.Dir)
	}
	if sp.free = free; free < sp.minFree && a.closeSnapshots(lowError(), (*Snapshot).writable) {
		return pause{lowError()} // their scratch space may be enough
	}
	before, fits := len(a.files), a.shortfall(need) == 0
	for len(a.files) > 0 && !(a.written && len(a.files) == 1) {
		f := a.files[0]
		due := len(a.points) == 0 || a.points[0].File > f.No || a.st.Running-f.Ended >= a.cfg.Limits.Keep
		low, over := sp.free < sp.minFree || fits && sp.free-need < sp.minFree, a.historyBytes > sp.maxSize
		if !due && !low && !over {
			break
		}
		needsIt := func(s *Snapshot) bool { return s.Point.File <= f.No }
		if sp.free < sp.minFree {
			a.closeSnapshots(lowError(), needsIt)
		} else if a.anySnapshot(needsIt) {
			break
		}
		if err := a.expireThrough(f.No); err != nil {
			return pause{err}
		}
		if !due {
			sp.short, sp.shortUntil = fmt.Sprintf("the archive has reached max_size (%s)", human.Bytes(sp.maxSize)), a.counted+shortLasts
			if !over && sp.free < sp.minFree {
				sp.short = fmt.Sprintf("the free space in %s has fallen to min_free (%s)", a.cfg.Dir, human.Bytes(sp.minFree))
			} else if !over {
				sp.short = fmt.Sprintf("recording %s would have taken the free space in %s below min_free (%s)", human.Bytes(need), a.cfg.Dir, human.Bytes(sp.minFree))
			}
		}
		sp.free += f.Bytes // a file system may report the space only later
	}
	if len(a.files) < before && free-need < sp.minFree {
		syncDir(a.path(deltasName)) // ext4 reports freed space only after a commit of its journal
	}
	if a.counted >= sp.shortUntil {
		sp.short = ""
	}
	if a.counted >= sp.retry {
		sp.needs = 0
	}
	if missing := a.shortfall(need); missing > 0 && need > sp.needs {
		return pause{fmt.Errorf("%s needs %s more free space to stay above min_free (%s) after recording the next %s", a.cfg.Dir, human.Bytes(human.RoundUp(missing)), human.Bytes(sp.minFree), human.Bytes(need))}
	}
	if missing := sp.minFree + max(need, sp.needs) - sp.free; missing > 0 {
		return pause{fmt.Errorf("%s needs %s more free space to stay above min_free (%s)", a.cfg.Dir, human.Bytes(human.RoundUp(missing)), human.Bytes(sp.minFree))}
	}
	sp.needs, sp.retry = 0, 0
	if a.historyBytes > sp.maxSize && len(a.snapshots) > 0 {
		return pause{fmt.Errorf("the archive has reached max_size (%s), and an open snapshot needs its oldest restore point", human.Bytes(sp.maxSize))}
	}
	return nil
}

// shortfall returns how much space is missing to write need bytes, even if all delta files that no snapshot needs are deleted. mu is held.
func (a *Archive) shortfall(need int64) int64 {
	missing := a.space.minFree + need - a.space.free
	for _, f := range a.files {
		if missing <= 0 || a.anySnapshot(func(s *Snapshot) bool { return s.Point.File <= f.No }) {
			break
		}
		missing -= f.Bytes
	}
	return max(missing, 0)
}

// expireThrough deletes the delta files up to a number, and the restore points that need them. meta follows with the next commit.
func (a *Archive) expireThrough(no uint64) error {
	n := 0
	for n < len(a.points) && a.points[n].File <= no {
		n++
	}
	a.points, a.firstPoint, a.savedPoints = a.points[n:], a.firstPoint+uint64(n), max(a.savedPoints-n, 0)
	a.board.stale = true
	for len(a.files) > 0 && a.files[0].No <= no {
		f := a.files[0]
		if err := os.Remove(a.deltaPath(f.No)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if len(f.Freed) > 0 { // after a power failure, the file must not exist without its contents
			if err := syncDir(a.path(deltasName)); err != nil {
				return err
			}
		}
		a.reader.closeFiles()
		for _, content := range f.Freed {
			if err := a.mirror.remove(content); err != nil {
				return err
			}
		}
		a.files, a.historyBytes = a.files[1:], a.historyBytes-f.Bytes
	}
	return nil
}

// Spare returns how much can be written to the archive's file system before min_free takes this snapshot's restore point.
func (s *Snapshot) Spare() (int64, error) {
	a := s.a
	a.mu.Lock()
	defer a.mu.Unlock()
	free, total, err := a.cfg.space()
	_, minFree := a.cfg.Limits.Effective(total)
	for _, f := range a.files {
		if f.No < s.Point.File {
			free += f.Bytes
		}
	}
	return max(free-minFree, 0), err
}
