package tree

import (
	"fmt"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/mounts"
)

// commitOrder says whether a file system makes changes to its metadata durable in the order in which they were made.
type commitOrder uint8

const (
	unordered          commitOrder = iota // or unknown
	orderedExceptFsync                    // an fsync makes one inode and its names durable ahead of the others
	ordered
)

func commitOrderOn(fd int) commitOrder {
	var fs unix.Statfs_t
	if unix.Fstatfs(fd, &fs) != nil {
		return unordered
	}
	switch uint32(fs.Type) {
	case unix.EXT4_SUPER_MAGIC:
		if !mounts.Ext4LacksJournal("", deviceOf(fd)) {
			return ordered
		}
	case unix.XFS_SUPER_MAGIC, unix.TMPFS_MAGIC:
		return ordered
	case unix.BTRFS_SUPER_MAGIC:
		return orderedExceptFsync
	}
	return unordered
}

// MountInstance identifies the file system that contains path, from its first mount to its last unmount, within one boot. That is the
// lifetime of its page cache. The result is 0 if it is unknown.
//
// It is the inode number of the file system's directory in sysfs, which the kernel does not reuse. A mount ID would differ
// between mount namespaces.
func MountInstance(path string) uint64 {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return 0
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	if dir, err := sysfsDir(fd); err != nil || unix.Stat(dir, &st) != nil {
		return 0
	}
	return st.Ino
}

func sysfsDir(fd int) (string, error) {
	var fs unix.Statfs_t
	if err := unix.Fstatfs(fd, &fs); err != nil {
		return "", err
	}
	switch uint32(fs.Type) {
	case unix.EXT4_SUPER_MAGIC:
		name, err := mounts.DeviceName("", deviceOf(fd))
		return "/sys/fs/ext4/" + name, err
	case unix.XFS_SUPER_MAGIC:
		name, err := mounts.DeviceName("", deviceOf(fd))
		return "/sys/fs/xfs/" + name, err
	case unix.BTRFS_SUPER_MAGIC:
		name, err := btrfsUUID(fd)
		return "/sys/fs/btrfs/" + name, err
	}
	return "", unix.EOPNOTSUPP
}

// deviceOf returns major:minor, or "".
func deviceOf(fd int) string {
	st, err := fstat(fd)
	if err != nil {
		return ""
	}
	return fmt.Sprintf("%d:%d", unix.Major(st.Dev), unix.Minor(st.Dev))
}

func btrfsUUID(fd int) (string, error) {
	const fsInfo = 0x8400941f // BTRFS_IOC_FS_INFO
	var args [1024]byte       // struct btrfs_ioctl_fs_info_args
	if _, _, err := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), fsInfo, uintptr(unsafe.Pointer(&args))); err != 0 {
		return "", err
	}
	id := args[16:32]
	return fmt.Sprintf("%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:]), nil
}
