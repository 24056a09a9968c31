package jobs

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/daemon/sandbox"
	"github.com/hanode/hanode/internal/test/sysfault"
	"github.com/hanode/hanode/internal/test/tier"
)

// The test binary is its own exec step, and runs the name of a sandbox stage as a shell script.
func TestMain(m *testing.M) {
	switch append(os.Args, "")[1] {
	case launch.Subcommand:
		panic(launch.Child(os.Args[2:]))
	case sandbox.Command:
		const prelude = `step() { echo "{\"Step\":\"$1\"}"; }; pass() { echo '{"Result":{"Passed":true}}'; }; `
		panic(syscall.Exec("/bin/sh", []string{"sh", "-c", prelude + os.Args[2]}, os.Environ()))
	}
	m.Run()
}

// childRunner fails the test if a pipe or a cgroup is left at its end.
func childRunner(t *testing.T) (*Runner, *run) {
	root, err := cgroup.Open(cgroup.Options{Name: fmt.Sprint("jobs-", os.Getpid())})
	if err != nil {
		t.Fatal(err)
	}
	open := func() (n int) {
		links, _ := filepath.Glob("/proc/self/fd/*")
		for _, link := range links {
			if target, _ := os.Readlink(link); strings.HasPrefix(target, "pipe:") || strings.Contains(target, "@job-") {
				n++
			}
		}
		return n
	}
	percent, before := debug.SetGCPercent(-1), open() // a collection would close leaked files
	t.Cleanup(func() {
		if left, _ := filepath.Glob(root.Path() + "/@job-*"); left != nil || open() > before {
			t.Errorf("the cgroups %v and %d files are left", left, open()-before)
		}
		debug.SetGCPercent(percent)
		all, _ := root.Self()
		all.Remove()
		root.Close()
	})
	return &Runner{Deps: Deps{Log: slog.New(slog.DiscardHandler)}, ctx: t.Context(), cgroups: root},
		&run{request: request{Key: theDrill}, id: "1", steps: make(chan string, 4), output: &sandbox.Tail{Max: 1}}
}

func eventually(t *testing.T, what string, done func() bool) {
	for end := time.Now().Add(tier.Hang); !done(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Errorf("timeout waiting until %s", what)
			return
		}
	}
}

func TestNoProcessOfAChildOutlivesItsResult(t *testing.T) {
	b, r := childRunner(t)
	wantText(t, either(b.runChild(t.Context(), r, "read n <&3; step $n; step $$; sleep 1000 & pass; wait", 42, 0)), "Passed:true")
	wantText(t, <-r.steps, "42")
	process := "/proc/" + <-r.steps
	eventually(t, "the child is reaped", func() bool { _, err := os.Stat(process); return err != nil })
	wantText(t, either(b.runChild(t.Context(), r, "exit", nil, 0)), "the process that runs the drill was killed")
}

func TestACanceledChildGetsTimeToStop(t *testing.T) {
	b, r := childRunner(t)
	ctx, cancel := context.WithCancelCause(t.Context())
	go func() {
		eventually(t, "the output arrives", func() bool { return len(r.output.Lines()) > 0 })
		cancel(errors.New("stopped by ann"))
	}()
	result, err := b.runChild(ctx, r, "echo working >&2; cat <&3 >/dev/null; pass", nil, tier.Hang)
	wantText(t, result, "Passed:true")
	wantText(t, err, "stopped by ann")
}

func TestAStoppingDaemonWaitsNeitherForAChildNorForItsOutput(t *testing.T) {
	b, r := childRunner(t)
	ctx, cancel := context.WithCancel(t.Context())
	b.ctx = ctx
	held := make(chan *os.File, 1)
	go func() {
		output, _ := os.OpenFile("/proc/"+<-r.steps+"/fd/2", os.O_WRONLY, 0) // as a process that cannot be killed would hold it
		held <- output
		cancel()
	}()
	wantText(t, either(b.runChild(ctx, r, "step $$; exec sleep 1000", nil, time.Hour)), "context canceled")
	wantText(t, (<-held).Close(), "<nil>")
}

func TestAChildThatCannotBeStartedIsAnError(t *testing.T) {
	b, r := childRunner(t)
	start := func() error { _, err := b.runChild(t.Context(), r, "pass", nil, 0); return err }
	sysfault.Sweep{Skip: "^[^p]"}.Run(t, func(attempt sysfault.Attempt) { attempt(start) }) // each pipe
	r.Kind = "bad/kind"
	wantText(t, start(), "bad/kind")
	r.id = "bad/id"
	wantText(t, start(), "bad/id")
}
