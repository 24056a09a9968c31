package residue

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
)

// superblockWait bounds the read of a superblock, which blocks while a SAN has no path.
const superblockWait = time.Second

// TypeError says that a disk does not have the type of file system that the spec names.
type TypeError struct {
	Device, Want string
	Found        string // "": none that a disk block supports
}

func (e *TypeError) Error() string {
	if e.Found == "" {
		return fmt.Sprintf("%s has no %s file system", e.Device, e.Want)
	}
	return fmt.Sprintf("%s has a file system of type %s, not %s", e.Device, e.Found, e.Want)
}

// Remedy says what to do about it.
func (e *TypeError) Remedy() string {
	if e.Found == "" {
		return "check that the spec names the right device. If it does, create the file system on one node"
	}
	return fmt.Sprintf("write type = %q, or correct the device", e.Found)
}

// CheckType compares the type of a disk with its superblock. It returns nil if the device cannot be read, because the standby of an
// active/passive array may not be allowed to read it.
func CheckType(d *cluster.DiskSpec) *TypeError {
	head := awaitHead(d.Device)
	if head == nil {
		return nil
	}
	types := mountableAs(head)
	if slices.Contains(types, d.Type) {
		return nil
	}
	return &TypeError{Device: d.Device, Want: d.Type, Found: append(types, "")[0]}
}

// UUID returns the UUID of a disk's file system, or "" if the device cannot be read or has another type.
func UUID(d *cluster.DiskSpec) string {
	head := awaitHead(devicePath(d.Device))
	if head == nil || !slices.Contains(mountableAs(head), d.Type) {
		return ""
	}
	id := head[map[string]int{"xfs": 0x20, "btrfs": 64<<10 + 0x20, "ext3": 1024 + 0x68, "ext4": 1024 + 0x68}[d.Type]:]
	return fmt.Sprintf("%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:16])
}

func awaitHead(device string) []byte {
	read := make(chan []byte, 1)
	go func() { read <- readHead(device) }()
	select {
	case head := <-read:
		return head
	case <-time.After(superblockWait):
		return nil
	}
}

// readHead returns the beginning of a device, or nil. It bypasses the page cache: while another node writes to the disk, cached blocks become
// stale, and a later mount on this node must not find them.
func readHead(device string) []byte {
	fd, err := unix.Open(device, unix.O_RDONLY|unix.O_DIRECT|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil
	}
	defer unix.Close(fd)
	aligned, err := unix.Mmap(-1, 0, 128<<10, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return nil
	}
	defer unix.Munmap(aligned)
	if n, _ := unix.Pread(fd, aligned, 0); n != len(aligned) {
		return nil
	}
	return bytes.Clone(aligned)
}

// mountableAs returns the types with which the file system that begins with head can be mounted.
func mountableAs(head []byte) (types []string) {
	if bytes.HasPrefix(head, []byte("XFSB")) {
		types = append(types, "xfs")
	}
	if bytes.HasPrefix(head[64<<10+0x40:], []byte("_BHRfS_M")) {
		types = append(types, "btrfs")
	}
	if super := head[1024:]; binary.LittleEndian.Uint16(super[0x38:]) == 0xef53 {
		const hasJournal, ext3Incompatible = 0x4, 0x2 | 0x4 | 0x10 // filetype, needs_recovery, meta_bg
		types = append(types, "ext4")
		if binary.LittleEndian.Uint32(super[0x5c:])&hasJournal != 0 && binary.LittleEndian.Uint32(super[0x60:])&^ext3Incompatible == 0 {
			types = append(types, "ext3")
		}
	}
	return types
}
