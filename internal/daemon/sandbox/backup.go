package sandbox

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/failover/supervise/launch"
)

// Backup is a program that sees snapshots at the paths of the volumes. Unlike a trial, it has the machine's network and files.
type Backup struct {
	Volumes []Volume
	Program launch.Program
}

// runBackup runs the program in a private mount namespace, with its output on stderr. When ctx ends, the program gets SIGTERM,
// so that it can release the locks of its repository.
func runBackup(ctx context.Context, c Backup) (*Result, error) {
	runtime.LockOSThread() // the namespace and the I/O priority belong to this thread and its children
	b := new(builder)
	b.do(func() error { return os.NewSyscallError("unshare", unix.Unshare(unix.CLONE_NEWNS)) })
	b.mount("", "/", "", unix.MS_REC|unix.MS_SLAVE, "") // automounts still arrive, and nothing mounted here leaves
	for _, v := range c.Volumes {
		// This namespace must not keep the live volume mounted.
		layers := 1
		for b.err == nil && unix.Unmount(v.Path, unix.MNT_DETACH) == nil {
			layers++
		}
		b.mkdir(v.Path)
		// When the node unmounts the volume, the kernel also removes the lowest mount at this path here. The snapshot must outlast that.
		for range layers {
			b.bindReadOnly(v.Source, v.Path, unix.MS_NOSUID|unix.MS_NODEV)
			b.mount("", v.Path, "", unix.MS_PRIVATE, "")
		}
	}
	if b.err != nil {
		return nil, fmt.Errorf("cannot mount the snapshot: %w", b.err)
	}
	const thisThread, lowestBestEffort = 1, 2<<13 | 7 // see ioprio_set(2)
	_, _, _ = unix.Syscall(unix.SYS_IOPRIO_SET, thisThread, 0, lowestBestEffort)
	c.Program.Stdout, c.Program.Stderr = os.Stderr, os.Stderr
	p, err := launch.Start(c.Program)
	if err != nil {
		return nil, err
	}
	startErr := p.Exec(time.Minute)
	_ = unix.Setpriority(unix.PRIO_PGRP, p.Pid, 10) // the program may have exited already
	defer context.AfterFunc(ctx, func() { _ = syscall.Kill(-p.Pid, syscall.SIGTERM) })()
	state, err := p.Wait()
	if err := errors.Join(startErr, err); err != nil {
		return nil, err
	}
	if !state.Success() {
		return &Result{Reason: fmt.Sprintf("%s ended with %v", c.Program.Argv[0], state)}, nil
	}
	return &Result{Passed: true}, nil
}
