package volume

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/loopdev"
	"github.com/hanode/hanode/internal/base/selinux"
)

// The kernel passes sync(2) and syncfs(2) only to FUSE servers that it trusts:
//
//   - From Linux 6.18 on, to the server of a fuseblk mount. That needs a block device, so the volume
//     gets an empty loop device.
//   - To a server that accepts FUSE_HAS_SYNCFS, which kernels after 7.3 offer to privileged servers.
//
// Elsewhere the volume is a plain FUSE mount, and both calls return without reaching it.
const capSyncfs = 1 << 43

// NoSyncfs returns why sync(2) and syncfs(2) do not reach the volume, or "" if they do.
func (v *FS) NoSyncfs() string { return v.noSyncfs }

// mount mounts the volume in a way that receives syncfs, or else as a plain FUSE mount.
func (v *FS) mount(o *fuse.MountOptions) (Kernel, error) {
	if v.cfg.Kernel != nil {
		v.noSyncfs = "the volume is not mounted through FUSE"
		return v.cfg.Kernel(v, v.cfg.Mount, o)
	}
	if v.cfg.Snapshot != nil {
		return v.mountDevice("fuse", o.FsName, o)
	}
	d, err := v.mountWithSyncfs(*o)
	if err == nil {
		return d, nil
	}
	v.noSyncfs = err.Error()
	v.logger.Info("sync and syncfs have no effect on this volume; use fsync", "why", err)
	return v.mountDevice("fuse", o.FsName, o)
}

func (v *FS) mountWithSyncfs(o fuse.MountOptions) (*device, error) {
	if v.cfg.plainMount {
		return nil, errors.New("a test has disabled it")
	}
	if offeredCapabilities()&capSyncfs != 0 {
		o.ExtraCapabilities |= capSyncfs
		return v.mountDevice("fuse", o.FsName, &o)
	}
	loop, err := syncfsLoop()
	if err != nil {
		return nil, err
	}
	defer loop.Close()
	return v.mountDevice("fuseblk", loop.Name(), &o, "blksize=4096")
}

// syncfsLoop returns the device for a fuseblk mount that receives syncfs. This is the one feature that
// is recognized by the kernel's version, because nothing announces it.
func syncfsLoop() (*os.File, error) {
	var host unix.Utsname
	if err := unix.Uname(&host); err != nil {
		return nil, err
	}
	if release := unix.ByteSliceToString(host.Release[:]); !fuseblkHasSyncfs(release) {
		return nil, fmt.Errorf("this requires Linux 6.18 or later, but the node runs %s", release)
	}
	loop, err := attachLoop()
	if err != nil {
		return nil, fmt.Errorf("no loop device is available: %w", err)
	}
	return loop, nil
}

func fuseblkHasSyncfs(release string) bool {
	var major, minor int
	_, err := fmt.Sscanf(release, "%d.%d", &major, &minor)
	return err == nil && (major > 6 || major == 6 && minor >= 18)
}

func (v *FS) mountDevice(fsType, source string, o *fuse.MountOptions, more ...string) (*device, error) {
	fd, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("cannot open /dev/fuse: %w", err)
	}
	options := append(connectionOptions(fd), "allow_other", "max_read="+strconv.Itoa(o.MaxWrite))
	options = append(append(options, o.Options...), more...)
	label := selinux.LabelFor(cmp.Or(v.cfg.LabelPath, v.cfg.Mount))
	refused, err := selinux.Mount(source, v.cfg.Mount, fsType+"."+o.Name, o.DirectMountFlags, strings.Join(options, ","), label)
	if err != nil {
		unix.Close(fd)
		return nil, fmt.Errorf("cannot create a %s mount: %w", fsType, err)
	}
	if refused != nil {
		v.logger.Warn("the volume has the default label of FUSE, so SELinux may deny confined programs access to it", "why", refused,
			"do", "find the denied mount with ausearch -m avc, allow it, and restart the daemon")
	}
	d, err := newDevice(fd, v, o)
	if err != nil {
		unix.Close(fd)
		return nil, errors.Join(err, unix.Unmount(v.cfg.Mount, unix.MNT_DETACH))
	}
	return d, nil
}

// connectionOptions are the mount options that every FUSE mount needs.
func connectionOptions(fd int) []string {
	return []string{"fd=" + strconv.Itoa(fd), "rootmode=40000", "user_id=" + strconv.Itoa(os.Geteuid()), "group_id=" + strconv.Itoa(os.Getegid())}
}

// offeredCapabilities returns the FUSE capabilities that the kernel offers this process, or 0 if they
// are unknown. It reads the INIT request of a file system that is never mounted.
var offeredCapabilities = sync.OnceValue(func() uint64 {
	fs, err := unix.Fsopen("fuse", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return 0
	}
	defer unix.Close(fs)
	fd, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return 0
	}
	defer unix.Close(fd)
	for _, option := range connectionOptions(fd) {
		if key, value, _ := strings.Cut(option, "="); unix.FsconfigSetString(fs, key, value) != nil {
			return 0
		}
	}
	if unix.FsconfigCreate(fs) != nil {
		return 0
	}
	buf := make([]byte, 64<<10)
	n, err := readRequest(fd, buf)
	if err != nil {
		return 0
	}
	in := initOf(buf[:n])
	return in.Flags64()
})

// attachLoop returns a loop device with an empty file behind it.
func attachLoop() (*os.File, error) {
	empty, err := unix.MemfdCreate("hanode-volume", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("memfd_create", err)
	}
	defer unix.Close(empty)
	return loopdev.Attach(unix.LoopConfig{Fd: uint32(empty)})
}
