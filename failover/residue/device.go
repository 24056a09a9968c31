package residue

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/boottime"
	"github.com/hanode/hanode/internal/base/mounts"
)

// device identifies a block device in the kernel. A name cannot do that: udev removes and retargets links while a device stays mounted.
type device struct {
	Node   string `json:"node"` // without symbolic links
	Number uint64 `json:"number"`
	Sysfs  uint64 `json:"sysfs"` // the inode of its directory, which tells it from a later device with this number; 0: unknown
	Boot   string `json:"boot"`
}

// findDevice returns the block device that has a name now.
func findDevice(name string) (*device, error) {
	var st unix.Stat_t
	node, err := filepath.EvalSymlinks(name)
	if err != nil {
		node = name // Stat says why
	}
	if err := unix.Stat(node, &st); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	if st.Mode&unix.S_IFMT != unix.S_IFBLK {
		return nil, fmt.Errorf("%s is not a block device", name)
	}
	return newDevice(node, uint64(st.Rdev)), nil
}

func newDevice(node string, number uint64) *device {
	d := &device{Node: node, Number: number}
	d.Boot, _ = boottime.BootID() // an unknown boot counts as the current one
	if st := new(unix.Stat_t); unix.Stat(d.sysfsDir(), st) == nil {
		d.Sysfs = st.Ino
	}
	return d
}

func (d *device) sysfsDir() string {
	return fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(d.Number), unix.Minor(d.Number))
}

// numberOf returns the number of the block device behind a mount, or 0.
func numberOf(m mounts.Mount) uint64 {
	if m.Type == "btrfs" { // its mounts have anonymous device numbers
		if d, err := findDevice(m.Source); err == nil {
			return d.Number
		}
	}
	var major, minor uint32
	if _, err := fmt.Sscanf(m.Dev, "%d:%d", &major, &minor); err != nil || major == 0 {
		return 0
	}
	return unix.Mkdev(major, minor)
}

// is reports whether both are known, and are the same device.
func (d *device) is(other *device) bool {
	return d != nil && other != nil && d.Number == other.Number && !d.replaced() && !other.replaced()
}

// replaced reports whether the machine has rebooted, or the kernel has given the number to another device.
func (d *device) replaced() bool {
	now := newDevice(d.Node, d.Number)
	return d.Boot != "" && now.Boot != "" && d.Boot != now.Boot || d.Sysfs != 0 && now.Sysfs != 0 && d.Sysfs != now.Sysfs
}

// errInUse is in the error about a device that the kernel has not released.
var errInUse = errors.New("is still in use, for example in a container's mount namespace")

// confirmReleased opens the device exclusively. That fails while its file system is in use anywhere, also in another mount namespace or after
// a lazy unmount.
func (d *device) confirmReleased() error {
	if d.replaced() {
		return nil
	}
	node := d.Node
	if now, _ := findDevice(node); !d.is(now) {
		node = "/dev/.hanode-" + rand.Text()
		if err := unix.Mknod(node, unix.S_IFBLK|0o600, int(d.Number)); err != nil {
			return fmt.Errorf("the device file %s is gone, and creating a temporary one failed: %w", d.Node, err)
		}
		defer os.Remove(node)
	}
	switch fd, err := unix.Open(node, unix.O_RDONLY|unix.O_EXCL|unix.O_CLOEXEC, 0); err {
	case nil:
		return unix.Close(fd)
	case unix.EBUSY:
		return fmt.Errorf("%s %w", d.Node, errInUse)
	case unix.ENXIO, unix.ENODEV: // the kernel looks for a holder before it asks the driver, so an offline disk that is mounted gives EBUSY
		return nil
	default:
		return fmt.Errorf("cannot open %s: %w", d.Node, err)
	}
}
