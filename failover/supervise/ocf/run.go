package ocf

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/base/drain"
)

// DefaultTimeout is the time limit of an action for which neither the spec nor the metadata gives one.
const DefaultTimeout = 20 * time.Second

const (
	reasonPrefix = "ocf-exit-reason:"
	maxReason    = 256             // bytes
	killWait     = 5 * time.Second // after that, a killed action is abandoned
	stateDir     = "/run/resource-agents"

	// After floodBytes, each full read is followed by floodPause, which limits a flood to about 6 MB per second.
	floodBytes = 1 << 20
	floodPause = 5 * time.Millisecond
)

// Call describes one action.
type Call struct {
	Action   string
	Timeout  time.Duration // 0: DefaultTimeout
	Interval time.Duration // of a recurring monitor; 0 makes a monitor a probe
	Depth    int           // OCF_CHECK_LEVEL
	Env      []string
	Hostname string // that the agent sees; "": the node's

	// Cgroup is where the action runs. It is killed at the timeout, and after every action other than start, so nothing else may live in it.
	// With nil, the action runs in a temporary cgroup below Parent. If that is nil too, only the action's process group is killed.
	Cgroup    *cgroup.Group
	Parent    *cgroup.Group
	MemoryMax int64
	FilesMax  int

	// Output receives stdout and stderr. What a start action leaves running keeps writing to it after Run has returned. May be nil.
	Output io.Writer

	stdout *os.File // separates stdout from Output
}

// Result is the outcome of an action.
type Result struct {
	Agent, Action string
	Code          Code
	Reason        string // the last ocf-exit-reason, or else the last line of output; safe to print
	Failure       error  // with NoCode: why the action could not start, or why it was killed
	Took          time.Duration
}

// ErrTimeout is in the Failure of an action that was killed at its time limit.
var ErrTimeout = errors.New("timed out")

// Running reports whether a monitor found the resource running.
func (r Result) Running() bool { return r.Code == Success || r.Code == Degraded }

// Active reports whether a monitor found the resource running in any role.
func (r Result) Active() bool {
	return r.Running() || r.Code == RunningPromoted || r.Code == FailedPromoted || r.Code == Degraded+1
}

// Stopped reports whether a monitor found the resource cleanly stopped. If neither Running nor Stopped is true, the state is unknown.
func (r Result) Stopped() bool { return r.Code == NotRunning }

// String names the agent, the action and the outcome.
func (r Result) String() string {
	s := fmt.Sprintf("%s %s returned %v", r.Agent, r.Action, r.Code)
	if r.Failure != nil {
		s = fmt.Sprintf("%s %s %v", r.Agent, r.Action, r.Failure)
	}
	if r.Reason != "" {
		s += ": " + r.Reason
	}
	return s
}

// Err is nil if the action returned Success.
func (r Result) Err() error {
	if r.Code == Success {
		return nil
	}
	return errors.New(r.String())
}

// temporaries numbers the temporary cgroups.
var temporaries atomic.Uint64

// Run runs one action as root. It returns at most a few seconds after the timeout or the end of ctx, whatever the agent does.
func (r Resource) Run(ctx context.Context, c Call) Result {
	began := time.Now()
	c.Timeout = cmp.Or(c.Timeout, DefaultTimeout)
	res := Result{Agent: r.Agent, Action: c.Action, Code: NoCode}
	path, err := Find(r.Agent)
	if err != nil {
		res.Code, res.Reason = ErrInstalled, err.Error()
		return res
	}
	if ctx.Err() != nil {
		res.Failure = fmt.Errorf("was not run: %w", context.Cause(ctx))
		return res
	}
	if c.Cgroup == nil && c.Parent != nil {
		if c.Cgroup, err = c.Parent.Sub(fmt.Sprint("@agent-", temporaries.Add(1))); err != nil { // no process can have this name
			res.Failure = fmt.Errorf("could not start: %w", err)
			return res
		}
		defer c.Cgroup.Remove() // fails only if a process of the action did not die
	}
	if c.Action == Start {
		os.Mkdir(stateDir, 0o755) // Pacemaker creates it too. An agent that needs it reports its absence.
	}
	out, w, err := os.Pipe()
	if err != nil {
		res.Failure = fmt.Errorf("could not start: %w", err)
		return res
	}
	child, err := launch.Start(launch.Program{Argv: []string{path, c.Action}, Env: r.env(&c), Cgroup: c.Cgroup, MemoryMax: c.MemoryMax, FilesMax: c.FilesMax,
		Hostname: c.Hostname, Stdout: cmp.Or(c.stdout, w), Stderr: w})
	w.Close()
	if err != nil {
		out.Close()
		res.Failure = fmt.Errorf("could not start: %w", err)
		return res
	}
	reason := make(chan string, 1)
	go readOutput(out, cmp.Or(c.Output, io.Discard), reason)
	res.Code, res.Failure = await(ctx, child, &c)
	out.SetReadDeadline(time.Now())
	res.Reason, res.Took = <-reason, time.Since(began)
	return res
}

