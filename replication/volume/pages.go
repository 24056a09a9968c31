package volume

import (
	"sync/atomic"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/hanode/hanode/replication"
)

// pages is what is known of the pages of an inode in the kernel's cache.
//
// Writers bypass that cache, and the kernel takes the pages that a direct write makes old out of it too early (when the write is handed in, not when it is done) or,
// before Linux 6.6, not at all. So the server does it: after the write was applied and before it is answered. Whoever asks after the answer cannot meet an old page.
//
// A page that holds the end of the file has zeros behind it. Nobody may learn the new size while such a page is there: the answers that tell a size
// give the old one until the pages have gone.
//
// One race remains. filemap_read takes a page and then reads the size. A reader that is preempted in between, while a
// write drops that page and raises the size, copies the zeros. No notification reaches a page that has left the cache.
type pages struct {
	state   atomic.Uint32
	writers atomic.Int32 // handles that write through the cache, see cached.go
	looked  int          // writes since the state was unknown; under node.mu, as all below
	cached  int          // handles that read through the cache
	growth  int          // writes between their application and the end of their pages
	shown   int64        // the size that may be told while growth > 0
	raising int          // calls of raiseSize in progress
}

// What may be in the cache.
const (
	pagesUnknown uint32 = iota // what was read before this node was made
	pagesNone
	pagesSome // a request came to fill a page
)

// After so many writes to a file of which nothing is known, the cache lets go of all of it, so that further writes need not care.
const pagesPatience = 16

// So many writes may wait at once for their pages to go: half of the requests that the kernel has under way in the background. Asynchronous writes are among these, and so are the reads ahead
// that lock pages: if writes alone filled the number, they would wait for reads that are never sent. Further writes are answered while their pages go.
const mostDropping = maxBackground / 2

// filled is told of each read, before the data is looked at. Only requests for the cache have no owner of locks.
func (p *pages) filled(in *fuse.ReadIn) {
	if in.ReadFlags&fuse.READ_LOCKOWNER == 0 && p.state.Load() != pagesSome {
		p.state.Store(pagesSome)
	}
}

// beginGrowth keeps the size that is told, if somebody could have pages; it says whether endGrowth must follow.
func (v *FS) beginGrowth(n *node) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.pages.cached == 0 && n.pages.state.Load() != pagesSome {
		return false
	}
	if n.pages.growth == 0 {
		st, err := v.tree.Stat(n.id)
		if err != nil {
			return false
		}
		n.pages.shown = st.Size
	}
	n.pages.growth++
	v.growing.Add(1)
	return true
}

// raiseSize gives the kernel the size after a write, before an attribute reply can. A kernel that learns a size from such
// a reply zeroes its cache beyond that size without the inode lock (fuse_change_attributes). That can erase what the next
// write has appended. Storing the last byte of the write raises the size without this effect.
//
// The caller of the write must be waiting for it, so that the kernel holds the inode lock.
func (v *FS) raiseSize(n *node, end int64, last []byte) {
	n.mu.Lock()
	defer n.mu.Unlock()
	d, mounted := v.server.(*device)
	if !mounted || end <= n.pages.shown || n.pages.cached == 0 || n.pages.state.Load() == pagesNone {
		return
	}
	defer v.dropping.Add(-1)
	if v.dropping.Add(1) > mostDropping { // io_submit can use background requests even without O_DIRECT
		return
	}
	n.pages.raising++
	n.mu.Unlock() // the page may be locked for a write-back, which needs n.mu
	d.store(uint64(n.id), end-1, last)
	d.InodeNotify(uint64(n.id), end-1, 1) // a partly filled page makes the race described at pages much more likely
	n.mu.Lock()
	n.pages.shown = max(n.pages.shown, end)
	n.pages.raising--
	n.turn.Broadcast()
}

func (v *FS) endGrowth(n *node, end int64) {
	n.mu.Lock()
	n.pages.shown = max(n.pages.shown, end)
	n.pages.growth--
	n.mu.Unlock()
	v.growing.Add(-1)
}

// toldSize is the size of an inode that may be told now, if it was size when the tree was asked.
func (v *FS) toldSize(id replication.FileID, size uint64) uint64 {
	if v.growing.Load() == 0 {
		return size
	}
	n := v.nodes.peek(id)
	if n == nil {
		return size
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	for n.pages.raising > 0 { // the kernel may have either size
		n.turn.Wait()
	}
	if n.pages.growth > 0 {
		return min(size, uint64(n.pages.shown))
	}
	return size
}

// dropPages takes what was changed between off and end out of the kernel's cache. The kernel waits for requests that fill these pages and for those that write them
// back: the caller holds nothing that they need.
func (v *FS) dropPages(n *node, off, end int64) {
	state := n.pages.state.Load()
	if state == pagesNone {
		return
	}
	n.mu.Lock()
	n.pages.looked++
	all := state == pagesUnknown && n.pages.looked > pagesPatience
	if n.pages.growth > 0 {
		off = min(off, n.pages.shown) // so that an earlier write, whose pages are still there, may be seen as well
	}
	n.mu.Unlock()
	if all {
		if v.notifyPages(n.id, 0, 0) {
			n.pages.state.CompareAndSwap(pagesUnknown, pagesNone) // unless a page was filled meanwhile
		}
		return
	}
	v.notifyPages(n.id, off, max(end-off, 1))
}

// notifyPages says whether the pages have gone; else they are about to.
func (v *FS) notifyPages(id replication.FileID, off, length int64) bool {
	drop := func() {
		defer v.dropping.Add(-1)
		v.server.InodeNotify(uint64(id), off, length)
	}
	if v.dropping.Add(1) > mostDropping {
		go drop()
		return false
	}
	drop()
	return true
}
