package lineage

import (
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/cgroup/rawdir"
)

// Hunter kills processes by their mark. The guard uses it for processes that left their cgroup while the daemon was not looking.
// Its methods allocate nothing.
type Hunter struct {
	marks, moves, handled int
	dir                   [4096]byte
}

// HunterFiles is the number of descriptors that Tracker.Files returns.
const HunterFiles = 7

// NewHunter takes the descriptors of Tracker.Files. They must stay open.
func NewHunter(fds []int) *Hunter { return &Hunter{marks: fds[0], moves: fds[1], handled: fds[2]} }

// Needed reports whether a process of a watched cgroup has moved since the daemon last dealt with that cgroup.
func (h *Hunter) Needed(id uint64) bool { return counter(h.moves, id) != counter(h.handled, id) }

// Kill sends SIGKILL to every process whose mark names one of the cgroups. It scans twice, because a process can fork and exit
// between the listing and the signal. It reports whether it found a process that had not exited.
// A scan can take longer than a lease, so Kill calls between before it examines each process.
func (h *Hunter) Kill(ids []uint64, between func()) (found bool) {
	for range 2 {
		proc := rawdir.Open(unix.AT_FDCWD, "/proc", unix.O_DIRECTORY)
		if proc < 0 {
			return true
		}
		for entries := rawdir.Read(proc, h.dir[:]); entries.Next(); {
			if pid := rawdir.Number(entries.Name); pid > 0 {
				between()
				found = h.killIfMarked(pid, ids) || found
			}
		}
		rawdir.Close(proc)
	}
	return found
}

func (h *Hunter) killIfMarked(pid int, ids []uint64) bool {
	fd, _, e := unix.RawSyscall(unix.SYS_PIDFD_OPEN, uintptr(pid), 0, 0)
	if e != 0 {
		return false
	}
	defer rawdir.Close(int(fd))
	mark := markOf(h.marks, int(fd)).Path[0]
	for _, id := range ids {
		if id == mark {
			// Poll before the signal, because the process can exit as soon as it is killed.
			poll, now := unix.PollFd{Fd: int32(fd), Events: unix.POLLIN}, unix.Timespec{}
			exited, _, _ := unix.RawSyscall6(unix.SYS_PPOLL, uintptr(unsafe.Pointer(&poll)), 1, uintptr(unsafe.Pointer(&now)), 0, 0, 0)
			unix.RawSyscall6(unix.SYS_PIDFD_SEND_SIGNAL, fd, uintptr(unix.SIGKILL), 0, 0, 0, 0)
			return exited != 1
		}
	}
	return false
}

// lookup is BPF_MAP_LOOKUP_ELEM. It leaves value alone if there is no entry.
func lookup(m int, key, value unsafe.Pointer) {
	attr := struct {
		fd, _      uint32
		key, value unsafe.Pointer
		flags      uint64
	}{fd: uint32(m), key: key, value: value}
	unix.RawSyscall(unix.SYS_BPF, unix.BPF_MAP_LOOKUP_ELEM, uintptr(unsafe.Pointer(&attr)), unsafe.Sizeof(attr))
}

func counter(m int, id uint64) (n uint64) {
	lookup(m, unsafe.Pointer(&id), unsafe.Pointer(&n))
	return n
}

func markOf(marks, pidfd int) (m Mark) {
	key := int32(pidfd)
	lookup(marks, unsafe.Pointer(&key), unsafe.Pointer(&m))
	return m
}
