package launch

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
	"unicode"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/base/drain"
	"github.com/hanode/hanode/internal/base/human"
)

// Result is what a short command left.
type Result struct {
	Output []byte // the first bytes of stdout, and of stderr unless Program.Stderr is set
	Code   int    // exit status; -1: ended by a signal
	Unborn bool   // killed before its first instruction: it was frozen, or was born where others had been killed (see internal/base/cgroup)
	Took   time.Duration
	Waited time.Duration // if it was killed: how long one of its processes had been ready to run and found no processor
}

// Line is the first line of what a program has said, of at most so many bytes, and harmless for a terminal.
func Line(said []byte, most int) string {
	line, _, _ := bytes.Cut(bytes.TrimSpace(said), []byte("\n"))
	plain := strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, strings.ToValidUTF8(string(line[:min(len(line), 4*most)]), "?"))
	return strings.TrimSpace(strings.ToValidUTF8(plain[:min(len(plain), most)], ""))
}

// lineKept is how much of a program's last word stands in an error.
const lineKept = 256

// Do runs a program of the operator in a plain environment to its end, or kills it at the end of ctx. A status other than 0 is an error, which says what the program has said.
func Do(ctx context.Context, as cluster.Account, argv, env []string, input []byte) error {
	return Succeed(ctx, Program{Argv: argv, Env: append(BaseEnv(as.User, as.Group), env...), User: as.User, Group: as.Group, Input: input})
}

// Succeed is Run, but an exit status other than 0 is an error that includes the first line of the output.
func Succeed(ctx context.Context, p Program) error {
	r, err := Run(ctx, p)
	if err == nil && r.Code != 0 {
		err = errors.New(strings.TrimSuffix(fmt.Sprintf("exit status %d: %s", r.Code, Line(r.Output, lineKept)), ": "))
	}
	return err
}

// outputKept bounds what is kept of a program's output.
const outputKept = 4 << 10

// Run runs a short command to its end, or kills it, with everything that it started, at the end of ctx: by its cgroup,
// which it must have for itself, else by its process group. Output beyond OutputMax is read
// and dropped. A status other than 0 is not an error here.
func Run(ctx context.Context, p Program) (Result, error) {
	if run := simulated.Load(); run != nil {
		return (*run)(ctx, p)
	}
	began := time.Now()
	out, outW, err := os.Pipe()
	if err != nil {
		return Result{}, fmt.Errorf("cannot run %s: %w", p.Argv, err)
	}
	defer out.Close()
	p.Stdout, p.Stderr = outW, cmp.Or(p.Stderr, outW)
	r, err := Start(p)
	outW.Close()
	if err != nil {
		return Result{}, err
	}
	kill := func() {
		r.killProcessGroup()
		if p.Cgroup != nil {
			p.Cgroup.Kill()
		}
	}
	read := make(chan []byte, 1)
	go func() {
		said := drain.Reader(out)
		b, _ := io.ReadAll(io.LimitReader(said, cmp.Or(p.OutputMax, outputKept)))
		io.Copy(io.Discard, said)
		read <- b
	}()
	type end struct {
		execErr, err error
		ps           *Exit
	}
	ended := make(chan end, 1)
	go func() {
		var e end
		e.execErr = r.Exec(execLimit)
		if e.execErr != nil {
			r.Signal(unix.SIGKILL)
		}
		e.ps, e.err = r.Wait()
		ended <- e
	}()
	var e end
	var waited time.Duration
	select {
	case e = <-ended:
	case <-ctx.Done():
		waited = longestWait(r.Pid, p.Cgroup)
		kill()
		e = <-ended
		err = fmt.Errorf("%s was killed after %s: %w", p.Argv[0], human.Duration(time.Since(began)), context.Cause(ctx))
	}
	if p.Cgroup != nil && !p.Lingers && mayLive(p.Cgroup) {
		p.Cgroup.Kill() // what it left in the background is no part of a short command
		gone, cancel := context.WithTimeout(context.Background(), goneLimit)
		err = errors.Join(err, p.Cgroup.WaitEmpty(gone))
		cancel()
	}
	out.SetReadDeadline(time.Now().Add(100 * time.Millisecond))
	res := Result{Output: <-read, Code: -1, Took: time.Since(began), Waited: waited}
	if e.ps != nil {
		res.Code = e.ps.ExitCode()
		used, ok := e.ps.SysUsage().(*syscall.Rusage)
		res.Unborn = ok && res.Code < 0 && used.Minflt == 0 // what runs touches memory
	}
	switch {
	case e.execErr != nil:
		return res, e.execErr
	case err == nil && e.err != nil:
		return res, fmt.Errorf("cannot run %s: %w", p.Argv[0], e.err)
	}
	return res, err
}

// longestWait asks the kernel how long each process was kept from running (proc_pid_schedstat(5)).
func longestWait(pid int, g *cgroup.Group) (most time.Duration) {
	pids := []int{pid}
	if g != nil {
		if all, err := g.Procs(); err == nil {
			pids = append(pids, all...)
		}
	}
	for _, pid := range pids[:min(len(pids), 64)] {
		var ran, waited int64
		b, err := os.ReadFile(fmt.Sprintf("/proc/%d/schedstat", pid))
		if _, scanned := fmt.Sscan(string(b), &ran, &waited); err == nil && scanned == nil {
			most = max(most, time.Duration(waited))
		}
	}
	return most
}

func mayLive(g *cgroup.Group) bool {
	lives, err := g.Lives()
	return lives || err != nil
}

// goneLimit bounds the wait for killed processes to be gone.
const goneLimit = 5 * time.Second

// execLimit bounds the wait for an exec step that was frozen between fork and exec.
const execLimit = time.Minute

var simulated atomic.Pointer[func(context.Context, Program) (Result, error)]

// Simulate replaces Run in the whole process until restore is called. It is for tests in simulated time.
func Simulate(run func(context.Context, Program) (Result, error)) (restore func()) {
	simulated.Store(&run)
	return func() { simulated.Store(nil) }
}

// Simulated reports whether Simulate has replaced Run. Start fails then.
func Simulated() bool { return simulated.Load() != nil }
