package journal

import (
	"errors"
	"math"
	"slices"
	"syscall"
)

// NoRoom says whether an error is that of a disk or a quota that is full. The journal is whole after it, unless the error is ErrBroken too.
func NoRoom(err error) bool {
	return (errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)) && !errors.Is(err, ErrBroken)
}

// giveUpOldest lets the oldest segment's file be used again, although its records may not have been applied: all of them are about to go. Until then the journal
// says that it is applied to its end, and so a crash leaves one that opens. ckmu and wmu are held.
func (j *Journal) giveUpOldest() error {
	if err := j.syncAll(); err != nil {
		return err
	}
	j.mu.Lock()
	last, n := j.last.Seq, len(j.segs)
	j.mu.Unlock()
	if n < 2 {
		return ErrFull
	}
	for range 2 { // Open believes the older of the two blocks if the newer is damaged
		if err := j.checkpoint(last); err != nil {
			return err
		}
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	for j.syncing {
		j.cond.Wait()
	}
	j.free = append(j.free, j.segs[0])
	j.segs = j.segs[1:]
	return nil
}

// keepFile makes a spare of a segment that a reset has emptied, if there is none: a copy that is compared because its disk is full needs the next reset to find room.
func (j *Journal) keepFile(s *segment) bool {
	j.mu.Lock()
	if len(j.spares)+len(j.free) > 0 || s.refs > 0 || s.size != j.lim.Segment {
		j.mu.Unlock()
		return false
	}
	j.free = append(j.free, s)
	j.mu.Unlock()
	_, _ = j.make(true) // else the file is used as it is, or removed by the next Open
	return true
}

// mostRefusals is how many Appends in a row may fail for the sake of LeaveFree. The caller makes a checkpoint after each.
const mostRefusals = 10

// LeaveFree gives the journal a soft limit. headroom gets Limits.Size, and returns by how many bytes it may grow, or should shrink if that is negative.
// At the limit, Append returns ErrFull so that the caller releases a segment for reuse. If that does not help, the journal grows anyway.
// LeaveFree must be called before the journal is used concurrently.
func (j *Journal) LeaveFree(headroom func(size int64) int64) { j.softLimit = headroom }

// headroom may ask the file system, so mu is not held.
func (j *Journal) headroom() int64 {
	if j.softLimit == nil {
		return math.MaxInt64
	}
	return j.softLimit(j.lim.Size)
}

// mayMake reports whether another segment can be made within the soft limit. mu is held.
func (j *Journal) mayMake(headroom int64) bool {
	return headroom >= j.lim.Segment || slices.ContainsFunc(j.free, func(s *segment) bool { return s.size == j.lim.Segment })
}

// awaitsReuse reports whether this attempt to add a segment should fail, and then lets Release free one. wmu is held.
func (j *Journal) awaitsReuse() bool {
	headroom := j.headroom()
	j.mu.Lock()
	defer j.mu.Unlock()
	j.attempts++
	if j.attempts > mostRefusals || len(j.segs) < 2 || len(j.spares) > 0 || j.making || j.mayMake(headroom) {
		return false
	}
	j.tight = true
	return true
}
