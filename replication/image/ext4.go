package image

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// ioctls of linux/fs.h and linux/ext4.h, in the encoding of amd64, arm64 and riscv64.
const (
	ioctlFreeze   = 0xc0045877
	ioctlThaw     = 0xc0045878
	ioctlShutdown = 0x8004587d
	ioctlResize   = 0x40086610

	shutdownWithoutFlush = 2
)

// superblock is the part of ext4's superblock that matters here.
type superblock struct {
	size      int64
	hasErrors bool
}

func readSuperblock(device io.ReaderAt) (superblock, error) {
	const magic, stateErrors, feature64bit = 0xef53, 2, 0x80
	b := make([]byte, 1024)
	if _, err := device.ReadAt(b, 1024); err != nil {
		return superblock{}, fmt.Errorf("cannot read the superblock: %w", err)
	}
	le := binary.LittleEndian
	if le.Uint16(b[0x38:]) != magic {
		return superblock{}, errors.New(FileName + " does not contain an ext4 file system; it was left unchanged")
	}
	blocks := int64(le.Uint32(b[0x4:]))
	if le.Uint32(b[0x60:])&feature64bit != 0 {
		blocks |= int64(le.Uint32(b[0x150:])) << 32
	}
	return superblock{size: blocks << (10 + le.Uint32(b[0x18:])), hasErrors: le.Uint16(b[0x3a:])&stateErrors != 0}, nil
}

// fdPath names an open file of this process.
func fdPath(fd int) string { return "/proc/self/fd/" + strconv.Itoa(fd) }

// reopen turns an O_PATH descriptor of a directory into one that accepts ioctls.
func reopen(fd int) (int, error) {
	dir, err := unix.Open(fdPath(fd), unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	return dir, os.NewSyscallError("open", err)
}

func freeze(dir int) error {
	err := unix.IoctlSetInt(dir, ioctlFreeze, 0)
	if err == unix.EBUSY {
		return errors.New("another program has frozen the file system: thaw it with fsfreeze --unfreeze, and try again")
	}
	return os.NewSyscallError("FIFREEZE", err)
}

func thaw(dir int) error {
	if err := unix.IoctlSetInt(dir, ioctlThaw, 0); err != nil && err != unix.EINVAL { // EINVAL: it is not frozen
		return os.NewSyscallError("FITHAW", err)
	}
	return nil
}

// shutDown makes all further operations on a file system fail, and releases the processes that wait for it to be thawed. Nothing is flushed.
func shutDown(dir int) error {
	return errors.Join(os.NewSyscallError("EXT4_IOC_SHUTDOWN", unix.IoctlSetPointerInt(dir, ioctlShutdown, shutdownWithoutFlush)), thaw(dir))
}

func resize(dir int, size int64) error {
	blocks := uint64(size / blockSize)
	switch _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(dir), ioctlResize, uintptr(unsafe.Pointer(&blocks))); errno {
	case 0:
		return nil
	case unix.EPERM:
		return errors.New("the kernel refused to resize the file system, which requires the capability CAP_SYS_RESOURCE and a file system without errors")
	default:
		return os.NewSyscallError("EXT4_IOC_RESIZE_FS", errno)
	}
}

// errorCount returns how many errors the kernel has found in the file system on a device, or "" if that is not known.
func errorCount(device string) string {
	b, _ := os.ReadFile("/sys/fs/ext4/" + strings.TrimPrefix(device, "/dev/") + "/errors_count")
	return strings.TrimSpace(string(b))
}
