package tree

import (
	"encoding/binary"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication"
)

// No system call sets a change time, and the disk's own is that of the last FlushTimes or of whatever else was done to the backing file. Nearly always it follows the
// mtime closely, because the operation that gave one gave the other: then the mtime is shown. Where that is not so, FlushTimes keeps the change time in an attribute.
const (
	changedXattr = ownPrefix + "ctime" // 8 bytes, little endian
	// So much later than the mtime the disk's change time may be: longer than times wait for FlushTimes.
	followsWithin = 15_000_000_000
	// So much the disk's clock may be behind ours: the kernel gives times by the tick.
	coarse = 20_000_000
)

// Whether an inode has the attribute.
const (
	changedUnknown = iota
	changedNone
	changedKept
)

// changeTime is what is shown for an inode on the disk; kept is the attribute, or omit.
func changeTime(st *unix.Stat_t, kept int64) int64 {
	m, c := nanos(st.Mtim), nanos(st.Ctim)
	// One that is older than a write before the disk's change time was left by a version that knows no attribute.
	if kept != omit && (!replication.TimeBefore(kept, m) || replication.TimeBefore(c, m)) {
		return kept
	}
	// If there is an attribute, an application may have chosen the mtime, which then must not serve as the version (D25).
	if late := c - m; kept == omit && late > -coarse && late < followsWithin {
		return m
	}
	return c
}

func changedOf(b [8]byte, n int, err error) int64 {
	if err != nil || n != len(b) {
		return omit
	}
	return int64(binary.LittleEndian.Uint64(b[:]))
}

// changeTimeAt is the change time of the entry name of dirfd, if its inode is not open or has never been asked for it.
func (t *Tree) changeTimeAt(n *inode, dirfd int, name string, st *unix.Stat_t) int64 {
	if n != nil {
		if at := n.ctime.Load(); at != omit {
			return at
		}
	}
	var b [8]byte
	k, err := getxattrAt(dirfd, name, changedXattr, b[:])
	return changeTime(st, changedOf(b, k, err))
}

// loadChangeTime makes the change time known of an inode that has not been changed since it was opened.
func (t *Tree) loadChangeTime(n *inode, st *unix.Stat_t) {
	if n.ctime.Load() == omit {
		n.ctime.CompareAndSwap(omit, changeTime(st, t.keptChangeTime(n)))
	}
}

func (t *Tree) keptChangeTime(n *inode) int64 {
	var b [8]byte
	k, err := t.getxattr(n, changedXattr, b[:])
	kept := changedOf(b, k, err)
	if kept == omit {
		n.changed.CompareAndSwap(changedUnknown, changedNone)
	} else {
		n.changed.Store(changedKept)
	}
	return kept
}

// keepChangeTime writes the change time of an inode to the disk, if what is there does not tell it. Where an attribute finds no room the disk's own is shown.
func (t *Tree) keepChangeTime(n *inode, fd int) error {
	at := n.ctime.Load()
	if at == omit {
		return nil
	}
	if n.changed.Load() == changedUnknown {
		t.keptChangeTime(n)
	}
	if n.changed.Load() == changedNone {
		st, err := fstat(fd)
		if err != nil {
			return err
		}
		if changeTime(&st, omit) == at {
			return nil
		}
	}
	var b [8]byte
	binary.LittleEndian.PutUint64(b[:], uint64(at))
	var err error
	if w := n.fds[writeFd].Load(); w >= 0 {
		err = unix.Fsetxattr(int(w), changedXattr, b[:], 0)
	} else {
		err = setxattrFd(fd, changedXattr, b[:])
	}
	if err == nil {
		n.changed.Store(changedKept)
	}
	return nil
}
