package volume

import (
	"fmt"
	"sync"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/tree"
)

// With the write-back cache (D19), write(2) only changes the kernel's page cache. The kernel sends the
// dirty pages at fsync, at every close, when it has too many, and when the flusher asks (flusher.go).
// They arrive as ordinary writes and pass the gate, so a page that is written back after the end of
// the lease gets EIO and reaches no replica. A file can have dirty pages only while it is open for
// writing.
//
// The kernel also stops accepting the size and the times of a regular file from the server once it has
// the inode. That is correct only on the active node, so a standby uses other inodes (alias.go).

// writeback is the state of a mount with the write-back cache.
type writeback struct {
	aliases aliases
	lost    lostWrites
	hold    writeHold
	flusher flusher
}

// Writeback reports whether the write-back cache is in use. If it was configured and is not, why has the reason.
func (v *FS) Writeback() (on bool, why string) { return v.cache != nil, v.noCache }

// requestWriteback returns the capability to ask the kernel for, if the cache is configured and can be flushed.
func (v *FS) requestWriteback() uint64 {
	if v.cfg.Flusher == nil {
		return 0
	}
	if err := mayOpenByID(); err != nil {
		v.noCache = fmt.Sprintf("open_by_handle_at is not available (%v); give hanode the capability CAP_DAC_READ_SEARCH", err)
		return 0
	}
	return fuse.CAP_WRITEBACK_CACHE
}

// enableWriteback takes the result of the negotiation. Without the cache, the volume has the stronger guarantees of the default.
func (v *FS) enableWriteback(requested uint64) {
	if requested&v.server.KernelSettings().Flags64()&fuse.CAP_WRITEBACK_CACHE != 0 {
		v.cache = &writeback{flusher: flusher{requests: make(chan flushRequest), stop: make(chan struct{})}}
		return
	}
	if v.cfg.Flusher != nil {
		if v.noCache == "" {
			v.noCache = "the kernel does not offer it"
		}
		v.logger.Warn("the volume is mounted without the write-back cache", "why", v.noCache)
	}
}

// flushesAtEveryClose is the first version of the protocol whose kernels write back at close even if
// the server has refused FLUSH.
const flushesAtEveryClose = 32

// needsFlushRequests reports whether FLUSH must be answered, so that close(2) continues to write back.
func (v *FS) needsFlushRequests() bool {
	return v.cache != nil && v.server.KernelSettings().Minor < flushesAtEveryClose
}

// The kernel reports its own mtime after it has written pages back. A resync takes two files with the
// same size and mtime to be equal, and the kernel's clock is too coarse for that: it can report one
// time for two contents. The replicated mtime is therefore the time at which the data arrived.

// changeCachedAttr answers SETATTR. A report names a handle if the file is open for writing, which utimensat(2) never does.
func (v *FS) changeCachedAttr(in *fuse.SetAttrIn, out *fuse.AttrOut) (st fuse.Status) {
	mayBeReport := in.Valid&^(fuse.FATTR_CTIME|fuse.FATTR_FH) == fuse.FATTR_MTIME
	if mayBeReport && in.Valid&fuse.FATTR_FH != 0 {
		st = v.GetAttr(nil, &fuse.GetAttrIn{InHeader: in.InHeader}, out)
	} else {
		dropKernelTimes(in)
		st = v.changeAttr(in, out)
	}
	if mayBeReport && st == fuse.Status(syscall.ESTALE) && !v.outdated(in.NodeId) {
		// The kernel also reports the times of a file that it has just deleted. An error would make the next syncfs fail.
		out.Attr = fuse.Attr{Ino: in.NodeId, Mode: syscall.S_IFREG}
		return fuse.OK
	}
	return st
}

// dropKernelTimes makes a request look as it would without the cache.
func dropKernelTimes(in *fuse.SetAttrIn) {
	in.Valid &^= fuse.FATTR_CTIME
	switch {
	case in.Valid&fuse.FATTR_SIZE != 0:
		in.Valid &^= fuse.FATTR_MTIME | fuse.FATTR_MTIME_NOW
	case in.Valid == fuse.FATTR_MTIME:
		// This is utimensat(2), or the report for a closed file after a rename. The time can be
		// stored, unless the next write could still get the same one.
		var tick unix.Timespec
		mtime, ok := replication.TimeOf(int64(in.Mtime), in.Mtimensec)
		if ok && unix.ClockGettime(unix.CLOCK_REALTIME_COARSE, &tick) == nil && tick.Nano() <= mtime && mtime <= now() {
			in.Valid |= fuse.FATTR_MTIME_NOW
		}
	}
}

