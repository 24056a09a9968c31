package launch

import (
	"fmt"
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/rt"
)

// Exit describes how a program has ended. It has the methods of os.ProcessState, which only the package os can create.
type Exit struct {
	status syscall.WaitStatus
	usage  syscall.Rusage
}

// Exited reports whether the program exited normally, and was not terminated by a signal.
func (e *Exit) Exited() bool { return e.status.Exited() }

// Success reports whether it has exited with status 0.
func (e *Exit) Success() bool { return e.ExitCode() == 0 }

// ExitCode returns its exit status, or -1 if a signal has terminated it.
func (e *Exit) ExitCode() int { return e.status.ExitStatus() }

// Sys returns its syscall.WaitStatus.
func (e *Exit) Sys() any { return e.status }

// SysUsage returns its *syscall.Rusage.
func (e *Exit) SysUsage() any { return &e.usage }

// String returns the same text as os.ProcessState.
func (e *Exit) String() string {
	switch {
	case e.Exited():
		return fmt.Sprint("exit status ", e.ExitCode())
	case e.status.CoreDump():
		return fmt.Sprintf("signal: %v (core dumped)", e.status.Signal())
	}
	return fmt.Sprint("signal: ", e.status.Signal())
}

// Signal sends sig to the program, and never to another process that has received its PID since. After Wait, it returns os.ErrProcessDone.
func (r *Running) Signal(sig syscall.Signal) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.exited {
		return os.ErrProcessDone
	}
	return r.process.Signal(sig)
}

// killProcessGroup kills the program and its process group. After Wait it does nothing, because another group may have received the ID.
func (r *Running) killProcessGroup() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.exited {
		_ = unix.Kill(-r.Pid, unix.SIGKILL)
	}
}

// Wait waits for the end of the program, and reaps it. It must be called only once. os.Process.Wait is not safe in a real-time process: see rt.Reap.
func (r *Running) Wait() (*Exit, error) {
	err := error(unix.EINTR)
	for err == unix.EINTR {
		err = unix.Waitid(unix.P_PID, r.Pid, new(unix.Siginfo), unix.WEXITED|unix.WNOWAIT, nil)
	}
	if err != nil {
		return nil, os.NewSyscallError("waitid", err)
	}
	r.mu.Lock()
	r.exited = true
	_ = r.process.Release() // cannot fail on Linux
	r.mu.Unlock()
	status, usage, err := rt.Reap(r.Pid)
	if err != nil {
		return nil, err
	}
	return &Exit{status, usage}, nil
}
