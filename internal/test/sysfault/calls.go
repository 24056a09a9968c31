package sysfault

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// operand says which arguments of a system call identify its file.
type operand int

const (
	noFile operand = iota
	descriptor
	firstPath
	secondPath
	directoryAndPath
)

// calls are the system calls that can fail. Variants share a name.
var calls = map[int32]struct {
	name string
	file operand
}{
	unix.SYS_OPENAT:     {"open", directoryAndPath},
	unix.SYS_OPENAT2:    {"open", directoryAndPath},
	unix.SYS_MKDIRAT:    {"mkdir", directoryAndPath},
	unix.SYS_MKNODAT:    {"mknod", directoryAndPath},
	unix.SYS_UNLINKAT:   {"unlink", directoryAndPath},
	unix.SYS_RENAMEAT:   {"rename", directoryAndPath},
	unix.SYS_RENAMEAT2:  {"rename", directoryAndPath},
	unix.SYS_LINKAT:     {"link", directoryAndPath},
	unix.SYS_READLINKAT: {"readlink", directoryAndPath},
	unix.SYS_FCHMODAT:   {"chmod", directoryAndPath},
	unix.SYS_FCHOWNAT:   {"chown", directoryAndPath},
	unix.SYS_UTIMENSAT:  {"utimes", directoryAndPath},
	unix.SYS_NEWFSTATAT: {"stat", directoryAndPath},
	unix.SYS_STATX:      {"stat", directoryAndPath},
	unix.SYS_FACCESSAT:  {"access", directoryAndPath},
	unix.SYS_FACCESSAT2: {"access", directoryAndPath},
	unix.SYS_OPEN_TREE:  {"open_tree", directoryAndPath},

	unix.SYS_READ:            {"read", descriptor},
	unix.SYS_PREAD64:         {"read", descriptor},
	unix.SYS_WRITE:           {"write", descriptor},
	unix.SYS_PWRITE64:        {"write", descriptor},
	unix.SYS_PWRITEV:         {"write", descriptor},
	unix.SYS_PWRITEV2:        {"write", descriptor},
	unix.SYS_COPY_FILE_RANGE: {"read", descriptor},
	unix.SYS_GETDENTS64:      {"readdir", descriptor},
	unix.SYS_LSEEK:           {"seek", descriptor},
	unix.SYS_FSYNC:           {"fsync", descriptor},
	unix.SYS_FDATASYNC:       {"fsync", descriptor},
	unix.SYS_SYNCFS:          {"syncfs", descriptor},
	unix.SYS_FTRUNCATE:       {"truncate", descriptor},
	unix.SYS_FALLOCATE:       {"fallocate", descriptor},
	unix.SYS_FLOCK:           {"flock", descriptor},
	unix.SYS_FCHMOD:          {"chmod", descriptor},
	unix.SYS_FCHOWN:          {"chown", descriptor},
	unix.SYS_FSTAT:           {"stat", descriptor},
	unix.SYS_FSTATFS:         {"statfs", descriptor},
	unix.SYS_FGETXATTR:       {"getxattr", descriptor},
	unix.SYS_FSETXATTR:       {"setxattr", descriptor},
	unix.SYS_IOCTL:           {"ioctl", descriptor},
	unix.SYS_CLOSE:           {"close", descriptor},

	unix.SYS_SYMLINKAT:    {"symlink", firstPath},
	unix.SYS_TRUNCATE:     {"truncate", firstPath},
	unix.SYS_STATFS:       {"statfs", firstPath},
	unix.SYS_GETXATTR:     {"getxattr", firstPath},
	unix.SYS_LGETXATTR:    {"getxattr", firstPath},
	unix.SYS_SETXATTR:     {"setxattr", firstPath},
	unix.SYS_LSETXATTR:    {"setxattr", firstPath},
	unix.SYS_REMOVEXATTR:  {"removexattr", firstPath},
	unix.SYS_LREMOVEXATTR: {"removexattr", firstPath},
	unix.SYS_CHDIR:        {"chdir", firstPath},
	unix.SYS_PIVOT_ROOT:   {"pivot_root", firstPath},
	unix.SYS_UMOUNT2:      {"umount", firstPath},
	unix.SYS_MOUNT:        {"mount", secondPath},

	unix.SYS_SOCKET:         {"socket", noFile},
	unix.SYS_SOCKETPAIR:     {"socketpair", noFile},
	unix.SYS_BIND:           {"bind", noFile},
	unix.SYS_LISTEN:         {"listen", noFile},
	unix.SYS_CONNECT:        {"connect", noFile},
	unix.SYS_SENDTO:         {"send", noFile},
	unix.SYS_SENDMSG:        {"send", noFile},
	unix.SYS_PIPE2:          {"pipe", noFile},
	unix.SYS_EVENTFD2:       {"eventfd", noFile},
	unix.SYS_TIMERFD_CREATE: {"timerfd", noFile},
	unix.SYS_INOTIFY_INIT1:  {"inotify", noFile},
	unix.SYS_MEMFD_CREATE:   {"memfd", noFile},
	unix.SYS_MMAP:           {"mmap", noFile},
	unix.SYS_UNSHARE:        {"unshare", noFile},
	unix.SYS_SETNS:          {"setns", noFile},
	unix.SYS_MOVE_MOUNT:     {"move_mount", noFile},
	unix.SYS_MOUNT_SETATTR:  {"mount_setattr", noFile},
}

// describe returns the text of a call, or false if the call must not fail.
func describe(n *notification) (string, bool) {
	call := calls[n.number]
	var path string
	switch call.file {
	case noFile:
		return call.name, true
	case descriptor:
		path = pathOf(n.args[0])
		if n.args[0] <= 2 || !filepath.IsAbs(path) || filepath.Base(path) == "testlog.txt" { // of package testing
			return "", false
		}
	case firstPath:
		path = textAt(n.args[0])
	case secondPath:
		path = textAt(n.args[1])
	case directoryAndPath:
		if path = textAt(n.args[1]); !filepath.IsAbs(path) {
			path = filepath.Join(pathOf(n.args[0]), path)
		}
	}
	return call.name + " " + path, true
}

func pathOf(fd uint64) string {
	path, _ := os.Readlink("/proc/self/fd/" + strconv.Itoa(int(int32(fd)))) // empty for AT_FDCWD
	return strings.TrimSuffix(path, " (deleted)")
}

// textAt returns the C string at an address of this process.
func textAt(address uint64) string {
	text := make([]byte, unix.PathMax)
	local := []unix.Iovec{{Base: &text[0], Len: unix.PathMax}}
	remote := []unix.RemoteIovec{{Base: uintptr(address), Len: unix.PathMax}}
	_, _ = unix.ProcessVMReadv(os.Getpid(), local, remote, 0) // empty for a null pointer
	return unix.ByteSliceToString(text)
}
