package replication

import (
	"slices"
	"time"
)

// Stamp records until when hanode itself has changed the files of a replica. A file whose ctime on disk is later was changed by
// another program (D26). Times are nanoseconds of the node's wall clock.
type Stamp struct {
	At         int64
	Running    bool     // the tree has not been closed since, so hanode's own changes can be slightly later
	Protected  bool     // the files were checked under the write protection that was last set up
	Truncating []FileID // after a crash, ext4 completes these truncations at the next mount, which sets their ctime
}

const (
	// StampEvery is how old a stamp may be when a change begins or ends.
	StampEvery = 50 * time.Millisecond
	// stampMargin allows for a change that was in progress at a crash.
	stampMargin = 5 * StampEvery
	// stampWriteback allows for a stamp that had not reached the disk, or for a disk that hung before the crash.
	stampWriteback = 2 * time.Minute
)

// Due reports whether the stamp must be renewed before or after a change.
func (s *Stamp) Due(now int64) bool { return !s.Running || now-s.At >= int64(StampEvery) }

// Renewed returns the stamp that covers all of hanode's changes so far, even if the clock was set back.
func (s Stamp) Renewed(now int64, running bool) Stamp {
	if now < s.At && s.Running && !running {
		now = s.At + int64(StampEvery)
	}
	s.At, s.Running = max(s.At, now), running
	return s
}

// Limit returns the latest ctime that hanode can have caused. booted is when the host started, and ordered says that the file system
// makes the stamp durable no later than the changes that follow it.
func (s *Stamp) Limit(booted int64, ordered bool) int64 {
	switch {
	case !s.Running:
		return s.At
	case !ordered: // the durable stamp can be from before a long idle period
		return max(s.At+int64(stampWriteback), booted)
	}
	return max(s.At+int64(stampMargin), min(booted, s.At+int64(stampWriteback)))
}

// Excuses reports whether the file system itself may have changed a file after the limit.
func (s *Stamp) Excuses(id FileID) bool { return s.Running && slices.Contains(s.Truncating, id) }
