package jobs

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/daemon/sandbox"
)

// runChild runs a stage of the sandbox in a cgroup of its own, and returns when none of its processes is left. When ctx ends, the
// child is asked to stop, and is killed after grace. The error is then the cause of ctx.
func (b *Runner) runChild(ctx context.Context, r *run, stage string, input any, grace time.Duration) (*sandbox.Result, error) {
	if launch.Simulated() {
		return runSimulated(ctx, r, input)
	}
	parent, err := b.cgroups.Group("@job-" + r.id) // no service can have this name
	if err != nil {
		return nil, err
	}
	defer parent.Remove()
	group, err := parent.Sub(string(r.Kind))
	if err != nil {
		return nil, err
	}
	defer group.Close()

	var ours, theirs [3]*os.File // messages, output, input
	for i := range ours {
		if ours[i], theirs[i], err = os.Pipe(); err != nil {
			return nil, err
		}
		defer ours[i].Close()
		defer theirs[i].Close()
	}
	ours[2], theirs[2] = theirs[2], ours[2]
	child, err := launch.Start(launch.Program{Argv: []string{launch.Own(), sandbox.Command, stage}, Env: launch.BaseEnv("", ""), Cgroup: group,
		Stdout: theirs[0], Stderr: theirs[1], Files: theirs[2:]})
	for _, f := range theirs {
		f.Close()
	}
	if err != nil {
		return nil, err
	}
	copied, answered := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(copied)
		_, _ = io.Copy(r.output, ours[1])
	}()
	var result *sandbox.Result
	go func() {
		defer close(answered)
		if err = child.Exec(time.Minute); err == nil {
			_ = json.NewEncoder(ours[2]).Encode(input) // if the child has exited, its messages end too
			result, err = sandbox.ReadMessages(ours[0], r.step)
		}
	}()
	var cause error
	select {
	case <-answered:
	case <-ctx.Done():
		cause = context.Cause(ctx)
		ours[2].Close()
		if b.ctx.Err() != nil {
			grace = min(grace, time.Second)
		}
		select {
		case <-answered:
		case <-time.After(grace):
		}
	}
	_ = child.Signal(unix.SIGKILL) // it may have exited
	gone, cancel := context.WithTimeout(context.WithoutCancel(ctx), askWithin)
	defer cancel()
	if err := errors.Join(parent.Kill(), parent.WaitEmpty(gone)); err != nil {
		b.Log.Warn("cannot stop the processes of a job", "job", r.key.String(), "err", err)
	}
	go child.Wait() // it may be stuck in a file system
	for _, f := range ours {
		_ = f.SetReadDeadline(time.Now().Add(time.Second))
	}
	<-answered
	<-copied
	if errors.Is(err, io.EOF) {
		err = fmt.Errorf("the process that runs the %s was killed", r.Kind)
	}
	return result, cmp.Or(cause, err)
}

// runSimulated replaces the child with a simulated program that is named after the kind of job.
func runSimulated(ctx context.Context, r *run, input any) (*sandbox.Result, error) {
	text, _ := json.Marshal(input)
	exit, err := launch.Run(ctx, launch.Program{Argv: []string{string(r.Kind)}, Input: text})
	_, _ = r.output.Write(exit.Output)
	return &sandbox.Result{Passed: exit.Code == 0, Reason: fmt.Sprint("exit status ", exit.Code)}, cmp.Or(context.Cause(ctx), err)
}
