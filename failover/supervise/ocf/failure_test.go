package ocf

import (
	"bufio"
	"context"
	"io"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/test/sysfault"
	"github.com/hanode/hanode/internal/test/tier"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want an error with %q", err, text)
	}
}

func errorOf[T any](_ T, err error) error { return err }

func TestEachFailedSystemCallOfDescribeIsReported(t *testing.T) {
	install(t, "echo '"+sample+"'")
	sysfault.Sweep{Skip: " /etc/", Also: "^stat .*/test/x$"}.Run(t, func(attempt sysfault.Attempt) {
		described.Clear()
		attempt(func() error { return errorOf(Describe(t.Context(), "test:x", nil)) })
	})
}

func TestASkeletonIsWrittenCompletelyOrNotAtAll(t *testing.T) {
	sysfault.Sweep{Also: "^close"}.Run(t, func(attempt sysfault.Attempt) {
		dir := t.TempDir()
		failed := attempt(func() error { _, _, err := WriteSkeleton(dir, "local:app"); return err })
		if files, _ := os.ReadDir(dir); failed != "" && len(files) > 0 {
			t.Errorf("after a failed %s, there are %v", failed, files)
		}
	})
}

func TestAnActionThatCannotStartSaysWhy(t *testing.T) {
	r := install(t, "")
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	wantError(t, r.Run(canceled, Call{Action: Stop}).Err(), "stop was not run")
	wantError(t, r.Run(t.Context(), Call{Action: Stop, FilesMax: 1<<31 - 1}).Err(), "could not start: cannot set files_max")
	root, err := cgroup.Simulated(t.TempDir()).Self()
	must(t, err)
	wantError(t, r.Run(t.Context(), Call{Action: Stop, Parent: root}).Err(), "could not start: cgroup")
}

func TestStartTriesToCreateTheStateDirectoryButDoesNotNeedIt(t *testing.T) {
	r := install(t, "")
	must(t, sysfault.Fail(t, "^mkdir "+stateDir, func() error { return r.Run(t.Context(), Call{Action: Start}).Err() }))
}

func TestADaemonCanPrintAfterItsStartActionHasExited(t *testing.T) {
	r := install(t, `mkfifo $OCF_ROOT/go; { read line <$OCF_ROOT/go; echo $line; } &`)
	output, w, err := os.Pipe()
	must(t, err)
	defer output.Close()
	defer w.Close()
	must(t, sysfault.Fail(t, "^mkdir", func() error { return r.Run(t.Context(), Call{Action: Start, Output: w}).Err() }))
	must(t, os.WriteFile(Root()+"/go", []byte("listening\n"), 0))
	must(t, output.SetReadDeadline(time.Now().Add(tier.Hang)))
	if line, err := bufio.NewReader(output).ReadString('\n'); line != "listening\n" {
		t.Errorf("got %q, %v", line, err)
	}
}

func TestOnlyAFloodOfOutputIsThrottled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, size := range []int64{floodBytes, 2 * floodBytes} {
			f, err := os.Create(t.TempDir() + "/output")
			must(t, err)
			must(t, f.Truncate(size))
			began := time.Now()
			if readOutput(f, io.Discard, make(chan string, 1)); (time.Since(began) > 0) != (size > floodBytes) {
				t.Errorf("%d bytes took %v", size, time.Since(began))
			}
		}
	})
}
