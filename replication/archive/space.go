package archive

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/replication/delta"
)

// space is what the archive knows about its disk space.
type space struct {
	free, minFree, maxSize int64

	short      string // why restore points expire early
	lost       string // continues short, if a bookmark was among them
	shortUntil time.Duration
	// After the mirror was deleted, recording resumes when this much is free above minFree, or at the latest at retry.
	needs int64
	retry time.Duration

	enough   time.Duration // uptime at which minFree was last free
	warning  string        // see Status.Tight
	expiring uint64
	unstaged time.Duration // uptime at which the replica last had no staging directory
	settled  time.Duration // uptime by which the file system reports the space of the last patch as free

	// These are used without the archive's mu.
	tight               atomic.Bool   // a rewind may need all free space
	last                atomic.Uint64 // counts the service's writes
	idleFrom, idleUntil atomic.Int64  // uptimes between which the feed has shown no new record
}

func (sp *space) watchReplica(now time.Duration, last uint64) {
	if sp.last.Swap(last) != last {
		sp.idleFrom.Store(int64(now))
	}
	sp.idleUntil.Store(int64(now))
}

// writing reports whether the service may have written since the free space fell below minFree.
func (sp *space) writing(now time.Duration) bool {
	return time.Duration(sp.idleFrom.Load()) >= sp.enough || now-time.Duration(sp.idleUntil.Load()) > 5*pollIdle
}

const (
	spaceEvery  = 100 * time.Millisecond
	shortLasts  = time.Hour
	mirrorRetry = time.Hour
	settleTime  = 10 * time.Second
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
	if a.space.free < a.space.minFree {
		select {
		case a.board.wake <- struct{}{}: // to see whether the service writes
		default:
		}
	}
	if a.retention(0).Decide().DropMirror && len(a.files) == 0 && a.space.retry <= a.counted {
		a.dropMirror()
	}
	a.forecast()
	a.maintainDamage()
	since := a.st.Running - a.flushed
	if since >= commitEvery || since >= flushEvery && (!a.pending.empty() || a.savedPoints < len(a.points)) {
		a.flush()
	}
}

// dropMirror is the last resort for a volume on the same file system.
func (a *Archive) dropMirror() {
	if free, _, err := a.cfg.space(); err != nil || free >= a.space.minFree/2 {
		return
	}
	needs := a.st.MirrorBytes + a.st.MirrorBytes/4
	if a.reset(fmt.Sprintf("less than half of min_free (%s) was free, and a volume is on the same file system", human.Bytes(a.space.minFree))) == nil {
		a.space.needs, a.space.retry = needs, a.counted+mirrorRetry
	}
}

// oldestBookmark returns the bookmark that needs the most history. mu is held.
func (a *Archive) oldestBookmark() (name string, file uint64) {
	file = delta.NoFile
	for n, f := range a.marks {
		if len(a.points) == 0 || f < a.points[0].File {
			delete(a.marks, n)
		} else if (f < file || f == file && n < name) && !slices.Contains(a.cfg.Limits.Routine, n) {
			name, file = n, f
		}
	}
	return name, file
}

// retention describes the archive before it writes need bytes. mu is held.
func (a *Archive) retention(need int64) delta.Retention {
	sp, limits := &a.space, &a.cfg.Limits
	r := delta.Retention{Files: a.files, History: a.historyBytes, Mirror: a.st.MirrorBytes, Now: a.st.Running, Keep: limits.Keep,
		Point: delta.NoFile, Open: delta.NoFile, MaxSize: sp.maxSize, DefaultSize: limits.MaxSize == 0, Pressure: a.st.Pressure,
		Free: sp.free, MinFree: sp.minFree, Need: need, LowFor: a.counted - sp.enough, Shared: limits.Shared, Writing: sp.writing(a.counted)}
	staging := a.cfg.Staging()
	if r.Source = staging.OldestFile(a.timeline()); !staging.Present {
		sp.unstaged = a.counted
	}
	idle := a.counted - max(sp.unstaged, time.Duration(sp.idleFrom.Load()))
	if r.Rewinding = staging.Present && idle < delta.Stalled; r.Rewinding {
		sp.settled, a.st.RetryUntil = a.counted+settleTime, r.Now+delta.Recent
	}
	r.Rewound = r.Now < a.st.RetryUntil
	r.Rewinding = r.Rewinding || a.counted < sp.settled && sp.free < sp.minFree/2
	if a.written { // an incomplete flush needs its file
		r.Files = r.Files[:len(r.Files)-1]
	}
	if a.st.LostUntil > r.Now { // the files before a damaged one can still repair another archive
		r.Point = 0
	} else if len(a.points) > 0 {
		r.Point = a.points[0].File
	}
	_, r.Bookmark = a.oldestBookmark()
	for s := range a.snapshots {
		r.Open = min(r.Open, s.Point.File)
	}
	return r
}

