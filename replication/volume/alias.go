package volume

import (
	"sync"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/tree"
)

// With the write-back cache, the kernel keeps the size and the times that a regular file had when it
// was first looked up. The mode is negotiated at mount time, and a standby is promoted without a new
// mount. An inode from before the promotion would therefore append at an outdated offset.
//
// A standby gives the kernel an alias for each lookup of a regular file: a node ID that is used once.
// Every lookup thus creates a new inode with the current attributes, and st_ino remains the file ID.
// The file's own node ID first appears after the promotion and any rewind. Aliases get ESTALE from
// then on, upon which the kernel looks the path up again.

// aliasBit is set in no file ID.
const aliasBit = 1 << 63

// aliases maps the aliases that the kernel has to their files.
type aliases struct {
	mu    sync.Mutex
	last  uint64
	files map[uint64]replication.FileID
}

func (a *aliases) add(id replication.FileID) uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.files == nil {
		a.files = map[uint64]replication.FileID{}
	}
	a.last++
	a.files[aliasBit|a.last] = id
	return aliasBit | a.last
}

// usesAliases must be asked before the tree is, so that attributes from before a promotion never get a file's own node ID.
func (v *FS) usesAliases() bool { return v.cache != nil && v.role.Load().Role == Standby }

func isRegular(st *tree.Stat) bool { return st.Mode&syscall.S_IFMT == syscall.S_IFREG }

// aliasEntry is entry for a regular file on a standby.
func (v *FS) aliasEntry(id replication.FileID, st *tree.Stat, out *fuse.EntryOut) {
	out.NodeId, out.Generation = v.cache.aliases.add(id), 1
	out.SetEntryTimeout(0)
	out.SetAttrTimeout(0)
	v.setAttr(&out.Attr, id, st)
}

// fileOf returns the file that a node ID names. An alias that is no longer valid is returned as it is, and no tree has that ID.
func (v *FS) fileOf(node uint64) replication.FileID {
	if node&aliasBit != 0 && v.usesAliases() {
		a := &v.cache.aliases
		a.mu.Lock()
		defer a.mu.Unlock()
		if id, ok := a.files[node]; ok {
			return id
		}
	}
	return replication.FileID(node)
}

// outdated reports whether a node ID is an alias from before the promotion. Its inode does not see the dirty pages of the file.
func (v *FS) outdated(node uint64) bool { return node&aliasBit != 0 && !v.usesAliases() }

// Forget releases an alias. All other node IDs are file IDs, and need no state.
func (v *FS) Forget(node, _ uint64) {
	if node&aliasBit != 0 {
		a := &v.cache.aliases
		a.mu.Lock()
		defer a.mu.Unlock()
		delete(a.files, node)
	}
}
