package sandbox

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/mounts"
)

// recreated are the directories of / that the sandbox does not get from this machine.
var recreated = []string{"proc", "sys", "dev", "run", "tmp"}

// diskTypes are the file systems that get an overlay of their own when they are mounted below a directory of /.
var diskTypes = []string{"ext2", "ext3", "ext4", "xfs", "btrfs", "zfs", "f2fs", "squashfs", "erofs", "overlay"}

// staging is where the root is assembled. No source lies there, and the mount is private to the thread.
const staging = "/sys"

// enterRoot moves the calling thread, which must be locked, into the root file system of the sandbox.
func enterRoot(c Config, p *plan) error {
	program, err := os.Open(cmp.Or(c.Program, "/proc/self/exe"))
	if err != nil {
		return err
	}
	defer program.Close()
	mounted, err := mounts.List()
	if err != nil {
		return err
	}
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		return fmt.Errorf("cannot create a mount namespace: %w", err)
	}
	unix.Umask(0o022)
	b := &builder{root: staging + "/root"}
	b.mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, "")
	b.mount("tmpfs", staging, "tmpfs", 0, "mode=700")
	b.tmpfs(b.root, 0, "mode=755")
	b.overlayMachine(mounted, c.Hide)
	b.kernelFiles()
	b.copyDirectories("/run", 3)
	b.install(program, p)
	trees := b.detachVolumes(c)
	defer func() {
		for _, fd := range trees {
			unix.Close(fd)
		}
	}()
	b.do(func() error { return os.Chdir(b.root) })
	b.do(func() error { return os.NewSyscallError("pivot_root", unix.PivotRoot(".", ".")) })
	b.do(func() error { return errors.Join(unix.Unmount(".", unix.MNT_DETACH), os.Chdir("/")) })

	// From here on, symbolic links resolve inside the sandbox.
	for _, dir := range c.Hide {
		if st, err := os.Stat(dir); err == nil && st.IsDir() {
			b.mount("tmpfs", dir, "tmpfs", unix.MS_NODEV|unix.MS_NOSUID, "mode=755")
		}
	}
	for i := range c.Services {
		for _, v := range c.Services[i].Volumes {
			fd, ok := trees[v.Path]
			if !ok {
				b.tmpfs(v.Path, unix.MS_NODEV|unix.MS_NOSUID, "mode=755")
				continue
			}
			b.mkdir(v.Path)
			b.do(func() error {
				return os.NewSyscallError("move_mount "+v.Path, unix.MoveMount(fd, "", unix.AT_FDCWD, v.Path, unix.MOVE_MOUNT_F_EMPTY_PATH|unix.MOVE_MOUNT_T_SYMLINKS))
			})
		}
	}
	if p.Systemd != "" {
		b.do(configureSystemd)
	}
	if b.err != nil {
		return fmt.Errorf("cannot build the file system of the sandbox: %w", b.err)
	}
	return nil
}

// builder carries out steps until one fails. A later step must never run after a failure: it could act on the machine's own files.
type builder struct {
	root   string
	layers int
	err    error
}

func (b *builder) do(step func() error) {
	if b.err == nil {
		b.err = step()
	}
}

func (b *builder) mkdir(dir string) { b.do(func() error { return os.MkdirAll(dir, 0o755) }) }

func (b *builder) mount(source, at, kind string, flags uintptr, options string) {
	b.do(func() error {
		return os.NewSyscallError(strings.TrimSpace("mount "+kind)+" on "+strings.TrimPrefix(at, b.root), unix.Mount(source, at, kind, flags, options))
	})
}

func (b *builder) tmpfs(at string, flags uintptr, options string) {
	b.mkdir(at)
	b.mount("tmpfs", at, "tmpfs", flags, options)
}

func (b *builder) bindReadOnly(source, at string, flags uintptr) {
	b.mount(source, at, "", unix.MS_BIND, "")
	b.mount("", at, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY|flags, "")
}