// keptFor says what keeps the oldest restore point. mu is held.
func (a *Archive) keptFor(r *delta.Retention, v delta.Verdict) string {
	switch v.Kept {
	case delta.ForSnapshot:
		return "; the oldest restore point is kept for an open snapshot"
	case delta.ForBookmark:
		name, _ := a.oldestBookmark()
		return "; the bookmark " + name + " is kept until it is older than keep, or less than half of min_free is free. " +
			"To give it up sooner, lower keep temporarily"
	case delta.ForMassChange:
		until := "later writes need its space"
		if v.Missing > 0 {
			until = "at least " + delta.FormatTime(a.cfg.now().Add(max(r.PauseEnds(v)-r.Now, 0)).Truncate(time.Minute))
		}
		return "; the state before a large deletion or rewrite is kept until " + until + ", and hanode rewind open keeps it longer"
	case delta.ForRetry:
		return "; that limit applies again an hour after the last rewind"
	case delta.ForRewind:
		return "; all restore points are kept until the rewind has finished"
	case delta.ForSource:
		return "; the oldest restore point is kept until the replica is readable and has no unfinished rewind"
	case delta.ForGrace:
		return "; the oldest restore points are deleted if this lasts for a minute"
	}
	return ""
}

// Outgrown says why an archive could not keep the state before a rewrite of all data, or returns "".
// available is the disk space that its history can take above min_free.
func (l Limits) Outgrown(volumes, available int64) string {
	switch {
	case l.Keep == 0 || volumes == 0:
	case volumes > available:
		return fmt.Sprintf("the volumes (%s) are larger than the disk space for history (%s), so a rewrite of all data would stop the recording",
			human.Bytes(volumes), human.Bytes(max(available, 0)))
	case l.MaxSize > 0 && volumes > l.MaxSize:
		return fmt.Sprintf("the volumes (%s) are larger than max_size (%s), so a slow deletion or rewrite of all data could not be undone",
			human.Bytes(volumes), human.Bytes(l.MaxSize))
	}
	return ""
}

