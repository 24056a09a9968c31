package world

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// OwnRoot gives a running host a file system of its own that begins as this machine's: what its processes write stays in the host's directory and survives its
// death. What lies in /plain is kept, too, and is on no overlay. They see no devices but harmless ones, and cannot change the kernel's settings, clock or modules. A program of anybody's can run there. To be called after
// each Start. The lab's directory must not lie in a file system that the host sees: /dev/shm or /tmp.
func (h *Host) OwnRoot(ctx context.Context) error {
	return h.call(ctx, "own-root", ownRootReq{Dir: h.dir, Lab: h.w.cfg.Dir}, nil)
}

type ownRootReq struct {
	Dir string `json:"dir"` // the host's
	Lab string `json:"lab"` // stays where it is
}

// notSeen are made anew, or are no files.
var notSeen = []string{"proc", "sys", "dev", "run", "tmp", "lost+found"}

func ownRoot(r ownRootReq) error {
	root := filepath.Join(r.Dir, "root")
	if err := errors.Join(os.MkdirAll(root, 0o755), unix.Mount("tmpfs", root, "tmpfs", 0, "mode=755,size=16m")); err != nil {
		return fmt.Errorf("cannot create a private root file system: %w", err)
	}
	entries, err := os.ReadDir("/")
	if err != nil {
		return err
	}
	for _, e := range entries {
		if slices.Contains(notSeen, e.Name()) {
			continue
		}
		to := filepath.Join(root, e.Name())
		if target, err := os.Readlink("/" + e.Name()); err == nil {
			err = os.Symlink(target, to)
			if err != nil {
				return err
			}
		} else if e.IsDir() {
			if err := copyOnWrite("/"+e.Name(), r.Dir, root); err != nil {
				return err
			}
		}
	}
	for _, m := range disksBelow(entries) {
		_ = copyOnWrite(m, r.Dir, root) // else it is empty there
	}
	if err := surroundings(r, root); err != nil {
		return err
	}
	old := filepath.Join(root, "old")
	if err := os.Mkdir(old, 0o700); err != nil {
		return err
	}
	if err := unix.PivotRoot(root, old); err != nil {
		return fmt.Errorf("cannot switch to the private root file system: %w", err)
	}
	if err := errors.Join(os.Chdir("/"), unix.Unmount("/old", unix.MNT_DETACH), os.Remove("/old")); err != nil {
		return fmt.Errorf("cannot detach the machine's root file system: %w", err)
	}
	return nil
}

// confine has all further processes of the host started without what could change the machine: its kernel's modules, clock, power, memory and devices.
func (p *procs) confine() error {
	work, ready := make(chan func()), make(chan error)
	go func() {
		runtime.LockOSThread() // what a thread has given up its children do not get
		var err error
		for _, c := range []uintptr{unix.CAP_SYS_MODULE, unix.CAP_SYS_TIME, unix.CAP_SYS_BOOT, unix.CAP_SYS_RAWIO, unix.CAP_MKNOD, unix.CAP_SYSLOG} {
			err = errors.Join(err, unix.Prctl(unix.PR_CAPBSET_DROP, c, 0, 0, 0))
		}
		ready <- err
		for f := range work {
			f()
		}
	}()
	p.mu.Lock()
	p.confined = work
	p.mu.Unlock()
	if err := <-ready; err != nil {
		return fmt.Errorf("cannot drop capabilities: %w", err)
	}
	return nil
}

