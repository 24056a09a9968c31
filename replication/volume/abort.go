package volume

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/mounts"
)

// preparePoint makes sure that the mount point is an empty directory that nothing is mounted on, and makes it immutable, so that nothing can be
// written there while the volume is not mounted.
func preparePoint(path string) error {
	if err := os.MkdirAll(path, 0o755); err != nil {
		return fmt.Errorf("mount point %s: %w", path, err)
	}
	mounted, err := mountOf(path)
	if err != nil {
		return err
	}
	if mounted != nil {
		return fmt.Errorf("mount point %s is in use by %s: unmount it first", path, mounted.source)
	}
	names, err := os.ReadDir(path)
	if err != nil {
		return fmt.Errorf("mount point %s: %w", path, err)
	}
	if len(names) > 0 {
		return fmt.Errorf("mount point %s is not empty (%s, …), and the volume would hide its contents: move them elsewhere. Only a volume that has no data on any node can take them over, with `hanode volume adopt`", path, names[0].Name())
	}
	d, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("mount point %s: %w", path, err)
	}
	defer d.Close()
	const immutable = 0x10
	flags, err := unix.IoctlGetUint32(int(d.Fd()), unix.FS_IOC_GETFLAGS)
	if err != nil || flags&immutable != 0 {
		return nil // the file system has no such flag: nothing but the permissions protects the mount point
	}
	unix.IoctlSetPointerInt(int(d.Fd()), unix.FS_IOC_SETFLAGS, int(flags|immutable))
	return nil
}

// mountInfo is a mount that somebody may hold something of.
type mountInfo struct {
	id     int
	dev    string // major:minor
	source string
	moved  bool // there may be descriptors of an earlier mount of the same file system
}

// devHex is the device as it stands in /proc/PID/maps.
func (m *mountInfo) devHex() []byte {
	major, minor, _ := strings.Cut(m.dev, ":")
	maj, _ := strconv.Atoi(major)
	mnr, _ := strconv.Atoi(minor)
	return fmt.Appendf(nil, " %02x:%02x ", maj, mnr)
}

// mountOf returns what is mounted exactly on path, nil if nothing is.
func mountOf(path string) (*mountInfo, error) {
	all, err := mountsOn(path)
	if len(all) == 0 {
		return nil, err
	}
	return &all[len(all)-1], nil
}

// mountsOn lists what is mounted exactly on path, one over the other.
func mountsOn(path string) (all []mountInfo, err error) {
	list, err := mounts.List()
	for _, m := range list {
		if m.Point == filepath.Clean(path) {
			all = append(all, mountInfo{id: m.ID, dev: m.Dev, source: m.Source})
		}
	}
	return all, err
}

