package logpipe

import (
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/internal/test/tier"
)

type hanging struct {
	mu   sync.Mutex
	free chan struct{}
	got  strings.Builder
}

func (h *hanging) Write(b []byte) (int, error) {
	<-h.free
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.got.Write(b)
}

func TestAReaderThatHangsHoldsNobodyUpAndHearsWhatWasLeftOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &hanging{free: make(chan struct{})}
		p := New(h)
		line := strings.Repeat("x", 1023) + "\n"
		began := time.Now()
		for range 3 * MaxQueued / len(line) {
			if n, err := io.WriteString(p, line); n != len(line) || err != nil {
				t.Fatal(n, err)
			}
		}
		if d := time.Since(began); d != 0 {
			t.Errorf("the writer waited for %v", d)
		}
		close(h.free)
		p.Close(time.Second)
		got := h.got.String()
		if lines := strings.Count(got, line); lines < MaxQueued/len(line) || lines > 2*MaxQueued/len(line) {
			t.Errorf("%d lines came through", lines)
		}
		if !strings.Contains(got, "log lines because the log reader was too slow") {
			t.Error("nothing says that lines are missing")
		}
	})
}

func TestCloseDoesNotWaitForEverForAReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &hanging{free: make(chan struct{})}
		p := New(h)
		io.WriteString(p, "the last word\n")
		began := time.Now()
		p.Close(time.Second)
		if d := time.Since(began); d != time.Second {
			t.Errorf("it took %v", d)
		}
		close(h.free)
	})
}

// The test binary writes to a pipe that nobody reads any more.
func TestAClosedPipeDoesNotEndTheDaemon(t *testing.T) {
	if os.Getenv("LOGPIPE_CHILD") != "" {
		KeepAlive()
		p := New(os.Stderr)
		for range 3 {
			io.WriteString(p, "a line\n")
			time.Sleep(time.Millisecond)
		}
		p.Close(tier.Timeout(time.Second))
		os.Stdout.WriteString("alive\n")
		if out, err := exec.Command("/bin/sh", "-c", "grep SigIgn /proc/self/status").Output(); err == nil {
			os.Stdout.Write(out)
		}
		os.Exit(0)
	}
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	r.Close()
	cmd := exec.Command(os.Args[0], "-test.run", "^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), "LOGPIPE_CHILD=1")
	cmd.Stderr = w
	out, err := cmd.Output()
	if err != nil || !strings.HasPrefix(string(out), "alive\n") {
		t.Fatalf("%q, %v", out, err)
	}
	_, ignored, ok := strings.Cut(string(out), "SigIgn:")
	mask, err := strconv.ParseUint(strings.TrimSpace(ignored), 16, 64)
	if !ok || err != nil {
		t.Fatalf("%q: %v", out, err)
	}
	if mask&(1<<(syscall.SIGPIPE-1)) != 0 {
		t.Errorf("the daemon's programs inherit an ignored SIGPIPE: %x", mask)
	}
}
