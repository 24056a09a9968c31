package launch

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/tier"
)

func TestACanceledRunKillsDaemonsThatWereAllowedToLinger(t *testing.T) {
	started, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer started.Close()
	defer w.Close()
	p := program("sh", "-c", "setsid sh -c 'echo >&3; exec sleep 1000' & wait")
	p.Cgroup, p.Lingers, p.Files = sub(t, group(t), "hook"), true, []*os.File{w}
	ctx, cancel := context.WithTimeout(t.Context(), tier.Hang)
	defer cancel()
	go func() {
		started.Read(make([]byte, 1))
		cancel()
	}()
	if res, err := Run(ctx, p); !errors.Is(err, context.Canceled) {
		t.Fatalf("Run returned %v: %s", err, res.Output)
	}
	hang, stop := context.WithTimeout(t.Context(), tier.Timeout(10*time.Second))
	defer stop()
	if err := p.Cgroup.WaitEmpty(hang); err != nil {
		t.Errorf("the daemon survived: %v", err)
	}
}

func TestTheForkServerReportsALackOfFileDescriptors(t *testing.T) {
	const inChild = "LAUNCH_TEST_FEW_FILES" // the limit applies to a whole process
	if os.Getenv(inChild) == "" {
		cmd := exec.CommandContext(t.Context(), self, "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), inChild+"=1")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return
	}
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: 64, Max: 64}); err != nil {
		t.Fatal(err)
	}
	var files []*os.File
	for f, err := os.Open(os.DevNull); err == nil; f, err = os.Open(os.DevNull) {
		defer f.Close()
		files = append(files, f)
	}
	for free, f := range files[:4] { // each step of the start fails in turn
		if _, err := openNursery(); !errors.Is(err, syscall.EMFILE) {
			t.Errorf("with %d free descriptors, the error is %v", free, err)
		}
		f.Close()
	}
}