// pin returns what is mounted exactly on path, nil if nothing is, and keeps it in being until unpin. The kernel gives the number and the device of a
// mount that is gone to the next one at once, which may be anybody's. It asks nobody below the mount.
func pin(path string) (m *mountInfo, unpin func(), err error) {
	fd, err := unix.Open(path, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if errors.Is(err, unix.ENOENT) {
		return nil, nil, nil
	}
	if err != nil {
		return nil, nil, fmt.Errorf("cannot open the mount at %s: %w", path, err)
	}
	all, err := mountsOn(path)
	for i := range all {
		if isIn(fd, all[i].idLine()) {
			return &all[i], func() { unix.Close(fd) }, nil
		}
	}
	unix.Close(fd)
	return nil, nil, err
}

// idLine is how the mount stands in /proc/PID/fdinfo.
func (m *mountInfo) idLine() []byte { return fmt.Appendf(nil, "\nmnt_id:\t%d\n", m.id) }

// isIn says whether an own descriptor is of that mount.
func isIn(fd int, mount []byte) bool {
	b, err := os.ReadFile(fmt.Sprintf("/proc/self/fdinfo/%d", fd))
	return err == nil && bytes.Contains(b, mount)
}

// Holder is a process that still has files, mappings or its working directory below an aborted mount.
type Holder struct {
	PID  int
	Name string
	What string
	Gone bool // it was killed, or has let go by itself
}

// Abort is deposition (D11): from now on every request gets EIO, the connection is aborted, so that requests that wait end too, and the mount
// goes. It returns the processes that hold something below it; with kill they are killed, because a mapping goes
// on showing what the kernel has of the file. Operations in flight are ended by the Log, which must have been told first. It may be called more than once.
func (v *FS) Abort(kill bool) ([]Holder, error) { return v.abort(kill, true) }

// Shut is Abort, and leaves the dead mount where it is: whoever looks there gets an error. A program that is about to be killed would take the bare mount point
// for a volume without files, and tell its clients so. Whoever starts the next server unmounts it, when the programs have ended.
func (v *FS) Shut(kill bool) ([]Holder, error) { return v.abort(kill, false) }

func (v *FS) abort(kill, unmount bool) ([]Holder, error) {
	v.roleMu.Lock()
	v.role.Store(&role{Role: fenced, epoch: v.role.Load().epoch, since: ^cluster.Epoch(0)})
	v.roleMu.Unlock()
	if simulated.Load() != nil {
		return nil, v.server.Unmount()
	}
	v.place.leave(v.cfg.Mount)
	m, unpin, err := pin(v.cfg.Mount)
	if m == nil {
		return nil, err
	}
	defer unpin()
	if !v.place.isOurs(m) { // somebody has mounted his own there
		return nil, nil
	}
	// MNT_FORCE aborts the connection (what writing to its `abort` file under /sys/fs/fuse would do). The mount itself stays, as it is held.
	var errs []error
	if err := unix.Unmount(v.cfg.Mount, unix.MNT_FORCE); err != nil && !errors.Is(err, unix.EBUSY) {
		errs = append(errs, fmt.Errorf("cannot abort the mount at %s: %w", v.cfg.Mount, err))
	}
	holders := findHolders(m)
	if kill {
		for i := range holders {
			holders[i].Gone = m.killHolder(holders[i].PID)
		}
	}
	if left, err := topOf(v.cfg.Mount); (unmount || v.place.above) && err == nil && left != nil && left.id == m.id {
		if err := unix.Unmount(v.cfg.Mount, unix.MNT_DETACH); err != nil {
			errs = append(errs, fmt.Errorf("cannot unmount %s: %w", v.cfg.Mount, err))
		}
	}
	for _, h := range holders {
		v.logger.Warn("a process is still using an aborted mount", "pid", h.PID, "name", h.Name, "what", h.What, "killed", h.Gone)
	}
	return holders, errors.Join(errs...)
}

// findHolders looks through /proc. It stats nothing below the mount.
func findHolders(m *mountInfo) (out []Holder) {
	procs, err := os.ReadDir("/proc")
	if err != nil {
		return nil
	}
	for _, p := range procs {
		pid, err := strconv.Atoi(p.Name())
		if err != nil || pid == os.Getpid() {
			continue
		}
		what := m.heldBy(pid)
		if what == "" {
			continue
		}
		name, _ := os.ReadFile(filepath.Join("/proc", p.Name(), "comm"))
		out = append(out, Holder{PID: pid, Name: strings.TrimSpace(string(name)), What: what})
	}
	return out
}

// heldBy says what a process has of the mount, "" if nothing. The mount must be pinned.
func (m *mountInfo) heldBy(pid int) string {
	proc, id := filepath.Join("/proc", strconv.Itoa(pid)), m.idLine()
	fds, _ := os.ReadDir(filepath.Join(proc, "fdinfo"))
	for _, fd := range fds {
		if b, err := os.ReadFile(filepath.Join(proc, "fdinfo", fd.Name())); err == nil && bytes.Contains(b, id) || m.moved && m.holds(filepath.Join(proc, "fd", fd.Name())) {
			return "file descriptor " + fd.Name()
		}
	}
	if maps, err := os.ReadFile(filepath.Join(proc, "maps")); err == nil && bytes.Contains(maps, m.devHex()) {
		return "mapping"
	}
	for _, link := range []string{"cwd", "root"} {
		// An O_PATH descriptor says in which mount the directory is, and asks nobody below it.
		fd, err := unix.Open(filepath.Join(proc, link), unix.O_PATH|unix.O_CLOEXEC, 0)
		if err != nil {
			continue
		}
		in := isIn(fd, id)
		unix.Close(fd)
		if in {
			return link
		}
	}
	return ""
}

// killHolder sends SIGKILL to a process that still holds something of the mount, and says whether it has ended, or let go, within two seconds.
func (m *mountInfo) killHolder(pid int) bool {
	fd, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return errors.Is(err, unix.ESRCH)
	}
	defer unix.Close(fd)
	if m.heldBy(pid) == "" {
		return true // or the number is another process' by now
	}
	if err := unix.PidfdSendSignal(fd, syscall.SIGKILL, nil, 0); err != nil {
		return errors.Is(err, unix.ESRCH)
	}
	for deadline := time.Now().Add(2 * time.Second); ; {
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, int(max(time.Until(deadline).Milliseconds(), 0)))
		if err != unix.EINTR {
			return n > 0
		}
	}
}
