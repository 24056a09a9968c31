package volume

import (
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// Before Linux 6.6 (FUSE_DIRECT_IO_ALLOW_MMAP) the kernel refuses a shared mapping of a descriptor
// that has direct I/O, and does not tell the server. SQLite's WAL, LMDB and tdb need such mappings.
// On those kernels, every descriptor that could be mapped therefore uses the page cache.
//
// The cache is write-through: write(2) still returns only after the server has answered, so D1 holds
// and a fenced node acknowledges nothing. Two properties are lost for descriptors opened with O_RDWR:
//
//   - The kernel copies the bytes into its cache before it sends the request. A local reader that
//     does not synchronize with the writer can see them before the standby has them (D3).
//   - The kernel ends a request at a partly written page that it has not read. A failover can keep
//     the first part of such a write, which was never acknowledged.

// CachedWriters reports whether descriptors opened with O_RDWR use the page cache.
func (v *FS) CachedWriters() bool { return !v.directMaps }

func (v *FS) directMapsWanted() uint64 {
	if v.cfg.CachedWriters {
		return 0
	}
	return fuse.CAP_DIRECT_IO_ALLOW_MMAP
}

// cachedOpenFlags are the flags of a new handle on the active. A write-only descriptor cannot be
// mapped and keeps direct I/O. Its open must not empty the cache: a reader could then load a page
// from the tree while a cached write to that page waits for the standby, and the page would stay stale.
func cachedOpenFlags(access uint32) uint32 {
	if access == syscall.O_WRONLY {
		return fuse.FOPEN_DIRECT_IO | fuse.FOPEN_PARALLEL_DIRECT_WRITES | fuse.FOPEN_KEEP_CACHE
	}
	return fuse.FOPEN_KEEP_CACHE
}

// openWriter records a handle that writes through the cache. Its writes fill pages without a read request.
func (p *pages) openWriter() {
	p.writers.Add(1)
	p.state.Store(pagesSome)
}

// fromCache reports whether the page cache already has the bytes of a write. Its pages must not be
// invalidated, because the kernel may keep one locked until the reply. Only direct writes, including
// O_DIRECT on a cached handle, name a lock owner.
func fromCache(h *handle, in *fuse.WriteIn) bool {
	return in.WriteFlags&fuse.WRITE_CACHE != 0 || h.cached && in.WriteFlags&fuse.WRITE_LOCKOWNER == 0
}

// flushMapped makes the kernel write back the mapped pages that a direct write is about to change.
// Older kernels do that only for cached handles. Otherwise they would write the pages back later,
// over the new bytes.
func (v *FS) flushMapped(h *handle, off, length int64) {
	if !h.cached && h.node.pages.writers.Load() > 0 {
		v.notifyPages(h.node.id, off, max(length, 1))
	}
}

// FlushMappings makes the kernel write back what was stored through shared mappings. It does that before it drops a
// dirty page. A mapping keeps its handle open, so only files that are open for writing can have such pages.
func (v *FS) FlushMappings() {
	var open []*node
	for i := range v.nodes.shards {
		s := &v.nodes.shards[i]
		s.mu.Lock()
		for _, n := range s.m {
			open = append(open, n)
		}
		s.mu.Unlock()
	}
	for _, n := range open {
		n.mu.Lock()
		writable := n.writers > 0
		n.mu.Unlock()
		if writable {
			v.server.InodeNotify(uint64(n.id), 0, 0)
		}
	}
}
