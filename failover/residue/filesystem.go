package residue

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/mounts"
)

// devicePath translates the ways in which mount(8) can name a device to the links of udev.
func devicePath(name string) string {
	for prefix, by := range map[string]string{"-U": "uuid", "--uuid": "uuid", "UUID=": "uuid", "PARTUUID=": "partuuid",
		"-L": "label", "--label": "label", "LABEL=": "label", "PARTLABEL=": "partlabel"} {
		if id, ok := strings.CutPrefix(name, prefix); ok {
			return "/dev/disk/by-" + by + "/" + strings.Trim(id, ` ="`)
		}
	}
	return name
}

// deviceOf returns the block device that a process mounts with the agent Filesystem, or nil.
func deviceOf(p *cluster.ProcessSpec) *device {
	if p.OCF != "heartbeat:Filesystem" {
		return nil
	}
	d, _ := findDevice(devicePath(p.Params["device"])) // it may be an NFS export, or a volume that is not activated here
	return d
}

// FindAgentMounts returns an error if the device of a Filesystem agent is mounted on this node. The agent's own probe looks only at its
// directory. Cluster file systems may be mounted on several nodes.
func FindAgentMounts(processes ...*cluster.ProcessSpec) error {
	for _, p := range processes {
		d := deviceOf(p)
		if d == nil {
			continue
		}
		if found, err := mountsOf(d, ""); err != nil {
			return err
		} else if len(found) > 0 && found[0].Type != "gfs2" && found[0].Type != "ocfs2" {
			return fmt.Errorf("%s is mounted on %s, but %w", p.Params["device"], found[0].Point, ErrForeign)
		}
	}
	return nil
}

// FindHiddenMounts returns an error if the kernel has one of a service's file systems mounted, even if the mount table does not show it.
// It reads sysfs, because an exclusive open could make a concurrent mount fail.
func FindHiddenMounts(sv *cluster.ServiceSpec) error {
	for _, fs := range sv.FileSystems() {
		if mountedInKernel(fs.Device) != nil {
			return fmt.Errorf("%s %w, but %w", fs.Device, errInUse, ErrForeign)
		}
	}
	return nil
}

// mountedInKernel returns the named device if it is mounted in any namespace, and otherwise nil.
func mountedInKernel(name string) *device {
	d, err := findDevice(devicePath(name))
	if err != nil {
		return nil
	}
	dir, _ := os.Readlink(d.sysfsDir())
	for _, driver := range []string{"ext4", "xfs", "btrfs/*/devices"} {
		if found, _ := filepath.Glob("/sys/fs/" + driver + "/" + filepath.Base(dir)); dir != "" && len(found) > 0 {
			return d
		}
	}
	return nil
}

// initialPIDNamespace is PROC_PID_INIT_INO, as the link in /proc shows it.
const initialPIDNamespace = "pid:[4026531836]"

// FindHiddenMountsHere is FindHiddenMounts for a service that may be active on another node. It omits what the mount table shows.
// Nodes in containers may share a kernel, so a mount counts there only if a process of this node has it.
func FindHiddenMountsHere(sv *cluster.ServiceSpec) error {
	for _, fs := range sv.FileSystems() {
		d := mountedInKernel(fs.Device)
		if d == nil || d.mountedFor("/proc/self") {
			continue
		}
		dirs, _ := filepath.Glob("/proc/[0-9]*") // the pattern is valid
		seen := map[string]bool{}
		for _, dir := range dirs {
			ns, _ := os.Readlink(dir + "/ns/mnt") // the process may have exited
			if !seen[ns] && d.mountedFor(dir) {
				return fmt.Errorf("%s is mounted in the mount namespace of process %s, but %w", fs.Device, filepath.Base(dir), ErrForeign)
			}
			seen[ns] = true
		}
		if ns, _ := os.Readlink("/proc/self/ns/pid"); ns == initialPIDNamespace {
			return FindHiddenMounts(sv)
		}
	}
	return nil
}

// mountedFor reports whether the mount table of a process, given as its directory in /proc, lists the device.
func (d *device) mountedFor(proc string) bool {
	table, _ := os.ReadFile(proc + "/mountinfo") // the process may have exited
	return slices.ContainsFunc(mounts.Parse(string(table)), func(m mounts.Mount) bool { return numberOf(m) == d.Number })
}