// await waits for the action to exit, and kills what must not remain of it.
func await(ctx context.Context, child *launch.Running, c *Call) (Code, error) {
	type exit struct {
		code Code
		err  error
	}
	exited := make(chan exit, 1)
	go func() {
		execErr := child.Exec(c.Timeout + killWait)
		if execErr != nil {
			child.Signal(unix.SIGKILL)
		}
		state, err := child.Wait()
		switch err = cmp.Or(execErr, err); {
		case err != nil:
			exited <- exit{NoCode, fmt.Errorf("could not start: %w", err)}
		case !state.Exited():
			exited <- exit{NoCode, fmt.Errorf("was terminated (%v)", state)}
		default:
			exited <- exit{Code(state.ExitCode()), nil}
		}
	}()
	timeout := time.NewTimer(c.Timeout)
	defer timeout.Stop()
	e, reaped := exit{code: NoCode}, false
	select {
	case e = <-exited:
		if reaped = true; c.Action == Start && e.err == nil {
			return e.code, nil
		}
	case <-timeout.C:
		e.err = fmt.Errorf("%w after %v", ErrTimeout, c.Timeout)
	case <-ctx.Done():
		e.err = fmt.Errorf("was interrupted: %w", context.Cause(ctx))
	}
	limit, cancel := context.WithTimeout(context.Background(), killWait)
	defer cancel()
	if !reaped || c.Cgroup == nil {
		unix.Kill(-child.Pid, unix.SIGKILL) // the kernel does not reuse the number while the process group has a member
	}
	if c.Cgroup != nil {
		if lives, err := c.Cgroup.Lives(); lives || err != nil {
			c.Cgroup.Kill()
			c.Cgroup.WaitEmpty(limit)
		}
	}
	if !reaped {
		select {
		case <-exited:
		case <-limit.Done():
			e.err = fmt.Errorf("%w, and pid %d did not exit after SIGKILL", e.err, child.Pid)
		}
	}
	return e.code, e.err
}

// readOutput copies the output of an action to w. It sends the reason at the end of the output or at the read deadline. After the deadline it
// continues to copy, because a daemon that inherited the pipe would get SIGPIPE if the pipe were closed.
func readOutput(out *os.File, w io.Writer, reason chan<- string) {
	defer out.Close()
	var lines reasonFinder
	buf, total := make([]byte, 32<<10), 0
	pump := func(from io.Reader, note func([]byte)) error {
		for {
			n, err := from.Read(buf)
			note(buf[:n])
			if n > 0 {
				w.Write(buf[:n])
			}
			if err != nil {
				return err
			}
			if total += n; total > floodBytes && n == len(buf) {
				time.Sleep(floodPause)
			}
		}
	}
	err := pump(drain.Reader(out), lines.add)
	reason <- lines.reason()
	if errors.Is(err, os.ErrDeadlineExceeded) {
		out.SetReadDeadline(time.Time{})
		pump(out, func([]byte) {})
	}
}

// reasonFinder keeps the last exit reason and the last line of a stream, in bounded memory.
type reasonFinder struct{ partial, stated, last []byte }

func (f *reasonFinder) add(b []byte) {
	for len(b) > 0 {
		line, rest, complete := bytes.Cut(b, []byte("\n"))
		f.partial = append(f.partial, line[:min(len(line), 2*maxReason-len(f.partial))]...)
		if b = rest; complete {
			f.endLine()
		}
	}
}

func (f *reasonFinder) endLine() {
	if text, ok := bytes.CutPrefix(f.partial, []byte(reasonPrefix)); ok {
		f.stated = append(f.stated[:0], text...)
	} else if len(bytes.TrimSpace(f.partial)) > 0 {
		f.last = append(f.last[:0], f.partial...)
	}
	f.partial = f.partial[:0]
}

func (f *reasonFinder) reason() string {
	f.endLine()
	return cmp.Or(launch.Line(f.stated, maxReason), launch.Line(f.last, maxReason))
}
