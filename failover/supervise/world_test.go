package supervise

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/test/leaktest"
	"github.com/hanode/hanode/internal/test/tier"
)

// The test binary is its own exec step, and a program that asks for role signals.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 {
		switch os.Args[1] {
		case launch.Subcommand:
			fmt.Fprintln(os.Stderr, ExecChild(os.Args[2:]))
			os.Exit(127)
		case "notify":
			fmt.Println(barrier(os.Getenv("NOTIFY_SOCKET"), os.Args[2]))
			return
		case "be-hot":
			beHot()
			return
		}
	}
	os.Exit(m.Run())
}

func beHot() {
	c := make(chan os.Signal, 4)
	signal.Notify(c, syscall.SIGUSR1, syscall.SIGUSR2)
	fmt.Println("hot, as", os.Getenv("HANODE_ROLE"))
	for s := range c {
		fmt.Println(s)
	}
}

// world is a supervisor under test with what it said.
type world struct {
	*Supervisor
	t     *testing.T
	root  *cgroup.Root
	group *cgroup.Group
	end   func() error

	mu     sync.Mutex
	lines  []string
	events []Event
	seen   []cluster.Instant // when each event was delivered
}

func newWorld(t *testing.T, change func(*Config), specs ...cluster.ProcessSpec) *world {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root: makes cgroups")
	}
	checkResources(t)
	privateNotifyDir(t)
	w := &world{t: t}
	var err error
	w.root, err = cgroup.Open(cgroup.Options{Name: fmt.Sprintf("test-%d-%d", os.Getpid(), rt.Now()%1e9), Processes: os.Getenv("HANODE_TEST_PROCESSES") != ""})
	if err != nil {
		t.Fatal(err)
	}
	if w.group, err = w.root.Group("svc"); err != nil {
		t.Fatal(err)
	}
	cfg := Config{
		Service: "svc", Specs: specs, Group: w.group,
		OnFailure: cluster.OnFailure{Restarts: 0, Within: time.Minute, Then: "failover"},
		Output: func(p string, line []byte) {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.lines = append(w.lines, p+": "+string(line))
		},
		Events: func(e Event) {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.events, w.seen = append(w.events, e), append(w.seen, rt.Now())
		},
	}
	if change != nil {
		change(&cfg)
	}
	w.Supervisor, err = New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- w.Run(ctx) }()
	w.end = sync.OnceValue(func() error { cancel(); return <-ended })
	t.Cleanup(func() {
		if err := w.end(); err != nil {
			t.Error(err)
		}
		if left, _ := filepath.Glob(w.group.SubPath("*/cgroup.procs")); len(left) > 0 {
			t.Errorf("cgroups are left: %v", left)
		}
		if populated, _, err := w.group.State(); populated || err != nil {
			t.Errorf("something is left: %v", err)
		}
		if err := w.group.Remove(); err != nil {
			t.Error(err)
		}
		self, err := w.root.Self()
		if err != nil {
			t.Fatal(err)
		}
		if err := self.Remove(); err != nil {
			t.Error(err)
		}
		w.root.Close()
		if t.Failed() {
			w.mu.Lock()
			defer w.mu.Unlock()
			for _, e := range w.events {
				t.Logf("event %v %s %s", e.Kind, e.Process, e.Reason)
			}
			for _, l := range w.lines {
				t.Log(l)
			}
		}
	})
	return w
}

// checkResources requires that a test leaves no open file and no start slot behind.
func checkResources(t *testing.T) {
	leaktest.Check(t)
	t.Cleanup(func() {
		eventually(t, "all start slots", func() (any, bool) { return nil, freeTurns() == startsAtOnce })
	})
}

func freeTurns() int {
	turns.mu.Lock()
	defer turns.mu.Unlock()
	return turns.free
}

// privateNotifyDir gives a test its own directory for notify sockets, which must be empty in the end.
func privateNotifyDir(t *testing.T) {
	dir, err := os.MkdirTemp("/tmp", "notify") // t.TempDir can be too long for a socket address
	must(t, err)
	replace(t, &notifyDir, dir)
	t.Cleanup(func() { must(t, errors.Join(os.Remove(dir), os.RemoveAll(dir))) })
}

func replace[T any](t *testing.T, variable *T, value T) {
	old := *variable
	*variable = value
	t.Cleanup(func() { *variable = old })
}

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

func async(f func() error) <-chan error {
	result := make(chan error, 1)
	go func() { result <- f() }()
	return result
}

// within is a context for one call.
func within(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	t.Cleanup(cancel)
	return ctx
}

func (w *world) start(role string) {
	w.t.Helper()
	if err := w.Start(within(w.t, tier.Timeout(10*time.Second)), role, 7); err != nil {
		w.t.Fatal(err)
	}
}

// kill9 kills the program of the n-th process.
func (w *world) kill9(n int) int {
	w.t.Helper()
	pid := w.Processes()[n].PID
	if pid <= 1 {
		w.t.Fatalf("it does not run: %+v", w.Processes()[n])
	}
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		w.t.Fatal(err)
	}
	return pid
}

// line waits for a line of output that contains want.
func (w *world) line(want string) string {
	w.t.Helper()
	return eventually(w.t, "a line with "+want, func() (string, bool) {
		w.mu.Lock()
		defer w.mu.Unlock()
		for _, l := range w.lines {
			if strings.Contains(l, want) {
				return l, true
			}
		}
		return "", false
	})
}

// event waits for the n-th event of a kind, and returns when it was delivered.
func (w *world) event(kind EventKind, n int) (Event, cluster.Instant) {
	w.t.Helper()
	type both struct {
		e  Event
		at cluster.Instant
	}
	b := eventually(w.t, fmt.Sprintf("event %q no. %d", kind, n), func() (both, bool) {
		w.mu.Lock()
		defer w.mu.Unlock()
		k := 0
		for i, e := range w.events {
			if e.Kind == kind {
				if k++; k == n {
					return both{e, w.seen[i]}, true
				}
			}
		}
		return both{}, false
	})
	return b.e, b.at
}

func (w *world) count(kind EventKind) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	n := 0
	for _, e := range w.events {
		if e.Kind == kind {
			n++
		}
	}
	return n
}

func eventually[T any](t *testing.T, what string, f func() (T, bool)) T {
	t.Helper()
	deadline := time.Now().Add(tier.Timeout(8 * time.Second))
	for pause := 500 * time.Microsecond; ; pause = min(pause*5/4, 50*time.Millisecond) {
		v, ok := f()
		if ok {
			return v
		}
		if time.Now().After(deadline) {
			t.Fatalf("waited in vain for %s", what)
		}
		time.Sleep(pause)
	}
}

func sh(name, script string) cluster.ProcessSpec {
	return cluster.ProcessSpec{Name: name, Start: []string{"/bin/sh", "-c", script}, Ready: "started", StopTimeout: tier.Hang, StartTimeout: tier.Hang}
}

const forever = "while :; do sleep 100 & wait $!; done"

func (w *world) lineCount(want string) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	n := 0
	for _, l := range w.lines {
		if strings.Contains(l, want) {
			n++
		}
	}
	return n
}
