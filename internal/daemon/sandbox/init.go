package sandbox

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	searchPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
	cgroupRoot = "/sys/fs/cgroup"
)

func readPlan() (*plan, error) {
	text, err := os.ReadFile(planFile)
	if err != nil {
		return nil, fmt.Errorf("this command runs only inside a sandbox: %w", err)
	}
	p := new(plan)
	return p, json.Unmarshal(text, p)
}

// becomeInit is the first process of the sandbox. It returns only if the sandbox cannot be set up.
func becomeInit(messages *os.File, privileged bool) error {
	// The cgroup namespace and the system call filter belong to this thread, which starts all other processes.
	runtime.LockOSThread()
	p, err := readPlan()
	if err != nil || os.Getpid() != 1 {
		return errors.Join(errors.New("not the first process of a sandbox"), err)
	}
	if _, err := io.Copy(io.Discard, os.Stdin); err != nil { // Run closes it when this process is in its cgroup
		return err
	}
	b := new(builder)
	b.do(func() error { return unix.Prctl(unix.PR_SET_PDEATHSIG, uintptr(unix.SIGKILL), 0, 0, 0) })
	b.do(func() error { return os.NewSyscallError("unshare", unix.Unshare(unix.CLONE_NEWCGROUP)) })
	b.mountProc()
	b.mount("sysfs", "/sys", "sysfs", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC|unix.MS_RDONLY, "")
	b.mount("cgroup2", cgroupRoot, "cgroup2", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, "")
	b.do(func() error { return createNetwork(p.Interfaces) })
	b.do(func() error { return unix.Setrlimit(unix.RLIMIT_RTPRIO, &unix.Rlimit{}) })
	b.do(refuseVsock)
	if privileged {
		for _, c := range []uintptr{unix.CAP_SYS_MODULE, unix.CAP_SYS_TIME, unix.CAP_SYS_BOOT, unix.CAP_SYS_RAWIO, unix.CAP_MKNOD, unix.CAP_SYSLOG} {
			b.do(func() error { return os.NewSyscallError("prctl", unix.Prctl(unix.PR_CAPBSET_DROP, c, 0, 0, 0)) })
		}
	}
	// Controllers can be enabled only in a cgroup without processes of its own.
	b.joinCgroup("driver")
	var driver int
	b.do(func() (err error) {
		driver, err = syscall.ForkExec(binary, []string{binary, Command, stageDrive}, &syscall.ProcAttr{Env: os.Environ(), Files: []uintptr{0, 1, 2, messages.Fd()}})
		return err
	})
	b.joinCgroup("init.scope")
	if b.err != nil {
		return fmt.Errorf("cannot set up the sandbox: %w", b.err)
	}
	syscall.CloseOnExec(messagesFD)
	if p.Systemd != "" {
		err := syscall.Exec(p.Systemd, []string{p.Systemd, "--unit=" + sandboxTarget, "--show-status=no"}, append(os.Environ(), "container=hanode"))
		return fmt.Errorf("cannot start %s: %w", p.Systemd, err)
	}
	signal.Ignore(unix.SIGINT, unix.SIGTERM, unix.SIGHUP, unix.SIGQUIT)
	for {
		if pid, err := unix.Wait4(-1, nil, 0, nil); pid == driver || errors.Is(err, unix.ECHILD) {
			os.Exit(0)
		}
	}
}

// mountProc mounts /proc with everything read-only that is not about a process or the sandbox's own network. The kernel lets UID 0
// write most of these files without any capability.
func (b *builder) mountProc() {
	const flags = unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC
	b.mount("proc", "/proc", "proc", flags, "")
	b.mount("/proc/sys/net", "/proc/sys/net", "", unix.MS_BIND, "")
	var entries []os.DirEntry
	b.do(func() (err error) { entries, err = os.ReadDir("/proc"); return err })
	for _, e := range entries {
		if _, err := strconv.Atoi(e.Name()); err != nil && e.Type() != os.ModeSymlink {
			path := "/proc/" + e.Name()
			b.mount(path, path, "", unix.MS_BIND|unix.MS_REC, "")
			b.mount("", path, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY|flags, "")
		}
	}
}

func (b *builder) joinCgroup(name string) {
	b.mkdir(cgroupRoot + "/" + name)
	b.do(func() error { return writeControl(cgroupRoot+"/"+name, "cgroup.procs", "0") })
}
