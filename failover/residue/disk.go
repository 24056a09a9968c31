package residue

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/base/mounts"
)

// ErrForeign is in the error about a mount or another resource that the ledger does not list.
var ErrForeign = errors.New("not by hanode for this service")

// disk is a shared disk in a record.
type disk struct {
	cluster.DiskSpec
	Mounted *device `json:"mounted,omitempty"` // nil in a record of a version that knew only the name
}

// identify finds the device of a disk that was recorded only by its name. What is mounted on its path takes precedence over that name.
func (d *disk) identify() error {
	found, err := mountsOf(nil, mountPoint(&d.DiskSpec))
	if err != nil {
		return err
	}
	if len(found) > 0 && found[0].Point == mountPoint(&d.DiskSpec) && numberOf(found[0]) != 0 {
		d.Mounted = newDevice(found[0].Source, numberOf(found[0]))
		return nil
	}
	d.Mounted, err = findDevice(d.Device)
	return err
}

// isMounted reports whether the recorded device is mounted on the disk's path.
func (d *disk) isMounted() (bool, error) {
	found, err := mountsOf(d.Mounted, "")
	return slices.ContainsFunc(found, func(m mounts.Mount) bool { return m.Point == mountPoint(&d.DiskSpec) }), err
}

// serves reports whether a recorded disk can stay in use for a disk of the spec. While it is mounted, its name may point anywhere.
func (d *disk) serves(next cluster.DiskSpec) bool {
	if d.Device != next.Device || d.Path != next.Path {
		return false
	}
	mounted, _ := d.isMounted() // after an error, the name decides
	named, _ := findDevice(d.Device)
	return mounted || d.Mounted.is(named)
}

func within(top, path string) bool { return path == top || strings.HasPrefix(path, top+"/") }

// mountPoint resolves symbolic links in the parent of a disk's path, as the mount table does. It never touches the mounted file system.
func mountPoint(d *cluster.DiskSpec) string {
	if parent, err := filepath.EvalSymlinks(filepath.Dir(d.Path)); err == nil {
		return filepath.Join(parent, filepath.Base(d.Path))
	}
	return d.Path
}

// mountsOf returns the mounts of a device, and all mounts at and below point. Either may be omitted.
func mountsOf(d *device, point string) ([]mounts.Mount, error) {
	all, err := mounts.List()
	return slices.DeleteFunc(all, func(m mounts.Mount) bool {
		return !(d != nil && numberOf(m) == d.Number || point != "" && within(point, m.Point))
	}), err
}

// CheckDisk returns why this node could not mount a disk for a service. It changes nothing, and does not open the device.
func CheckDisk(stateDir, service string, d *cluster.DiskSpec) error {
	named, err := findDevice(d.Device)
	if err != nil {
		return err
	}
	before := recorded(stateDir, service, d)
	found, err := mountsOf(named, mountPoint(d))
	if err != nil || before || recorded(stateDir, service, d) {
		return err
	}
	if len(found) > 0 {
		return fmt.Errorf("%s is mounted on %s, but %w", found[0].Source, found[0].Point, ErrForeign)
	}
	if info, err := os.Lstat(d.Path); err == nil && !info.IsDir() {
		return pathError{d.Path, info.Mode()&os.ModeSymlink != 0}
	}
	return nil
}

// pathError says that the path of a disk cannot be a mount point.
type pathError struct {
	path string
	link bool
}

func (e pathError) Error() string {
	if e.link {
		return e.path + " is a symbolic link"
	}
	return e.path + " is not a directory"
}

func (e pathError) Remedy() string {
	if e.link {
		return "set path to the directory that the link points to"
	}
	return "move that file away, or choose another path"
}

// recorded reports whether the ledger lists the device of a disk.
func recorded(stateDir, service string, d *cluster.DiskSpec) bool {
	r, err := read(stateDir, service)
	return err == nil && slices.ContainsFunc(r.Disks, func(e disk) bool { return e.Device == d.Device })
}

