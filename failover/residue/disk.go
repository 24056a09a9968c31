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

// ErrForeignMount is in the error about a mount that the ledger does not list.
var ErrForeignMount = errors.New("not by hanode for this service")

// deviceNumber returns major:minor of a block device.
func deviceNumber(path string) (string, error) {
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	if st.Mode&unix.S_IFMT != unix.S_IFBLK {
		return "", fmt.Errorf("%s is not a block device", path)
	}
	return fmt.Sprintf("%d:%d", unix.Major(uint64(st.Rdev)), unix.Minor(uint64(st.Rdev))), nil
}

func within(top, path string) bool { return path == top || strings.HasPrefix(path, top+"/") }

// mountPoint resolves symbolic links in the parent of a disk's path, as the mount table does. It never touches the mounted file system.
func mountPoint(d *cluster.DiskSpec) string {
	if parent, err := filepath.EvalSymlinks(filepath.Dir(d.Path)); err == nil {
		return filepath.Join(parent, filepath.Base(d.Path))
	}
	return d.Path
}

// mountsOf returns the mounts of a disk's device. With covering, it adds all mounts at and below its path, which also finds the disk after
// its device has disappeared.
func mountsOf(d *cluster.DiskSpec, covering bool) ([]mounts.Mount, error) {
	all, err := mounts.List()
	number, _ := deviceNumber(d.Device)
	point := mountPoint(d)
	return slices.DeleteFunc(all, func(m mounts.Mount) bool {
		same := m.Dev == number
		if m.Type == "btrfs" && number != "" { // its mounts have anonymous device numbers
			source, _ := deviceNumber(m.Source)
			same = source == number
		}
		return !same && !(covering && within(point, m.Point))
	}), err
}

// CheckDisk returns why this node could not mount a disk for a service. It changes nothing, and does not open the device.
func CheckDisk(stateDir, service string, d *cluster.DiskSpec) error {
	if _, err := deviceNumber(d.Device); err != nil {
		return err
	}
	before := recorded(stateDir, service, d)
	found, err := mountsOf(d, true)
	if err != nil || before || recorded(stateDir, service, d) {
		return err
	}
	if len(found) > 0 {
		return fmt.Errorf("%s is mounted on %s, but %w", found[0].Source, found[0].Point, ErrForeignMount)
	}
	if info, err := os.Lstat(d.Path); err == nil && !info.IsDir() {
		return fmt.Errorf("%s is not a directory", d.Path)
	}
	return nil
}

// recorded reports whether the ledger lists the device of a disk.
func recorded(stateDir, service string, d *cluster.DiskSpec) bool {
	r, err := read(stateDir, service)
	return err == nil && slices.ContainsFunc(r.Disks, func(e cluster.DiskSpec) bool { return e.Device == d.Device })
}

// mount mounts a disk unless it is mounted. It returns only when mount(8) has exited, so nothing is mounted later.
func mount(ctx context.Context, d *cluster.DiskSpec, group *cgroup.Group) error {
	found, err := mountsOf(d, false)
	if err != nil || slices.ContainsFunc(found, func(m mounts.Mount) bool { return m.Point == mountPoint(d) }) {
		return err
	}
	if err := os.MkdirAll(d.Path, 0o755); err != nil {
		return err
	}
	options := strings.Join(append([]string{"nosuid", "nodev"}, d.Options...), ",")
	p := launch.Program{Argv: []string{"mount", "-t", d.Type, "-o", options, d.Device, d.Path}, Env: launch.BaseEnv("", "")}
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
func unmount(ctx context.Context, d *cluster.DiskSpec, log *slog.Logger) error {
	ctx, cancel := context.WithTimeout(ctx, d.Timeout)
	defer cancel()
	found, err := mountsOf(d, true)
	if err != nil {
		return err
	}
	for _, m := range slices.Backward(ownMounts(found, mountPoint(d))) {
		if err := launch.Succeed(ctx, launch.Program{Argv: []string{"umount", "--no-canonicalize", m.Point}, Env: launch.BaseEnv("", "")}); err != nil {
			killUsers(m.Point, log)
			return err
		}
	}
	// An exclusive open fails while the file system is in use anywhere: in another mount namespace, or after a lazy unmount.
	fd, err := unix.Open(d.Device, unix.O_RDONLY|unix.O_EXCL|unix.O_CLOEXEC, 0)
	switch {
	case err == nil:
		return unix.Close(fd)
	case errors.Is(err, unix.EBUSY):
		return fmt.Errorf("%s is still in use, for example in a container's mount namespace", d.Device)
	case errors.Is(err, unix.ENOENT), errors.Is(err, unix.ENXIO), errors.Is(err, unix.ENODEV):
		return nil // the device is gone, and so is its mount
	}
	return fmt.Errorf("cannot open %s: %w", d.Device, err)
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
