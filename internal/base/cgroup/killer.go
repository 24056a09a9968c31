package cgroup

import (
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/cgroup/rawdir"
)

// killDepth is how many levels of cgroups a Killer visits.
const killDepth = 16

// Killer replaces cgroup.kill, which Linux has only since 5.14. It allocates nothing, so the guard can use it.
type Killer struct {
	dirs [killDepth][1024]byte
	pids [4096]byte
}

// Kill freezes the cgroup of an open directory, sends SIGKILL to each member, and thaws it.
//
// Once the freeze is requested, no member returns to user space, so none can begin another fork. A fork that is under way fails
// when its process gets the signal, or else its child is born frozen and is listed by the next pass.
func (k *Killer) Kill(dir int) unix.Errno {
	freeze := rawdir.Open(dir, "cgroup.freeze", unix.O_WRONLY)
	if freeze < 0 {
		return unix.ENODEV // as cgroup.kill answers when the cgroup has been removed
	}
	defer rawdir.Close(freeze)
	errno := writeByte(freeze, '1')
	for range 3 {
		if e := k.signalTree(rawdir.Open(dir, ".", unix.O_DIRECTORY), 0); e != 0 {
			errno = e
		}
	}
	if e := writeByte(freeze, '0'); e != 0 {
		errno = e
	}
	return errno
}

// signalTree kills the members of a cgroup and of those below it, and closes dir.
func (k *Killer) signalTree(dir, depth int) unix.Errno {
	if dir < 0 {
		return 0 // removed in the meantime
	}
	defer rawdir.Close(dir)
	if depth == killDepth {
		return unix.ELOOP
	}
	errno := k.signalMembers(dir)
	for entries := rawdir.Read(dir, k.dirs[depth][:]); entries.Next(); {
		if entries.IsDir {
			if e := k.signalTree(rawdir.Open(dir, entries.Name, unix.O_DIRECTORY), depth+1); e != 0 {
				errno = e
			}
		}
	}
	return errno
}

func (k *Killer) signalMembers(dir int) (errno unix.Errno) {
	procs := rawdir.Open(dir, "cgroup.procs", unix.O_RDONLY)
	if procs < 0 {
		return 0
	}
	defer rawdir.Close(procs)
	for pid := 0; ; {
		n, _, e := unix.RawSyscall(unix.SYS_READ, uintptr(procs), uintptr(unsafe.Pointer(&k.pids)), uintptr(len(k.pids)))
		if e != 0 || n == 0 {
			return errno
		}
		for _, c := range k.pids[:n] {
			if c != '\n' {
				pid = pid*10 + int(c-'0')
				continue
			}
			if pid > 0 { // a member in a foreign pid namespace is listed as 0
				if _, _, e := unix.RawSyscall(unix.SYS_KILL, uintptr(pid), uintptr(unix.SIGKILL), 0); e != 0 && e != unix.ESRCH {
					errno = e
				}
			}
			pid = 0
		}
	}
}

func writeByte(fd int, c byte) unix.Errno {
	_, _, e := unix.RawSyscall6(unix.SYS_PWRITE64, uintptr(fd), uintptr(unsafe.Pointer(&c)), 1, 0, 0, 0)
	return e
}
