package guard

import (
	"context"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/base/cgroup/lineage"
	"github.com/hanode/hanode/internal/test/sysfault"
)

// unanswered returns a client whose guard is the test.
func unanswered(t *testing.T) (*Guard, *bench) {
	b := newBench(t)
	g := &Guard{log: slog.New(slog.DiscardHandler), conn: must(net.FileConn(b.daemon)).(*net.UnixConn),
		process: new(os.Process), gone: make(chan struct{}), waiting: map[uint32]chan answer{}}
	t.Cleanup(func() { g.conn.Close() })
	return g, b
}

func TestClientReportsAGuardThatDoesNotRespond(t *testing.T) {
	g, b := unanswered(t)
	if g.Look(); !b.receive() || b.alert == 0 {
		t.Error("the guard was not told to look")
	}
	expired, cancel := context.WithCancel(t.Context())
	cancel()
	if g.Answers(expired) || !b.receive() {
		t.Error("the guard counts as responsive, or was not asked")
	}
	wantError(t, g.Remove(expired, 7), "did not respond")
	wantError(t, g.SetAddresses(expired, 7, [][]byte{{1}}), "the netlink message has 1 bytes")
	wantError(t, g.SetAddresses(expired, 7, make([][]byte, maxNetlink+1)), "supports at most")
	group := must(cgroup.Simulated(b.dir).Group("db"))
	group.Close()
	wantError(t, g.Add(expired, Service{Group: group}), "cannot register")
	wantError(t, g.Follow(expired, 7, group), "did not respond")
	if open := sysfault.OpenFiles(b.dir); len(open)+len(g.waiting) > 0 {
		t.Errorf("the files %v and %d requests remain", open, len(g.waiting))
	}
	group.Remove()
	wantError(t, g.Follow(expired, 7, group), "cannot register")
	wantError(t, g.Close(expired), "still enforcing")
	wantError(t, g.Remove(expired, 7), "cannot send")

	g, _ = unanswered(t)
	close(g.gone)
	wantError(t, g.Remove(t.Context(), 7), "has exited")
}

func TestClientNeedsAStartupMessage(t *testing.T) {
	g, b := unanswered(t)
	must(unix.Write(b.sock, []byte("short")))
	wantError(t, g.hello(), "truncated message")
	unix.Shutdown(b.sock, unix.SHUT_WR)
	wantError(t, g.hello(), "no startup message")
}

// wantNoLeak requires that f closes the files that it opens.
func wantNoLeak(t *testing.T, f func()) {
	t.Helper()
	before := len(must(os.ReadDir("/proc/self/fd")))
	f()
	if after := len(must(os.ReadDir("/proc/self/fd"))); after > before {
		t.Errorf("%d files were left open", after-before)
	}
}

func TestClientThatCannotStartAGuardLeavesNothingOpen(t *testing.T) {
	unanswered(t) // the network poller opens its files at first use
	notACgroup := must(cgroup.Simulated(t.TempDir()).Group("guard"))
	start := func() error { _, err := Start(Config{Group: notACgroup}); return err }
	wantNoLeak(t, func() { wantError(t, start(), "fork/exec") })
	for _, call := range []string{"^socketpair", "^open /dev/null", "^mkdir "} {
		wantError(t, sysfault.Fail(t, call, start), sysfault.Err.Error())
	}
}

func TestClientKeepsNoCopyOfTheFilesThatItSends(t *testing.T) {
	l := startLocal(t)
	wantNoLeak(t, func() { l.add(t) })
	if tracker, err := lineage.Open(); err == nil {
		wantNoLeak(t, func() {
			if err := l.UseTracker(t.Context(), tracker); err != nil {
				t.Error(err)
			}
		})
		wantError(t, l.UseTracker(t.Context(), tracker), "rejected")
		tracker.Close()
		wantError(t, l.UseTracker(t.Context(), tracker), "cannot duplicate")
	}
	if err := l.Kill(); err != nil {
		t.Fatal(err)
	}
	<-l.Done()
	wantError(t, l.Kill(), "already finished")
}

func TestGuardWithoutItsSocketExitsWithAnError(t *testing.T) {
	path := os.NewFile(uintptr(must(unix.Open("/", unix.O_PATH|unix.O_CLOEXEC, 0))), "not a socket")
	defer path.Close()
	cmd := exec.Command(self, Subcommand)
	cmd.ExtraFiles = []*os.File{path}
	if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), "control socket") {
		t.Errorf("got %v: %s", err, out)
	}
}
