package volume

import (
	"fmt"
	"sync/atomic"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// Mountable returns why this process cannot serve volumes, or nil. Opening the device loads the kernel's module.
func Mountable() error {
	if simulated.Load() != nil {
		return nil
	}
	fd, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("cannot open /dev/fuse: %w", err)
	}
	return unix.Close(fd)
}

// DirectMappings reports whether the kernel can map descriptors that have direct I/O (see cached.go).
// known is false if the kernel cannot be asked without a mount.
func DirectMappings() (can, known bool) {
	if simulated.Load() != nil {
		return true, true
	}
	offered := offeredCapabilities()
	return offered&fuse.CAP_DIRECT_IO_ALLOW_MMAP != 0, offered != 0
}

// Syncfs returns why sync(2) and syncfs(2) would not reach a volume, or nil.
func Syncfs() error {
	if offeredCapabilities()&capSyncfs != 0 {
		return nil
	}
	loop, err := syncfsLoop()
	if err != nil {
		return err
	}
	return loop.Close()
}

var simulated atomic.Pointer[func(fuse.RawFileSystem, string, *fuse.MountOptions) (Kernel, error)]

// Simulate sets Config.Kernel for every volume and snapshot of the process until restore is called.
// It is for tests in simulated time.
func Simulate(mount func(fuse.RawFileSystem, string, *fuse.MountOptions) (Kernel, error)) (restore func()) {
	simulated.Store(&mount)
	return func() { simulated.Store(nil) }
}
