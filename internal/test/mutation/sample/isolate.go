package main

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/base/mounts"
	"github.com/hanode/hanode/internal/test/mutation/probe"
	"github.com/hanode/hanode/internal/test/tier"
)

// A mutant runs as root, and may signal the wrong process or delete the wrong directory. So each test
// gets its own namespaces and cgroup, and sees the machine's files read-only. When the init process of
// the namespaces exits, the kernel removes all their processes and mounts.

const (
	initCommand = "init-of-test"
	initFailed  = 3       // exit status: the test could not be started
	maxData     = 6 << 30 // bytes for each process, in case a mutant allocates in an endless loop
	maxOutput   = 1 << 20
)

// scratchDirs are empty and writable for each test.
var scratchDirs = []string{"/tmp", "/var/tmp", "/var/cache", "/run"}

// job is what the init process is to do.
type job struct {
	Argv  []string
	Dir   string
	Binds []bind
	CPU   uint64 // seconds for each process; 0: unlimited
}

type limits struct{ wall, cpu time.Duration }

type bind struct {
	From, To string
	Writable bool
}

type result struct {
	passed    bool
	took, cpu time.Duration
	output    string
	reached   []uint64
}

// head keeps the beginning of the output.
type head struct{ text []byte }

func (h *head) Write(b []byte) (int, error) {
	h.text = append(h.text, b[:min(len(b), maxOutput-len(h.text))]...)
	return len(b), nil
}

// isolate runs a program in a directory of the module. A failure of the program is not an error.
func (s *suite) isolate(ctx context.Context, dir string, key uint64, limit limits, argv ...string) (result, error) {
	scratch, err := os.MkdirTemp(s.work, "mutant-")
	if err != nil {
		return result{}, err
	}
	defer os.RemoveAll(scratch)
	j := job{Argv: argv, Dir: filepath.Join(s.root, dir), CPU: uint64(limit.cpu.Round(time.Second).Seconds())}
	for _, d := range scratchDirs {
		if err := cmp.Or(os.MkdirAll(scratch+d, 0o755), unix.Chmod(scratch+d, 0o1777)); err != nil {
			return result{}, err
		}
		j.Binds = append(j.Binds, bind{scratch + d, d, true})
	}
	for _, d := range []string{s.root, s.work, s.goDir.GOROOT, s.goDir.GOMODCACHE, s.goDir.GOCACHE} {
		j.Binds = append(j.Binds, bind{d, d, d == s.goDir.GOCACHE}) // it may be below a scratch directory
	}
	if err := os.Mkdir(scratch+probe.Dir, 0o755); err != nil {
		return result{}, err
	}
	table, err := os.Create(scratch + probe.File)
	if err != nil {
		return result{}, err
	}
	defer table.Close()
	_, err = table.WriteAt(binary.LittleEndian.AppendUint64(nil, key), probe.Slots)
	if err := cmp.Or(err, table.Chmod(0o666)); err != nil {
		return result{}, err
	}
	r, err := s.runJob(ctx, j, filepath.Base(scratch), limit.wall)
	if err != nil || key != 0 {
		return r, err
	}
	slots := make([]byte, probe.Slots)
	_, err = table.ReadAt(slots, 0)
	for slot, b := range slots {
		if b != 0 {
			r.reached = append(r.reached, uint64(slot))
		}
	}
	return r, err
}

func (s *suite) runJob(ctx context.Context, j job, name string, limit time.Duration) (_ result, err error) {
	text, err := json.Marshal(j)
	if err != nil {
		return result{}, err
	}
	root, err := cgroup.Open(cgroup.Options{Name: name})
	if err != nil {
		return result{}, err
	}
	defer root.Close()
	group, err := root.Self()
	if err != nil {
		return result{}, err
	}
	defer func() { err = errors.Join(err, group.Remove()) }()
	groupDir, err := os.Open(root.Path())
	if err != nil {
		return result{}, fmt.Errorf("this suite needs cgroup v2: %w", err)
	}
	defer groupDir.Close()

	var out head
	began := time.Now()
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	cmd := exec.CommandContext(limited, "/proc/self/exe", initCommand, string(text))
	cmd.Env, cmd.Stdout, cmd.Stderr = append(slices.Clone(s.env), "TMPDIR=/tmp", "PWD="+j.Dir), &out, &out
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:   unix.CLONE_NEWPID | unix.CLONE_NEWNET | unix.CLONE_NEWIPC | unix.CLONE_NEWUTS,
		Unshareflags: unix.CLONE_NEWNS | unix.CLONE_NEWCGROUP, // this also makes all mounts private
		Setsid:       true, Pdeathsig: unix.SIGKILL, UseCgroupFD: true, CgroupFD: int(groupDir.Fd()),
	}
	if err := cmd.Start(); err != nil {
		return result{}, fmt.Errorf("cannot create the namespaces of a test: %w", err)
	}
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	select {
	case <-exited:
	case <-time.After(limit + tier.Hang):
		return result{}, fmt.Errorf("a process of %v is blocked in the kernel; see the cgroup %s", j.Argv, root.Path())
	}
	if cmd.ProcessState.ExitCode() == initFailed {
		return result{}, fmt.Errorf("cannot isolate a test: %s", out.text)
	}
	cpu := cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	return result{passed: cmd.ProcessState.Success(), took: time.Since(began), cpu: cpu, output: string(out.text)}, ctx.Err()
}

