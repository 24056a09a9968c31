package launch

import (
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/rt"
)

// birth is what a new process needs between fork and exec. There it may neither allocate nor grow its stack: everything was made before.
type birth struct {
	clone      cloneArgs
	files      []int32 // descriptors that become 0, 1, 2, ...; all of them are above these
	own        int     // from this number on they are closed at the exec
	status     int32   // number of the one that errors are written to
	limited    bool
	limit      syscall.Rlimit // of open files
	calm       int32          // sched_param of an ordinary program: priority 0
	umask      uintptr
	noNewPrivs bool
	cred       bool
	keep       bool // its groups may stay if they cannot be set
	groups     []uint32
	uid        uint32
	gid        uint32
	dir        *byte
	paths      []*byte // where the program may be
	argv       []*byte // ends with nil
	env        []*byte
	message    [8]byte
}

// cloneArgs is struct clone_args of clone3(2).
type cloneArgs struct {
	flags, pidfd, childTID, parentTID, exitSignal, stack, stackSize, tls, setTID, setTIDSize, cgroup uint64
}

// What a new process says when it does not become the program: failed, the step, and the error number.
const failed = 0

const (
	stepFiles = iota + 1
	stepLimit
	stepGroups
	stepGroup
	stepUser
	stepDir
	stepCalm
	stepExec
	stepNoNewPrivs
)

// bear makes a process and returns its id. The child never returns: it becomes the program, or tells why not and ends with 127. Unlike os.StartProcess it shares no
// memory with its parent, and so may wait, as it does in a frozen cgroup, while nobody waits for it.
//
//go:norace
//go:nosplit
func bear(b *birth) (int, syscall.Errno) {
	all, old := ^uint64(0), uint64(0)
	syscall.RawSyscall6(unix.SYS_RT_SIGPROCMASK, unix.SIG_SETMASK, uintptr(unsafe.Pointer(&all)), uintptr(unsafe.Pointer(&old)), 8, 0, 0)
	pid, _, e := syscall.RawSyscall6(unix.SYS_CLONE3, uintptr(unsafe.Pointer(&b.clone)), unsafe.Sizeof(b.clone), 0, 0, 0, 0)
	if pid != 0 || e != 0 {
		syscall.RawSyscall6(unix.SYS_RT_SIGPROCMASK, unix.SIG_SETMASK, uintptr(unsafe.Pointer(&old)), 0, 8, 0, 0)
		return int(pid), e
	}
	step := stepFiles
	syscall.RawSyscall6(unix.SYS_SETSID, 0, 0, 0, 0, 0, 0)
	for i := range b.files {
		flags := 0
		if i >= b.own {
			flags = unix.O_CLOEXEC
		}
		if _, _, e = syscall.RawSyscall6(unix.SYS_DUP3, uintptr(b.files[i]), uintptr(i), uintptr(flags), 0, 0, 0); e != 0 {
			goto fail
		}
	}
	if _, _, e = syscall.RawSyscall6(unix.SYS_CLOSE_RANGE, uintptr(len(b.files)), 1<<31-1, 0, 0, 0, 0); e != 0 {
		goto fail // what belongs to other programs must not be held where we may freeze
	}
	if b.limited {
		step = stepLimit
		if _, _, e = syscall.RawSyscall6(unix.SYS_PRLIMIT64, 0, unix.RLIMIT_NOFILE, uintptr(unsafe.Pointer(&b.limit)), 0, 0, 0); e != 0 {
			goto fail
		}
	}
	syscall.RawSyscall6(unix.SYS_UMASK, b.umask, 0, 0, 0, 0, 0)
	if b.noNewPrivs {
		step = stepNoNewPrivs
		if _, _, e = syscall.RawSyscall6(unix.SYS_PRCTL, unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0, 0); e != 0 {
			goto fail
		}
	}
	if b.cred {
		step = stepGroups
		if _, _, e = syscall.RawSyscall6(unix.SYS_SETGROUPS, uintptr(len(b.groups)), uintptr(unsafe.Pointer(unsafe.SliceData(b.groups))), 0, 0, 0, 0); e != 0 && !b.keep {
			goto fail
		}
		step = stepGroup
		if _, _, e = syscall.RawSyscall6(unix.SYS_SETRESGID, uintptr(b.gid), uintptr(b.gid), uintptr(b.gid), 0, 0, 0); e != 0 {
			goto fail
		}
		step = stepUser
		if _, _, e = syscall.RawSyscall6(unix.SYS_SETRESUID, uintptr(b.uid), uintptr(b.uid), uintptr(b.uid), 0, 0, 0); e != 0 {
			goto fail
		}
	}
	step = stepDir
	if _, _, e = syscall.RawSyscall6(unix.SYS_CHDIR, uintptr(unsafe.Pointer(b.dir)), 0, 0, 0, 0, 0); e != 0 {
		goto fail
	}
	step = stepCalm
	if policy, _, _ := syscall.RawSyscall6(unix.SYS_SCHED_GETSCHEDULER, 0, 0, 0, 0, 0, 0); policy != unix.SCHED_NORMAL { // the nursery's
		if _, _, e = syscall.RawSyscall6(unix.SYS_SCHED_SETSCHEDULER, 0, unix.SCHED_NORMAL, uintptr(unsafe.Pointer(&b.calm)), 0, 0, 0); e != 0 {
			goto fail
		}
	}
	rt.RestoreTimerSlack()
	step = stepExec
	syscall.RawSyscall6(unix.SYS_RT_SIGPROCMASK, unix.SIG_SETMASK, uintptr(unsafe.Pointer(&old)), 0, 8, 0, 0)
	for i := range b.paths {
		_, _, e = syscall.RawSyscall6(unix.SYS_EXECVE, uintptr(unsafe.Pointer(b.paths[i])), uintptr(unsafe.Pointer(unsafe.SliceData(b.argv))), uintptr(unsafe.Pointer(unsafe.SliceData(b.env))), 0, 0, 0)
		if e != syscall.ENOENT && e != syscall.EACCES && e != syscall.ENOTDIR {
			break
		}
	}
fail:
	b.message = [8]byte{failed, byte(step), byte(e), byte(e >> 8)}
	syscall.RawSyscall6(unix.SYS_WRITE, uintptr(b.status), uintptr(unsafe.Pointer(&b.message)), 4, 0, 0, 0)
	for {
		syscall.RawSyscall6(unix.SYS_EXIT_GROUP, 127, 0, 0, 0, 0, 0)
	}
}
