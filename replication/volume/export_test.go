package volume

// SeenOnStandby is how many files a promotion would have to look after.
func (v *FS) SeenOnStandby() int {
	v.seen.mu.Lock()
	defer v.seen.mu.Unlock()
	return len(v.seen.m)
}

var (
	FuseblkHasSyncfs    = fuseblkHasSyncfs
	MountPlain          = mountPlain
	OfferedCapabilities = offeredCapabilities
)
