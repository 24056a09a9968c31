package volume

import (
	"sync"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/hanode/hanode/replication"
)

// Open answers open(2) of a file that exists.
func (v *FS) Open(_ <-chan struct{}, in *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	write := in.Flags&syscall.O_ACCMODE != syscall.O_RDONLY
	trunc := in.Flags&syscall.O_TRUNC != 0
	check := v.mayRead
	if write || trunc {
		check = v.mayChange
	}
	if st := check(); st != fuse.OK {
		return st
	}
	n := v.nodes.get(replication.FileID(in.NodeId))
	if trunc {
		if st := v.truncate(n, in.Mode&fuse.OPEN_KILL_SUIDGID != 0); st != fuse.OK {
			v.nodes.put(n)
			return st
		}
	}
	n.use.RLock()
	defer n.use.RUnlock()
	st := v.newHandle(n, in.Flags, out)
	if st != fuse.OK {
		v.nodes.put(n)
		return st
	}
	if st := check(); st != fuse.OK {
		v.drop(out.Fh)
		return st
	}
	return fuse.OK
}

func (v *FS) truncate(n *node, kill bool) fuse.Status {
	n.use.Lock()
	defer n.use.Unlock()
	op := ops.Get().(*replication.Op)
	defer ops.Put(op)
	*op = replication.Op{Kind: replication.SetAttr, ID: n.id, Valid: replication.ValidSize}
	st, err := v.tree.Stat(n.id)
	if err != nil {
		return gone(err)
	}
	if m := killed(st.Mode); kill && m != st.Mode {
		op.Mode, op.Valid = m&0o7777, op.Valid|replication.ValidMode
	}
	_, err = v.commitFreeing(op, occupied(&st))
	return gone(err)
}

// newHandle opens a handle on n, whose reference it takes over if it succeeds. n.use is held.
func (v *FS) newHandle(n *node, flags uint32, out *fuse.OpenOut) fuse.Status {
	if st := v.mayOpen(); st != fuse.OK {
		return st
	}
	role := v.role.Load()
	file, err := v.tree.OpenFile(n.id)
	if err != nil {
		return gone(err)
	}
	h := &handle{node: n, file: file, epoch: role.epoch, write: flags&syscall.O_ACCMODE != syscall.O_RDONLY}
	if role.Role == Standby {
		v.seen.add(n.id)
	}
	n.mu.Lock()
	open := v.openFlags(n, flags&syscall.O_ACCMODE, role.Role == Active)
	n.opens++
	if h.cached = open&fuse.FOPEN_DIRECT_IO == 0; h.cached {
		n.pages.cached++
	}
	if h.cached && h.write {
		n.pages.openWriter()
	}
	if h.write {
		n.writers++
		if flags&syscall.O_APPEND != 0 {
			v.appended.add(n.id)
		}
	}
	n.mu.Unlock()
	v.stats.Opens.Add(1)
	out.Fh, out.OpenFlags = v.handles.add(h), open
	return fuse.OK
}

// mayOpen refuses one handle more than there may be.
func (v *FS) mayOpen() fuse.Status {
	if v.handles.count() < v.cfg.MaxHandles {
		return fuse.OK
	}
	if now := time.Now().Unix(); v.crowded.Swap(now) != now { // one line a second
		v.logger.Warn("refused to open a file: too many files are open on the volume", "open", v.cfg.MaxHandles, "remedy", "check for a program that leaks file descriptors: lsof "+v.cfg.Mount)
	}
	return fuse.Status(syscall.ENFILE)
}

// closeWait is how long a reader's open waits for a writer to go: who reads what was written just now often meets the close on its way.
const closeWait = 200 * time.Microsecond

// openFlags says how the kernel is to treat a new handle. Whatever can write goes past the kernel's cache, see the package comment, and so do readers beside it. n.mu is held.
func (v *FS) openFlags(n *node, access uint32, active bool) uint32 {
	switch {
	case active && !v.directMaps:
		return cachedOpenFlags(access)
	case access != syscall.O_RDONLY:
		return fuse.FOPEN_DIRECT_IO | fuse.FOPEN_PARALLEL_DIRECT_WRITES
	case !active:
		return fuse.FOPEN_DIRECT_IO
	}
	if n.writers > 0 {
		n.awaitWriters(closeWait)
	}
	if n.writers > 0 || v.appended.has(n.id) {
		return fuse.FOPEN_DIRECT_IO
	}
	return fuse.FOPEN_KEEP_CACHE
}

