package journal

import (
	"errors"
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
