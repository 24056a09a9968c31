// Package rawdir reads directories of /proc and cgroupfs without allocating, for the guard.
package rawdir

import (
	"bytes"
	"encoding/binary"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Open opens a name of at most 255 bytes relative to a directory, and returns -1 on any error.
func Open[Name string | []byte](dir int, name Name, flags int) int {
	var path [256]byte
	copy(path[:len(path)-1], name)
	fd, _, e := unix.RawSyscall6(unix.SYS_OPENAT, uintptr(dir), uintptr(unsafe.Pointer(&path)), uintptr(flags|unix.O_CLOEXEC), 0, 0, 0)
	if e != 0 {
		return -1
	}
	return int(fd)
}

// Close closes a descriptor of Open.
func Close(fd int) { unix.RawSyscall(unix.SYS_CLOSE, uintptr(fd), 0, 0) }

// Entries iterates over a directory.
type Entries struct {
	Name  []byte // valid until the next call of Next
	IsDir bool

	fd       int
	buf      []byte
	at, size int
}

// Read starts at the descriptor's current position. buf must hold at least 512 bytes.
func Read(fd int, buf []byte) Entries { return Entries{fd: fd, buf: buf} }

// Next moves to the next entry other than "." and "..". It returns false at the end and on an error.
func (d *Entries) Next() bool {
	const lengthAt, typeAt, nameAt = 16, 18, 19 // struct linux_dirent64
	for {
		if d.at >= d.size {
			n, _, e := unix.RawSyscall(unix.SYS_GETDENTS64, uintptr(d.fd), uintptr(unsafe.Pointer(&d.buf[0])), uintptr(len(d.buf)))
			if e != 0 || n == 0 {
				return false
			}
			d.at, d.size = 0, int(n)
		}
		entry := d.buf[d.at:d.size]
		d.at += int(binary.NativeEndian.Uint16(entry[lengthAt:]))
		d.Name, d.IsDir = entry[nameAt:nameAt+bytes.IndexByte(entry[nameAt:], 0)], entry[typeAt] == unix.DT_DIR
		if string(d.Name) != "." && string(d.Name) != ".." {
			return true
		}
	}
}

// Number parses a decimal name, and returns 0 for any other.
func Number(name []byte) (n int) {
	for _, c := range name {
		if c < '0' || c > '9' {
			return 0
		}
		n = n*10 + int(c-'0')
	}
	return n
}