// runAsInit does not return if runJob has started this process.
func runAsInit() {
	if len(os.Args) != 3 || os.Args[1] != initCommand || os.Getpid() != 1 {
		return
	}
	check := func(err error) {
		if err != nil && err != unix.EINTR {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(initFailed)
		}
	}
	var j job
	check(json.Unmarshal([]byte(os.Args[2]), &j))
	check(mountFiles(j.Binds))
	check(mountKernel())
	check(netlink.LinkSetUp(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: "lo"}}))
	check(unix.Setrlimit(unix.RLIMIT_DATA, &unix.Rlimit{Cur: maxData, Max: maxData}))
	if j.CPU > 0 {
		check(unix.Setrlimit(unix.RLIMIT_CPU, &unix.Rlimit{Cur: j.CPU, Max: j.CPU}))
	}
	child, err := syscall.ForkExec(j.Argv[0], j.Argv, &syscall.ProcAttr{Dir: j.Dir, Env: os.Environ(), Files: []uintptr{0, 1, 2}})
	check(err)
	for { // init also reaps the orphans
		var status unix.WaitStatus
		pid, err := unix.Wait4(-1, &status, 0, nil)
		if check(err); pid == child {
			os.Exit(int(min(status, 1)))
		}
	}
}

func mountFiles(binds []bind) error {
	readOnly := &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY}
	var trees []int
	for _, b := range binds {
		tree, err := unix.OpenTree(unix.AT_FDCWD, b.From, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
		if err == nil && !b.Writable {
			err = unix.MountSetattr(tree, "", unix.AT_EMPTY_PATH, readOnly)
		}
		if err != nil {
			return fmt.Errorf("bind %s: %w", b.From, err)
		}
		trees = append(trees, tree)
	}
	if err := unix.MountSetattr(unix.AT_FDCWD, "/", unix.AT_RECURSIVE, readOnly); err != nil {
		return fmt.Errorf("make the file systems read-only: %w", err)
	}
	for i, b := range binds {
		const flags = unix.MOVE_MOUNT_F_EMPTY_PATH | unix.MOVE_MOUNT_T_SYMLINKS
		if err := cmp.Or(os.MkdirAll(b.To, 0o755), unix.MoveMount(trees[i], "", unix.AT_FDCWD, b.To, flags)); err != nil {
			return fmt.Errorf("mount %s: %w", b.To, err)
		}
	}
	return nil
}

// mountKernel shows only the test's own processes and cgroups, and hides the files that reset the machine.
func mountKernel() error {
	all, err := mounts.List()
	mount := func(source, target, kind string, flags uintptr) {
		err = errors.Join(err, os.NewSyscallError("mount "+target, unix.Mount(source, target, kind, flags, "")))
	}
	for _, m := range all {
		if strings.HasPrefix(m.Type, "cgroup") && strings.HasPrefix(m.Point, "/sys/") {
			if err = errors.Join(err, unix.Unmount(m.Point, unix.MNT_DETACH)); m.Type == "cgroup2" {
				mount(m.Type, m.Point, m.Type, 0)
			}
		}
	}
	mount("proc", "/proc", "proc", 0)
	mount("tmpfs", "/dev/shm", "tmpfs", 0)
	for _, pattern := range []string{"/dev/watchdog*", "/proc/sysrq-trigger"} {
		files, _ := filepath.Glob(pattern) // the patterns are valid
		for _, file := range files {
			mount("/dev/null", file, "", unix.MS_BIND)
		}
	}
	return err
}
