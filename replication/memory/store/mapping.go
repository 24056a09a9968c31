package store

import (
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// huge is the size of a huge page. Memory that comes as such pages costs one page fault for 512 of the others, which makes the first image of a region several times quicker
// where faults are dear: 13 µs each were measured in a virtual machine under PVM.
const huge = 2 << 20

// madvCollapse see madvise(2); since Linux 6.1. It needs no setting of the system, and a file that has a name when it is mapped.
const madvCollapse = 25

// mapFD maps the first size bytes of a file so that huge pages fit.
func mapFD(fd int, size uint64) ([]byte, error) {
	var at unsafe.Pointer
	flags := unix.MAP_SHARED
	if size >= huge {
		unit := uintptr(os.Getpagesize()) // up to 64 KiB on arm64, and munmap takes whole ones
		end := (uintptr(size) + unit - 1) / unit * unit
		room, err := unix.MmapPtr(-1, 0, nil, end+huge, unix.PROT_NONE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS|unix.MAP_NORESERVE)
		if err != nil {
			return nil, err
		}
		before := -uintptr(room) % huge
		at, flags = unsafe.Add(room, before), flags|unix.MAP_FIXED
		if before > 0 {
			unix.MunmapPtr(room, before)
		}
		unix.MunmapPtr(unsafe.Add(at, end), huge-before)
	}
	p, err := unix.MmapPtr(fd, 0, at, uintptr(size), unix.PROT_READ|unix.PROT_WRITE, flags)
	if err != nil {
		return nil, err
	}
	return unsafe.Slice((*byte)(p), size), nil
}

func unmap(m []byte) { unix.MunmapPtr(unsafe.Pointer(&m[0]), uintptr(len(m))) }

// gather gives the whole huge pages between two places of a mapped file their memory, at most Spare: to fill fresh memory with zeros takes a virtual machine up to 2 ms a MiB, and somebody waits. What is
// missing afterwards gets ordinary pages from reserve.
func gather(f *os.File, m []byte, from, to uint64) {
	from, to = (from+huge-1)/huge*huge, min(to, from+Spare, uint64(len(m)))/huge*huge
	for at := from; at < to; at += huge { // what is all hole is not gathered
		if unix.Fallocate(int(f.Fd()), 0, int64(at), page) != nil {
			return
		}
	}
	if from < to {
		unix.Madvise(m[from:to], madvCollapse)
	}
}