// overlay shows lower at another path, and stores what is written there below scratch.
func (b *builder) overlay(lower, at, scratch string) {
	b.layers++
	upper, work := filepath.Join(scratch, strconv.Itoa(b.layers), "upper"), filepath.Join(scratch, strconv.Itoa(b.layers), "work")
	b.mkdir(upper)
	b.mkdir(work)
	b.mkdir(at)
	b.do(func() error { return copyOwnerAndMode(lower, upper) })
	escape := strings.NewReplacer(`\`, `\\`, ":", `\:`, ",", `\,`).Replace
	options := "lowerdir=" + escape(lower) + ",upperdir=" + escape(upper) + ",workdir=" + escape(work) + ",index=off"
	// Without redirect_dir, which the kernel refuses in a container, renaming a directory fails with EXDEV.
	if b.err == nil && unix.Mount("overlay", at, "overlay", unix.MS_NODEV, options+",redirect_dir=on") != nil {
		b.mount("overlay", at, "overlay", unix.MS_NODEV, options)
	}
}

func copyOwnerAndMode(from, to string) error {
	st, err := os.Stat(from)
	if err != nil {
		return err
	}
	owner := st.Sys().(*syscall.Stat_t)
	return errors.Join(os.Chown(to, int(owner.Uid), int(owner.Gid)), os.Chmod(to, st.Mode()))
}

// overlayMachine shows the machine's disks. Writes go to memory, and count toward the limit of the sandbox.
//
// An overlay keeps its disk mounted, even after the machine has unmounted it. Hidden directories get none, because a shared disk
// must be free when its service moves to another node.
func (b *builder) overlayMachine(mounted []mounts.Mount, hide []string) {
	hide = slices.Clone(hide)
	for i, dir := range hide {
		if real, err := filepath.EvalSymlinks(dir); err == nil {
			hide[i] = real
		}
	}
	hidden := func(path string) bool {
		return slices.ContainsFunc(hide, func(dir string) bool { return filepath.IsAbs(dir) && strings.HasPrefix(path+"/", dir+"/") })
	}
	var top []os.DirEntry
	b.do(func() (err error) { top, err = os.ReadDir("/"); return err })
	var shown []string
	for _, e := range top {
		path := "/" + e.Name()
		own := slices.IndexFunc(mounted, func(m mounts.Mount) bool { return m.Point == path })
		switch {
		case slices.Contains(recreated, e.Name()):
		case e.Type() == fs.ModeSymlink:
			b.do(func() error {
				target, err := os.Readlink(path)
				return cmp.Or(err, os.Symlink(target, b.root+path))
			})
		case !e.IsDir():
		case hidden(path), own >= 0 && !slices.Contains(diskTypes, mounted[own].Type) && mounted[own].Type != "tmpfs":
			b.mkdir(b.root + path) // a network file system or a volume, which may hang
		default:
			b.overlay(path, b.root+path, staging)
			shown = append(shown, path+"/")
		}
	}
	var below []string
	for _, m := range mounted {
		if slices.Contains(diskTypes, m.Type) && m.Type != "overlay" && !hidden(m.Point) &&
			slices.ContainsFunc(shown, func(dir string) bool { return strings.HasPrefix(m.Point, dir) }) {
			below = append(below, m.Point)
		}
	}
	slices.Sort(below)
	for _, dir := range slices.Compact(below) {
		// A link on the way could lead out of the root, which has not been entered yet.
		real, err := filepath.EvalSymlinks(b.root + dir)
		if st, statErr := os.Stat(dir); b.err == nil && err == nil && real == b.root+dir && statErr == nil && st.IsDir() {
			b.overlay(dir, real, staging)
			b.err = nil // a file system that overlayfs refuses stays empty
		}
	}
}

// kernelFiles creates the directories that are not on a disk. The first process mounts /proc and /sys again for its own namespaces.
// The kernel permits that only if an instance is visible already, and makes the new /sys read-only because this one is.
func (b *builder) kernelFiles() {
	const plain = unix.MS_NOSUID | unix.MS_NODEV
	b.mkdir(b.root + "/proc")
	b.mount("proc", b.root+"/proc", "proc", plain|unix.MS_NOEXEC, "")
	b.mkdir(b.root + "/sys")
	b.mount("sysfs", b.root+"/sys", "sysfs", plain|unix.MS_NOEXEC|unix.MS_RDONLY, "")
	b.tmpfs(b.root+"/run", plain, "mode=755")
	b.tmpfs(b.root+"/tmp", plain, "mode=1777")
	b.tmpfs(b.root+"/dev", unix.MS_NOSUID, "mode=755")
	b.tmpfs(b.root+"/dev/shm", plain, "mode=1777")
	b.mkdir(b.root + "/dev/pts")
	b.mount("devpts", b.root+"/dev/pts", "devpts", unix.MS_NOSUID|unix.MS_NOEXEC, "newinstance,ptmxmode=0666,mode=0620,gid=5")
	for _, name := range []string{"null", "zero", "full", "random", "urandom", "tty"} {
		if _, err := os.Stat("/dev/" + name); err == nil {
			b.do(func() error { return os.WriteFile(b.root+"/dev/"+name, nil, 0o666) })
			b.bindReadOnly("/dev/"+name, b.root+"/dev/"+name, unix.MS_NOSUID) // it can be written, but its mode and owner cannot be changed
		}
	}
	for name, target := range map[string]string{"ptmx": "pts/ptmx", "fd": "/proc/self/fd", "stdin": "fd/0", "stdout": "fd/1", "stderr": "fd/2"} {
		b.do(func() error { return os.Symlink(target, b.root+"/dev/"+name) })
	}
}

// notCopied are the directories of /run that belong to the machine's own daemons, or that may hold mounts which hang.
var notCopied = []string{"/run/systemd", "/run/udev", "/run/user", "/run/netns", "/run/credentials", "/run/media", "/run/log", "/run/docker", "/run/containerd", home}

// copyDirectories recreates the directories below dir without their files. Packages create them at boot, as with /run/postgresql.
func (b *builder) copyDirectories(dir string, depth int) {
	entries, _ := os.ReadDir(dir) // it may have been removed in the meantime
	for _, e := range entries[:min(len(entries), 256)] {
		path := filepath.Join(dir, e.Name())
		if b.err != nil || !e.IsDir() || slices.Contains(notCopied, path) || strings.HasPrefix(path, "/run/hanode") {
			continue
		}
		b.mkdir(b.root + path)
		if b.err == nil && copyOwnerAndMode(path, b.root+path) == nil && depth > 1 {
			b.copyDirectories(path, depth-1)
		}
	}
}

// install copies the binary, whose path may be hidden or have been replaced by an upgrade, and writes the plan.
func (b *builder) install(program *os.File, p *plan) {
	b.mkdir(b.root + home)
	b.do(func() error {
		to, err := os.OpenFile(b.root+binary, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o755)
		if err != nil {
			return err
		}
		_, err = io.Copy(to, program)
		return errors.Join(err, to.Close())
	})
	b.do(func() error {
		text, err := json.Marshal(p)
		return cmp.Or(err, os.WriteFile(b.root+planFile, text, 0o600))
	})
}

// detachVolumes returns a detached mount for each volume, by its path.
func (b *builder) detachVolumes(c Config) map[string]int {
	trees := map[string]int{}
	for i, v := range c.Volumes {
		source := v.Source
		if v.CopyOnWrite {
			source = fmt.Sprintf("%s/volume%d", staging, i)
			b.overlay(v.Source, source, cmp.Or(c.Scratch, staging))
		}
		b.do(func() error {
			fd, err := unix.OpenTree(unix.AT_FDCWD, source, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
			if err == nil {
				trees[v.Path] = fd
			}
			return os.NewSyscallError("open_tree "+v.Source, err)
		})
	}
	return trees
}