// lostWrites records the files whose pages could not be stored. The kernel reports the error to fsync
// and close, but keeps the pages as if they were clean. A database that recovers from the error would
// read them and consider them durable, so the next open of such a file empties its cache.
type lostWrites struct {
	mu    sync.Mutex
	files map[replication.FileID]bool
	all   bool // there were too many files to remember
	count uint64
	last  error
}

const maxLostFiles = 1 << 16

func (l *lostWrites) add(id replication.FileID, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.count, l.last = l.count+1, err
	if l.files == nil {
		l.files = map[replication.FileID]bool{}
	}
	if l.all = l.all || len(l.files) >= maxLostFiles; !l.all {
		l.files[id] = true
	}
}

// take reports whether the cached pages of a file must be discarded.
func (l *lostWrites) take(id replication.FileID) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	lost := l.files[id]
	delete(l.files, id)
	return lost || l.all
}

// total returns the number of failed requests, and the last error.
func (l *lostWrites) total() (uint64, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.count, l.last
}

// writeFailed handles the failure of a write that ends at end.
func (v *FS) writeFailed(n *node, in *fuse.WriteIn, end int64, err error) {
	if v.cache == nil || in.WriteFlags&fuse.WRITE_CACHE == 0 {
		return // the caller of write(2) gets the error
	}
	v.cache.lost.add(n.id, err)
	if errno(err) == syscall.EIO {
		return // the tenure is over
	}
	// The kernel keeps the size that the write gave the file, and a later fsync would confirm it. A hole needs no space.
	n.use.Lock()
	defer n.use.Unlock()
	var st tree.Stat
	if st, err = v.tree.Stat(n.id); err == nil && st.Size < end {
		_, err = v.commit(&replication.Op{Kind: replication.SetAttr, ID: n.id, Valid: replication.ValidSize, Len: end})
	}
	if err != nil {
		v.logger.Debug("cannot extend a file after a failed write", "id", n.id, "err", err)
	}
}

// writebackOpenFlags are the flags of a new handle on the active node.
func (v *FS) writebackOpenFlags(n *node) uint32 {
	if v.cache.lost.take(n.id) {
		return 0
	}
	return fuse.FOPEN_KEEP_CACHE
}

// writeHold makes write(2) wait during a planned move, although the kernel does not send the write.
// The kernel refreshes expired attributes before it accepts a write. The hold expires the attributes of
// all files that are open for writing, and delays the answers.
type writeHold struct {
	mu       sync.Mutex
	released chan struct{} // nil: writes are not held
	failFrom time.Time     // zero once the flush has finished
}

// holdPatience is how long writers wait for the flush before they fail. lseek(2) refreshes the
// attributes while it has the inode's lock, which the flush needs on older kernels.
const holdPatience = time.Second

func (h *writeHold) state() (released <-chan struct{}, failFrom time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.released, h.failFrom
}

// writesHeld reports whether HoldWrites is in effect.
func (v *FS) writesHeld() bool {
	if v.cache == nil {
		return false
	}
	released, _ := v.cache.hold.state()
	return released != nil
}

// timeoutAfterChange is the attribute timeout in the answer to SETATTR or CREATE. The kernel accepts such
// an answer even if the attributes were expired meanwhile, so a long timeout could escape a hold.
func (v *FS) timeoutAfterChange() time.Duration {
	if v.cache != nil {
		return 0
	}
	return v.timeout()
}

// awaitRelease delays a request through a handle that can write, until ReleaseWrites or the end of the tenure.
func (v *FS) awaitRelease(fh uint64) fuse.Status {
	if v.cache == nil {
		return fuse.OK
	}
	if h := v.handles.get(fh); h == nil || !h.write {
		return fuse.OK
	}
	for {
		released, failFrom := v.cache.hold.state()
		switch {
		case released == nil:
			return fuse.OK
		case v.mayRead() != fuse.OK, !failFrom.IsZero() && time.Now().After(failFrom):
			return fuse.EIO
		}
		select {
		case <-released:
		case <-time.After(5 * time.Millisecond):
		}
	}
}

// mayBeDirty reports whether the kernel can have data of a file that the tree does not.
func (v *FS) mayBeDirty(id replication.FileID) bool {
	if v.cache == nil {
		return false
	}
	n := v.nodes.peek(id)
	return n != nil && n.hasWriters()
}

func (n *node) hasWriters() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.writers > 0
}

// openForWriting lists the files that can have dirty pages.
func (t *nodes) openForWriting() (ids []replication.FileID) {
	var all []*node
	for i := range t.shards {
		s := &t.shards[i]
		s.mu.Lock()
		for _, n := range s.m {
			all = append(all, n)
		}
		s.mu.Unlock()
	}
	for _, n := range all {
		if n.hasWriters() {
			ids = append(ids, n.id)
		}
	}
	return ids
}