// awaitWriters waits, with n.mu held, until no handle that can write is open, or limit has passed.
func (n *node) awaitWriters(limit time.Duration) {
	late := false
	timer := time.AfterFunc(limit, func() {
		n.mu.Lock()
		late = true
		n.turn.Broadcast()
		n.mu.Unlock()
	})
	defer timer.Stop()
	for !late && n.writers > 0 {
		n.turn.Wait()
	}
}

// recent remembers which files were opened in some way within the last minute.
type recent struct {
	mu sync.Mutex
	m  map[replication.FileID]time.Time
}

const (
	recentFor = time.Minute
	maxRecent = 1 << 16
)

func (r *recent) add(id replication.FileID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.m == nil || len(r.m) >= maxRecent {
		r.m = map[replication.FileID]time.Time{}
	}
	r.m[id] = time.Now()
}

func (r *recent) has(id replication.FileID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	at, ok := r.m[id]
	if ok && time.Since(at) > recentFor {
		delete(r.m, id)
		return false
	}
	return ok
}

// Flush answers close(2): there is nothing left to do, since every write was answered when it was in the log, and locks are the kernel's. With ENOSYS the kernel does
// not ask again, which saves a request for each close; it still writes back what was stored through mappings.
func (v *FS) Flush(<-chan struct{}, *fuse.FlushIn) fuse.Status { return fuse.ENOSYS }

// Release is told that a handle was closed for good.
func (v *FS) Release(_ <-chan struct{}, in *fuse.ReleaseIn) { v.drop(in.Fh) }

func (v *FS) drop(fh uint64) {
	h := v.handles.remove(fh)
	if h == nil {
		return
	}
	h.file.Close()
	n := h.node
	if h.epoch == 0 && v.seen.has(n.id) { // what the kernel has cached of it goes now, so that a promotion meets only what is open then
		v.server.InodeNotify(uint64(n.id), 0, 0)
		v.seen.done(n.id)
	}
	n.mu.Lock()
	n.opens--
	if h.cached {
		n.pages.cached--
	}
	if h.cached && h.write {
		n.pages.writers.Add(-1)
	}
	if h.write {
		n.writers--
		n.turn.Broadcast()
	}
	last := n.opens == 0
	n.mu.Unlock()
	if last {
		v.lastClosed(n)
	}
	v.nodes.put(n)
}

// lastClosed forgets an inode without a name when nobody has it open any more.
func (v *FS) lastClosed(n *node) {
	n.use.Lock()
	defer n.use.Unlock()
	n.mu.Lock()
	open, limbo := n.opens > 0, n.limbo
	n.mu.Unlock()
	if open {
		return
	}
	if !limbo || v.mayChange() != fuse.OK {
		return // what is left in limbo is purged at the next promotion
	}
	st, _ := v.tree.Stat(n.id) // without it the file goes all the same
	if _, err := v.commitFreeing(&replication.Op{Kind: replication.Forget, ID: n.id}, occupied(&st)); err != nil {
		v.logger.Debug("an unlinked file will not be freed until the next promotion", "id", n.id, "error", err)
		return
	}
	n.setLimbo(false)
}

// Create answers open(2) with O_CREAT of a name that is not there.
func (v *FS) Create(_ <-chan struct{}, in *fuse.CreateIn, name string, out *fuse.CreateOut) fuse.Status {
	return v.createOpen(replication.FileID(in.NodeId), name, in, out)
}

// Tmpfile answers open(2) with O_TMPFILE.
func (v *FS) Tmpfile(_ <-chan struct{}, in *fuse.CreateIn, out *fuse.CreateOut) fuse.Status {
	return v.createOpen(replication.FileID(in.NodeId), "", in, out)
}

func (v *FS) createOpen(dir replication.FileID, name string, in *fuse.CreateIn, out *fuse.CreateOut) fuse.Status {
	if st := v.mayOpen(); st != fuse.OK { // before anything is made
		return st
	}
	c := creation{dir: dir, name: name, mode: syscall.S_IFREG | in.Mode&0o7777, umask: in.Umask, caller: in.Caller}
	id, st, code := v.create(&c)
	if code != fuse.OK {
		return code
	}
	n := v.nodes.get(id)
	n.use.RLock()
	defer n.use.RUnlock()
	n.pages.state.CompareAndSwap(pagesUnknown, pagesNone)
	if name == "" {
		n.setLimbo(true)
	}
	if code := v.newHandle(n, in.Flags, &out.OpenOut); code != fuse.OK {
		v.nodes.put(n)
		return code
	}
	v.entry(id, &st, &out.EntryOut)
	return fuse.OK
}
