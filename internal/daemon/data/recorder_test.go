package data

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/test/sysfault"
	"github.com/hanode/hanode/internal/test/tier"
	"github.com/hanode/hanode/replication/recorder"
)

// TestMain also plays a recorder process, which prints what it reads from its control pipe and then fails.
func TestMain(m *testing.M) {
	switch {
	case len(os.Args) > 1 && os.Args[1] == launch.Subcommand:
		fmt.Fprintln(os.Stderr, launch.Child(os.Args[2:]))
		os.Exit(127)
	case len(os.Args) > 1 && os.Args[1] == recorder.Subcommand:
		io.Copy(os.Stdout, os.NewFile(3, "control"))
		os.Exit(3)
	}
	m.Run()
}

// checkPipes returns a function that reports pipes that were opened in between and are still open.
func (r *rig) checkPipes() func() {
	count := func() (n int) {
		files, _ := filepath.Glob("/proc/self/fd/*")
		for _, f := range files {
			if target, _ := os.Readlink(f); strings.HasPrefix(target, "pipe:") {
				n++
			}
		}
		return n
	}
	before, percent := count(), debug.SetGCPercent(-1) // the collector would close them
	return func() {
		defer debug.SetGCPercent(percent)
		for began := time.Now(); count() > before; time.Sleep(10 * time.Millisecond) {
			if time.Since(began) > tier.Hang {
				r.Fatal("a pipe is still open")
			}
		}
	}
}

func TestTheExitOfARecorderIsExplainedByItsLastOutput(t *testing.T) {
	r := newRig(t)
	defer r.checkPipes()()
	for output, want := range map[string]string{
		"level=INFO msg=started\nbad disk\n": "bad disk",
		"level=INFO msg=started\n":           "exit status 3",
		strings.Repeat("x", 1<<18):           "exit status 3",
		"":                                   "killed",
	} {
		control, exited, kill, err := r.archiveKeeper().start(nil)
		r.must(err)
		if r.must(errOf(io.WriteString(control, output))); want == "killed" {
			kill()
		}
		r.must(control.Close())
		r.wantText(<-exited, want)
	}
}

func TestARecorderThatCannotStartLeavesNoPipeOpen(t *testing.T) {
	r := newRig(t)
	defer r.checkPipes()()
	k := r.archiveKeeper()
	start := func() error {
		_, _, _, err := k.start(nil)
		return err
	}
	r.wantFault("^open /dev/null", start)
	defer launch.Simulate(nil)() // no process starts
	sysfault.Sweep{Skip: "^readlink"}.Run(t, func(attempt sysfault.Attempt) {
		attempt(func() error {
			if err := start(); sysfault.Is(err) {
				return err
			}
			return nil
		})
	})
}
