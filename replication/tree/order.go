package tree

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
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
		if !ext4LacksJournal(fd) {
			return ordered
		}
	case unix.XFS_SUPER_MAGIC, unix.TMPFS_MAGIC:
		return ordered
	case unix.BTRFS_SUPER_MAGIC:
		return orderedExceptFsync
	}
	return unordered
}

// ext4LacksJournal is false if sysfs cannot tell, because a journal is the default.
func ext4LacksJournal(fd int) bool {
	st, err := fstat(fd)
	if err != nil {
		return false
	}
	device, err := os.Readlink(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(st.Dev), unix.Minor(st.Dev)))
	if err != nil {
		return false
	}
	task, err := os.ReadFile(filepath.Join("/sys/fs/ext4", filepath.Base(device), "journal_task"))
	return err == nil && strings.TrimSpace(string(task)) == "<none>"
}
