package volume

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
