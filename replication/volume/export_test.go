package volume

import "github.com/hanwen/go-fuse/v2/fuse"

// SeenOnStandby is how many files a promotion would have to look after.
func (v *FS) SeenOnStandby() int {
	v.seen.mu.Lock()
	defer v.seen.mu.Unlock()
	return len(v.seen.m)
}

// PlainMount makes a volume mount as on a kernel before 6.18.
func PlainMount(c *Config) { c.plainMount = true }

var (
	FuseblkHasSyncfs    = fuseblkHasSyncfs
	OfferedCapabilities = offeredCapabilities
)

// BeforeNotify calls f before each invalidation of the kernel's cache. The volume must be idle.
func (v *FS) BeforeNotify(f func()) { v.server = watchedKernel{v.server, f} }

type watchedKernel struct {
	Kernel
	before func()
}

func (k watchedKernel) InodeNotify(node uint64, off, length int64) fuse.Status {
	k.before()
	return k.Kernel.InodeNotify(node, off, length)
}