// mount mounts a disk unless it is mounted. It returns only when mount(8) has exited, so nothing is mounted later.
func mount(ctx context.Context, d *disk, group *cgroup.Group) error {
	mounted, err := d.isMounted()
	if err != nil || mounted {
		return err
	}
	if err := os.MkdirAll(d.Path, 0o755); err != nil {
		return err
	}
	options := strings.Join(append([]string{"nosuid", "nodev"}, d.Options...), ",")
	p := launch.Program{Argv: []string{"mount", "-t", d.Type, "-o", options, d.Mounted.Node, d.Path}, Env: launch.BaseEnv("", "")}
	if group != nil && group.Cgroups() {
		if p.Cgroup, err = group.Sub("@mount"); err != nil { // no process can have this name
			return err
		}
		defer p.Cgroup.Remove()
	}
	ctx, cancel := context.WithTimeout(ctx, d.Timeout)
	defer cancel()
	return launch.Succeed(ctx, p)
}

// ownMounts returns the mounts that a cleanup may remove. Those outside the disk's path count only while the disk is mounted there. After a
// reboot, a name such as /dev/sdb can belong to another disk, whose users must not be killed.
func ownMounts(found []mounts.Mount, point string) []mounts.Mount {
	return slices.DeleteFunc(slices.Clone(found), func(m mounts.Mount) bool {
		return !within(point, m.Point) && !slices.ContainsFunc(found, func(at mounts.Mount) bool { return at.Point == point && at.Dev == m.Dev })
	})
}

// unmount removes all mounts of a disk, and confirms that the kernel has released the device.
func unmount(ctx context.Context, d *disk, log *slog.Logger) error {
	ctx, cancel := context.WithTimeout(ctx, d.Timeout)
	defer cancel()
	used, point := d.Mounted, mountPoint(&d.DiskSpec)
	if named, err := findDevice(d.Device); err == nil && used.replaced() {
		used = named // /etc/fstab may have mounted it again
	}
	found, err := mountsOf(used, point)
	if err != nil {
		return err
	}
	for _, m := range slices.Backward(ownMounts(found, point)) {
		if err := launch.Succeed(ctx, launch.Program{Argv: []string{"umount", "--no-canonicalize", m.Point}, Env: launch.BaseEnv("", "")}); err != nil {
			killUsers(m.Point, log)
			return err
		}
	}
	return used.confirmReleased()
}

// killUsers kills the processes of this mount namespace that keep a mount busy, because the alternative is to power off the node. It reads
// only links in /proc, so a hanging file system does not block it.
func killUsers(point string, log *slog.Logger) {
	own, err := os.Readlink("/proc/self/ns/mnt")
	if err != nil {
		return
	}
	dirs, _ := filepath.Glob("/proc/[0-9]*") // the pattern is valid
	for _, dir := range dirs {
		pid, _ := strconv.Atoi(filepath.Base(dir))
		if ns, _ := os.Readlink(dir + "/ns/mnt"); ns != own || pid <= 1 || pid == os.Getpid() {
			continue
		}
		fd, err := unix.PidfdOpen(pid, 0) // before the check, so that a reused PID is not killed
		if err != nil {
			continue
		}
		if uses(dir, point) {
			name, _ := os.ReadFile(dir + "/comm")
			log.Warn("killing a process that keeps a shared disk busy", "path", point, "pid", pid, "command", launch.Line(name, 20), "err", unix.PidfdSendSignal(fd, unix.SIGKILL, nil, 0))
		}
		unix.Close(fd)
	}
}

func uses(proc, point string) bool {
	links := []string{proc + "/cwd", proc + "/root", proc + "/exe"}
	for _, sub := range []string{proc + "/fd/", proc + "/map_files/"} {
		entries, _ := os.ReadDir(sub) // the process may have exited
		for _, e := range entries {
			links = append(links, sub+e.Name())
		}
	}
	return slices.ContainsFunc(links, func(link string) bool {
		target, err := os.Readlink(link)
		return err == nil && within(point, target)
	})
}
