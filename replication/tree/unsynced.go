package tree

import (
	"errors"
	"maps"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication"
)

const (
	// mostUnsynced is the number of inodes beyond which one syncfs is cheaper than an fsync of each.
	mostUnsynced = 64
	// streamed is how many bytes of consecutive writes make a file count as being streamed.
	streamed = 2 << 20
)

// unsynced lists the inodes that operations have changed since they were last synced. A change is noted after it is made, with the current round. A sync
// starts a new round, and when it has succeeded it removes what was noted in earlier ones.
type unsynced struct {
	mu      sync.Mutex
	round   uint64
	inodes  map[FileID]*unsyncedInode
	unknown uint64 // the latest round with a change that is not in inodes; 0: none
}

type unsyncedInode struct {
	round    uint64
	from, to int64 // the latest consecutive writes whose writeback has not been started
}

// noteUnknown notes a change that only a syncfs makes durable.
func (u *unsynced) noteUnknown() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.unknown = u.round + 1
}

// note notes the inodes that an operation on a settled tree has changed.
func (u *unsynced) note(op *replication.Op) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, id := range [...]FileID{op.ID, op.Parent, op.NewParent, op.Before} {
		if id == 0 {
			continue
		}
		n := u.inodes[id]
		if n == nil {
			if len(u.inodes) >= mostUnsynced {
				u.unknown = u.round + 1
			}
			if len(u.inodes) >= mostUnsynced && len(op.Data) < writePiece || len(u.inodes) >= 2*mostUnsynced { // large files are still written behind
				continue
			}
			if u.inodes == nil {
				u.inodes = map[FileID]*unsyncedInode{}
			}
			n = new(unsyncedInode)
			u.inodes[id] = n
		}
		if n.round = u.round + 1; op.Kind == replication.Write {
			if op.Off != n.to {
				n.from = op.Off
			}
			n.to = op.Off + int64(len(op.Data))
		}
	}
}

// begin starts a sync. It returns the inodes to sync, unless all is true, and a function to call after a success.
func (u *unsynced) begin() (ids []FileID, all bool, done func()) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.round++
	round := u.round
	for id := range u.inodes {
		ids = append(ids, id)
	}
	return ids, u.unknown != 0, func() {
		u.mu.Lock()
		defer u.mu.Unlock()
		maps.DeleteFunc(u.inodes, func(_ FileID, n *unsyncedInode) bool { return n.round <= round })
		if u.unknown <= round {
			u.unknown = 0
		}
	}
}

// SyncChanged is Sync for a caller that a program waits for. If few inodes have changed, it syncs only those, and so does not wait for the dirty pages of
// other programs on the same file system.
func (t *Tree) SyncChanged() error {
	ids, all, done := t.unsynced.begin()
	if all || !t.settled.Load() || t.order == orderedExceptFsync { // no name may become durable before the marker
		return t.Sync()
	}
	if err := t.StoreTimes(); err != nil {
		return err
	}
	var err error
	for i := 0; i < len(ids) && err == nil; i++ {
		err = t.syncInode(ids[i])
	}
	if len(ids) > 0 && err == nil {
		err = t.syncLimbo()
	}
	switch err {
	case errNotOpened:
		return t.Sync()
	case nil:
		done()
	}
	return err
}

// errNotOpened means that an inode cannot be synced on its own: it is a symbolic link or a special file, or no descriptor is free.
var errNotOpened = errors.New("cannot open the inode")

func (t *Tree) syncInode(id FileID) error {
	n, err := t.acquire(id)
	fd := -1
	if err == nil {
		defer t.release(n)
		kind := readFd
		if n.fds[writeFd].Load() >= 0 {
			kind = writeFd // it has been open since the writes, and so reports their errors
		}
		fd, err = t.fd(n, kind)
	}
	switch {
	case errors.Is(err, unix.ESTALE):
		return nil // it was deleted
	case err != nil:
		return errNotOpened
	}
	if err := unix.Fsync(fd); err != nil {
		return fail("sync", id, err)
	}
	return nil
}

func (t *Tree) syncLimbo() error {
	if err := unix.Fsync(t.limbofd); err != nil {
		return fail("sync the directory "+limboName, rootID, err)
	}
	return nil
}

// WriteBehind starts the writeback of files that are being streamed, so that the disk works while more data arrives and a later sync has little left to do.
// It may block while the disk is busy. Write errors are left for the next sync to report.
func (t *Tree) WriteBehind() {
	type stretch struct {
		id       FileID
		from, to int64
	}
	var due []stretch
	t.unsynced.mu.Lock()
	for id, n := range t.unsynced.inodes {
		if end := n.to - n.to%t.piece; end-n.from >= streamed {
			due, n.from = append(due, stretch{id, n.from, end}), end
		}
	}
	t.unsynced.mu.Unlock()
	for _, s := range due {
		t.StartWriteback(s.id, s.from, s.to-s.from)
	}
}

// StartWriteback is WriteBehind for one range of a file. It makes nothing durable.
func (t *Tree) StartWriteback(id FileID, off, length int64) {
	n, err := t.acquire(id)
	if err != nil {
		return
	}
	defer t.release(n)
	if fd, err := t.dataFd(n); err == nil {
		_ = unix.SyncFileRange(fd, off, length, unix.SYNC_FILE_RANGE_WRITE)
	}
}
