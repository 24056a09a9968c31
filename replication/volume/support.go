package volume

import (
	"fmt"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// Mountable returns why this process cannot serve volumes, or nil. Opening the device loads the kernel's module.
func Mountable() error {
	fd, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("cannot open /dev/fuse: %w", err)
	}
	return unix.Close(fd)
}

// DirectMappings reports whether the kernel can map descriptors that have direct I/O (see cached.go).
// known is false if the kernel cannot be asked without a mount.
func DirectMappings() (can, known bool) {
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
