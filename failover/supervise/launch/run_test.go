package launch

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/test/tier"
)

func TestRunKeepsTheBeginningOfLongOutput(t *testing.T) {
	r, err := Run(t.Context(), program("head", "-c", "2000000", "/dev/zero"))
	if err != nil || r.Code != 0 || len(r.Output) != outputKept {
		t.Errorf("%d bytes, status %d, %v", len(r.Output), r.Code, err)
	}
}

func TestRunKillsBackgroundProcessesUnlessTheyMayLinger(t *testing.T) {
	p := program("sh", "-c", "sleep 1000 &") // it keeps the output open
	p.Cgroup = sub(t, group(t), "p")
	for _, p.Lingers = range []bool{false, true} {
		must(t, Succeed(t.Context(), p))
		if lives, _ := p.Cgroup.Lives(); lives != p.Lingers {
			t.Errorf("Lingers is %v, and the cgroup is populated: %v", p.Lingers, lives)
		}
	}
}

func TestTheLongestWaitForACPUIncludesTheWholeCgroup(t *testing.T) {
	g, err := cgroup.Simulated(t.TempDir()).Group("s")
	must(t, err)
	defer g.Close()
	must(t, os.WriteFile(g.Path()+"/cgroup.procs", fmt.Append(nil, os.Getpid()), 0o600))
	var ran, waited time.Duration
	b, _ := os.ReadFile("/proc/self/schedstat") // both stay 0 if the kernel has no statistics
	fmt.Sscan(string(b), &ran, &waited)
	if got := longestWait(1<<30, g); got < waited {
		t.Errorf("got %v, but a member has waited for %v", got, waited)
	}
}

func TestNoProcessStartsDuringASimulation(t *testing.T) {
	restore := Simulate(func(context.Context, Program) (Result, error) { return Result{Code: 3}, nil })
	wantError(t, Succeed(t.Context(), program("true")), "exit status 3")
	wantError(t, errorOf(Start(program("true"))), "simulated time")
	restore()
	must(t, Succeed(t.Context(), program("true")))
}

func TestAProgramThatHasExitedCannotBeSignaled(t *testing.T) {
	r, err := Start(program("true"))
	must(t, err)
	must(t, errors.Join(r.Exec(tier.Hang), errorOf(r.Wait())))
	if err := r.Signal(0); !errors.Is(err, os.ErrProcessDone) {
		t.Errorf("got %v", err)
	}
}

// The background process stands for a stranger whose group has received the ID of the reaped program.
func TestTheProcessGroupOfAReapedProgramIsNotKilled(t *testing.T) {
	request, requestW, err := os.Pipe()
	must(t, err)
	reply, replyW, err := os.Pipe()
	must(t, err)
	defer reply.Close()
	p := program("sh", "-c", "cat <&3 &")
	p.Files, p.Stdout = []*os.File{request}, replyW
	r, err := Start(p)
	must(t, errors.Join(err, request.Close(), replyW.Close()))
	must(t, errors.Join(r.Exec(tier.Hang), errorOf(r.Wait())))
	r.killProcessGroup()
	fmt.Fprint(requestW, "alive")
	must(t, requestW.Close())
	if got, err := io.ReadAll(reply); string(got) != "alive" {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestTheExecHelperIsInTheCgroupFromItsFirstInstruction(t *testing.T) {
	p := program("true")
	p.Cgroup = sub(t, group(t), "p")
	deny(t, unix.SYS_CLONE3, 0) // the only call that can do so
	wantError(t, Succeed(t.Context(), p), "cannot start true through")
}