// copyOnWrite shows a directory of the machine below root; what is written goes into the host's directory.
func copyOnWrite(dir, host, root string) error {
	name := strings.ReplaceAll(strings.Trim(dir, "/"), "/", "_")
	upper, work, to := filepath.Join(host, "written", name), filepath.Join(host, "scratch", name), filepath.Join(root, dir)
	if err := errors.Join(os.MkdirAll(upper, 0o755), os.MkdirAll(work, 0o755), os.MkdirAll(to, 0o755)); err != nil {
		return err
	}
	if st, err := os.Stat(dir); err == nil {
		_ = os.Chmod(upper, st.Mode().Perm()) // it is the directory's own from now on
		if own, ok := st.Sys().(*syscall.Stat_t); ok {
			_ = os.Chown(upper, int(own.Uid), int(own.Gid))
		}
	}
	escape := strings.NewReplacer(`\`, `\\`, ":", `\:`, ",", `\,`)
	options := "lowerdir=" + escape.Replace(dir) + ",upperdir=" + escape.Replace(upper) + ",workdir=" + escape.Replace(work) + ",index=off"
	if err := unix.Mount("overlay", to, "overlay", 0, options); err != nil {
		return fmt.Errorf("cannot mount an overlay of %s: %w", dir, err)
	}
	return nil
}

// disksBelow are the mount points of file systems with files that lie below the directories of /, the upper ones first.
func disksBelow(top []os.DirEntry) (out []string) {
	b, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return nil
	}
	for _, l := range strings.Split(string(b), "\n") {
		before, after, _ := strings.Cut(l, " - ")
		f, kind := strings.Fields(before), strings.Fields(after)
		if len(f) < 5 || len(kind) == 0 || !slices.Contains([]string{"ext2", "ext3", "ext4", "xfs", "btrfs", "zfs", "f2fs"}, kind[0]) {
			continue
		}
		at := strings.NewReplacer(`\040`, " ", `\011`, "\t", `\134`, `\`).Replace(f[4])
		first, rest, below := strings.Cut(strings.TrimPrefix(at, "/"), "/")
		if st, err := os.Stat(at); !below || rest == "" || slices.Contains(notSeen, first) || err != nil || !st.IsDir() || slices.Contains(out, at) {
			continue
		}
		if slices.ContainsFunc(top, func(e os.DirEntry) bool { return e.Name() == first && e.IsDir() }) {
			out = append(out, at)
		}
	}
	slices.Sort(out)
	return out
}

// surroundings are what is no disk: the kernel's file systems, a few devices, the host's /run, an empty /tmp, and the lab's directory.
func surroundings(r ownRootReq, root string) error {
	in := func(path string) string { return filepath.Join(root, path) }
	var errs []error
	try := func(err error) {
		if err != nil {
			errs = append(errs, err)
		}
	}
	bind := func(from, to string, flags uintptr) {
		if err := unix.Mount(from, in(to), "", unix.MS_BIND|flags, ""); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", to, err))
		}
	}
	readOnly := func(path string) {
		bind(in(path), path, 0)
		try(unix.Mount("", in(path), "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, ""))
	}
	for _, d := range []string{"proc", "sys", "dev", "run", "tmp"} {
		try(os.Mkdir(in(d), 0o755))
	}
	try(unix.Mount("proc", in("proc"), "proc", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, ""))
	readOnly("proc/sys")
	bind("/proc/sys/net", "proc/sys/net", 0) // that is the host's own
	if _, err := os.Stat("/proc/sysrq-trigger"); err == nil {
		bind("/dev/null", "proc/sysrq-trigger", 0)
	}
	bind("/sys", "sys", unix.MS_REC)
	try(unix.Mount("tmpfs", in("dev"), "tmpfs", unix.MS_NOSUID, "mode=755,size=64k"))
	for _, d := range []string{"null", "zero", "full", "random", "urandom", "tty", "fuse"} {
		if _, err := os.Stat("/dev/" + d); err == nil {
			try(os.WriteFile(in("dev/"+d), nil, 0o666))
			bind("/dev/"+d, "dev/"+d, 0)
		}
	}
	try(errors.Join(os.Mkdir(in("dev/shm"), 0o755), os.Mkdir(in("dev/pts"), 0o755)))
	try(unix.Mount("tmpfs", in("dev/shm"), "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, "mode=1777"))
	try(unix.Mount("devpts", in("dev/pts"), "devpts", unix.MS_NOSUID|unix.MS_NOEXEC, "newinstance,ptmxmode=0666,mode=0620"))
	for name, to := range map[string]string{"ptmx": "pts/ptmx", "fd": "/proc/self/fd", "stdin": "/proc/self/fd/0", "stdout": "/proc/self/fd/1", "stderr": "/proc/self/fd/2"} {
		try(os.Symlink(to, in("dev/"+name)))
	}
	bind("/run", "run", 0)
	try(unix.Mount("tmpfs", in("tmp"), "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, "mode=1777"))
	try(os.MkdirAll(in(r.Lab), 0o755))
	bind(r.Lab, r.Lab, 0)
	try(errors.Join(os.MkdirAll(filepath.Join(r.Dir, "plain"), 0o755), os.Mkdir(in("plain"), 0o755)))
	bind(filepath.Join(r.Dir, "plain"), "plain", 0)
	return errors.Join(errs...)
}
