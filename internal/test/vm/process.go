package vm

import (
	"bytes"
	"os/exec"
	"runtime"
	"syscall"
	"time"
)

// process is a child that is killed if the test program exits, for example at its timeout.
type process struct {
	cmd    *exec.Cmd
	exited chan struct{}
	err    error        // valid after exited is closed
	output bytes.Buffer // valid after exited is closed
}

func start(cmd *exec.Cmd) *process {
	p := &process{cmd: cmd, exited: make(chan struct{})}
	if cmd.Stdout == nil {
		cmd.Stdout = &p.output
	}
	cmd.Stderr = &p.output
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	cmd.WaitDelay = time.Second
	started := make(chan struct{})
	go func() {
		// The kernel sends Pdeathsig when the parent thread exits, so this thread must outlive the child.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		defer close(p.exited)
		p.err = cmd.Start()
		close(started)
		if p.err == nil {
			p.err = cmd.Wait()
		}
	}()
	<-started
	return p
}

func (p *process) running() bool {
	if p == nil {
		return false
	}
	select {
	case <-p.exited:
		return false
	default:
		return true
	}
}

func (p *process) signal(s syscall.Signal) {
	if p != nil && p.cmd.Process != nil {
		p.cmd.Process.Signal(s)
	}
}

func (p *process) kill() {
	if p != nil {
		p.signal(syscall.SIGKILL)
		<-p.exited
	}
}