// forecast notes what may soon cost restore points. mu is held.
func (a *Archive) forecast() {
	sp, r := &a.space, a.retention(a.pending.bytes)
	available := r.History + r.Free - r.MinFree
	limit, kept := min(r.MaxSize, available), r.Decide()
	switch sp.warning = a.cfg.Limits.Outgrown(r.Mirror, available); {
	case len(r.Files) == 0 || r.Keep == 0:
	case r.Free < r.MinFree && kept.Missing > 0 && !r.Rewinding && kept.Kept != delta.ForSource:
		sp.warning = fmt.Sprintf("less than min_free (%s) is free. Below %s, bookmarks and all other protected restore points are deleted, "+
			"so restore what you need now", human.Bytes(r.MinFree), human.Bytes(r.MinFree/2))
	case r.History > r.MaxSize:
		sp.warning = fmt.Sprintf("the history (%s) exceeds max_size (%s)%s", human.Bytes(r.History), human.Bytes(r.MaxSize), a.keptFor(&r, kept))
	case sp.short == "" && limit > 0 && r.History > limit/5*4 && r.Now-r.Files[0].Ended < r.Keep/5*4:
		sp.warning = fmt.Sprintf("the history has used more than 80%% of its %s before keep has passed", human.Bytes(limit))
	}
	sp.expiring, r.Open = 0, delta.NoFile
	if kept.Missing > 0 { // a pause for a mass change expires automatically
		r.Now += delta.Recent
	}
	if n := r.Decide().Delete; n > kept.Delete {
		sp.expiring = r.Files[n-1].No
	}
	// A patch and the growth of the files can each be as large as the data was.
	largest := r.Mirror
	for i := range r.Files {
		largest = max(largest, r.Files[i].Volumes)
	}
	sp.tight.Store(r.Shared && r.Free-r.MinFree < 2*largest+a.cfg.flushBytes)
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
	if free >= sp.minFree {
		sp.enough = a.counted
	}
	r := a.retention(need)
	v := r.Decide()
	a.st.Pressure = r.PressureAfter(v)
	bookmark, marked := a.oldestBookmark()
	if v.Delete > 0 {
		last, before := a.files[v.Delete-1].No, a.historyBytes
		a.closeSnapshots(lowError(), func(s *Snapshot) bool { return s.Point.File <= last })
		if err := a.expireThrough(last); err != nil {
			return pause{err}
		}
		sp.free += before - a.historyBytes // a file system may report the space only later
	}
	if v.Early != 0 {
		sp.shortUntil = a.counted + shortLasts
	}
	switch v.Early {
	case delta.OverMaxSize:
		sp.short = fmt.Sprintf("the archive has reached max_size (%s)", human.Bytes(sp.maxSize))
	case delta.BelowMinFree:
		sp.short = fmt.Sprintf("the free space in %s has fallen to min_free (%s)", a.cfg.Dir, human.Bytes(sp.minFree))
	case delta.ForRecording:
		sp.short = fmt.Sprintf("recording %s would have taken the free space in %s below min_free (%s)", human.Bytes(need), a.cfg.Dir, human.Bytes(sp.minFree))
	}
	if v.Early != 0 && v.Delete > 0 && marked <= r.Files[v.Delete-1].No {
		sp.lost = ", and the bookmark " + bookmark + " was deleted"
	}
	if v.Delete > 0 && free-need < sp.minFree {
		syncDir(a.path(deltasName)) // ext4 reports freed space only after a commit of its journal
	}
	if a.counted >= sp.shortUntil {
		sp.short, sp.lost = "", ""
	}
	if a.counted >= sp.retry {
		sp.needs = 0
	}
	if v.Missing > 0 && need > sp.needs {
		return pause{fmt.Errorf("%s needs at least %s more free space to stay above min_free (%s) after recording the next %s%s",
			a.cfg.Dir, human.Bytes(human.RoundUp(v.Missing)), human.Bytes(sp.minFree), human.Bytes(need), a.keptFor(&r, v))}
	}
	if missing := sp.minFree + max(need, sp.needs) - sp.free; missing > 0 {
		return pause{fmt.Errorf("%s needs at least %s more free space to stay above min_free (%s)%s", a.cfg.Dir, human.Bytes(human.RoundUp(missing)), human.Bytes(sp.minFree), a.keptFor(&r, v))}
	}
	sp.needs, sp.retry = 0, 0
	return nil
}

// shortfall returns how much space is missing to write need bytes, even if all delta files that may make way are deleted. mu is held.
func (a *Archive) shortfall(need int64) int64 { return a.retention(need).Decide().Missing }

func (a *Archive) dropPointsThrough(no uint64) {
	n := 0
	for n < len(a.points) && a.points[n].File <= no {
		n++
	}
	a.points, a.firstPoint, a.savedPoints = a.points[n:], a.firstPoint+uint64(n), max(a.savedPoints-n, 0)
	a.board.stale = true
}

// expireThrough deletes the delta files up to a number, and the restore points that need them. meta follows with the next commit.
func (a *Archive) expireThrough(no uint64) error {
	a.dropPointsThrough(no)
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
			a.expired[content] = true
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
	_, bookmark := a.oldestBookmark()
	for _, f := range a.files {
		if f.No < min(s.Point.File, bookmark) {
			free += f.Bytes
		}
	}
	return max(free-minFree, 0), err
}
