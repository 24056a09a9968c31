package cgroup

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/cgroup/lineage"
	"github.com/hanode/hanode/internal/test/tier"
)

// escapeWorld is a watched service with two processes, and a place outside it.
type escapeWorld struct {
	t          *testing.T
	root       *Root
	watcher    *Watcher
	svc, p, q  *Group
	outsideDir string
}

func newEscapeWorld(t *testing.T, tracker *lineage.Tracker) *escapeWorld {
	t.Helper()
	w := &escapeWorld{t: t, root: testRoot(t, false), outsideDir: testRoot(t, false).Path()}
	w.watcher = w.root.NewWatcher(tracker, func(Escape) {})
	t.Cleanup(w.watcher.Close)
	w.svc = w.must(w.root.Group("db"))
	w.p, w.q = w.must(w.svc.Sub("p")), w.must(w.svc.Sub("q"))
	if err := w.watcher.Watch(w.svc); err != nil {
		t.Fatal(err)
	}
	return w
}

func (w *escapeWorld) must(g *Group, err error) *Group {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() { g.Close() })
	return g
}

func (w *escapeWorld) outside(name string) string {
	dir := filepath.Join(w.outsideDir, name)
	if err := os.Mkdir(dir, 0o755); err != nil {
		w.t.Fatal(err)
	}
	return dir
}

// start runs a script in a cgroup, and returns its pid and the pid that it prints.
func (w *escapeWorld) start(dir, script string, args ...string) (main, printed int) {
	w.t.Helper()
	cmd := exec.Command("/bin/sh", append([]string{"-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, dir, "/bin/sh", "-c", script}, args...)...)
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		w.t.Fatal(err)
	}
	line, _ := bufio.NewReader(out).ReadString('\n')
	go cmd.Wait()
	if printed, err = strconv.Atoi(strings.TrimSpace(line)); err != nil {
		w.t.Fatalf("the script printed %q", line)
	}
	return cmd.Process.Pid, printed
}

// daemonize does what su - does with a program that puts itself into the background. Only a process without parent, session or environment remains.
const daemonize = `echo $$ >"$0/cgroup.procs"; env -i setsid sh -c '(sleep 1000 >/dev/null & echo $!) &'`

func lives(pid int) bool {
	_, state := parentOf(pid)
	return state != "" && state != "Z"
}

func awaitExit(t *testing.T, pid int) {
	t.Helper()
	for ctx := within(t, tier.Timeout(20*time.Second)); lives(pid); time.Sleep(time.Millisecond) {
		if ctx.Err() != nil {
			t.Fatalf("pid %d still runs in %s", pid, cgroupOf(pid))
		}
	}
}

func testTracker(t *testing.T) *lineage.Tracker {
	t.Helper()
	if _, err := os.Stat("/sys/kernel/btf/vmlinux"); err != nil || os.Geteuid() != 0 {
		t.Skip("needs root and a kernel with BTF")
	}
	if _, err := os.Stat(filepath.Join(testRoot(t, false).Path(), "cgroup.kill")); err != nil {
		t.Skip("needs Linux 5.14")
	}
	tracker, err := lineage.Open()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(tracker.Close)
	return tracker
}

// TestHelperBornInto is run by a copy of the test binary: it starts a program in another cgroup with CLONE_INTO_CGROUP, as container runtimes do.
func TestHelperBornInto(t *testing.T) {
	dir, err := os.Open(os.Getenv("BORN_INTO"))
	if err != nil {
		t.Skip("only a helper")
	}
	cmd := exec.Command("sleep", "1000")
	cmd.SysProcAttr = &syscall.SysProcAttr{UseCgroupFD: true, CgroupFD: int(dir.Fd())}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	fmt.Println(cmd.Process.Pid)
}

func TestProcessesThatLeaveTheirGroupAreFenced(t *testing.T) {
	tracker := testTracker(t)

	t.Run("a scope is adopted by the group that its process came from", func(t *testing.T) {
		w := newEscapeWorld(t, tracker)
		scope := w.outside("session-c1.scope")
		_, pid := w.start(w.p.Path(), daemonize, scope)
		if err := w.q.Kill(); err != nil {
			t.Fatal(err)
		}
		if err := w.svc.Freeze(); err != nil {
			t.Fatal(err)
		}
		if err := w.svc.WaitFrozen(within(t, tier.Timeout(20*time.Second))); err != nil {
			t.Fatal(err)
		}
		if _, frozen, _ := eventsOf(scope); !frozen || !lives(pid) || !strings.HasSuffix(cgroupOf(pid), ".scope") {
			t.Fatalf("frozen %v, alive %v, in %s", frozen, lives(pid), cgroupOf(pid))
		}
		if pids, _ := w.p.Procs(); !slices.Contains(pids, pid) || !w.p.Has(pid) || w.q.Has(pid) || !w.svc.IDs()[idOf(scope)] {
			t.Errorf("pid %d is not counted with its group: %v", pid, pids)
		}
		if got := w.root.EarlierScopes(); len(got) != 1 || got[0].ID() != idOf(scope) {
			t.Errorf("the next daemon would find %v", got)
		}
		if got := testRoot(t, false).EarlierScopes(); len(got) != 0 {
			t.Errorf("another node would kill %v", got)
		}
		if err := w.p.Kill(); err != nil {
			t.Fatal(err)
		}
		awaitExit(t, pid)
	})

	for name, dir := range map[string]string{"a scope with a stranger": "session-7.scope", "a cgroup that is no scope": "shared"} {
		t.Run(name+" loses only the service's process", func(t *testing.T) {
			w := newEscapeWorld(t, tracker)
			shared := w.outside(dir)
			_, stranger := w.start(shared, "echo $$; exec sleep 1000")
			_, pid := w.start(w.p.Path(), daemonize, shared)
			if err := w.p.Kill(); err != nil {
				t.Fatal(err)
			}
			awaitExit(t, pid)
			if f := w.watcher.Look(); !lives(stranger) || !strings.HasSuffix(cgroupOf(stranger), dir) || len(f.Scopes)+len(f.Failures) > 0 {
				t.Errorf("stranger alive %v in %s; findings %+v", lives(stranger), cgroupOf(stranger), f)
			}
		})
	}

	t.Run("a child that is born into another cgroup", func(t *testing.T) {
		w := newEscapeWorld(t, tracker)
		_, pid := w.start(w.p.Path(), `BORN_INTO=$0 exec "$1" -test.run=TestHelperBornInto`, w.outside("libpod-1.scope"), os.Args[0])
		if err := w.svc.Kill(); err != nil {
			t.Fatal(err)
		}
		awaitExit(t, pid)
	})

	t.Run("processes that stay cause no search", func(t *testing.T) {
		w := newEscapeWorld(t, tracker)
		w.start(w.p.Path(), `setsid sh -c 'sleep 1000 & echo $!'`)
		if n := tracker.Moves(w.svc.ID()); n != 0 {
			t.Errorf("%d moves", n)
		}
	})

	t.Run("a hunter kills by the mark alone", func(t *testing.T) {
		w := newEscapeWorld(t, tracker)
		shared := w.outside("shared")
		_, stranger := w.start(shared, "echo $$; exec sleep 1000")
		_, pid := w.start(w.p.Path(), daemonize, shared)
		files, err := tracker.Files()
		if err != nil {
			t.Fatal(err)
		}
		var fds []int
		for _, f := range files {
			defer f.Close()
			fds = append(fds, int(f.Fd()))
		}
		h, ids := lineage.NewHunter(fds), []uint64{w.svc.ID()}
		if !h.Needed(ids[0]) {
			t.Error("the move was not counted")
		}
		h.Kill(ids, func() {})
		awaitExit(t, pid)
		if n := testing.AllocsPerRun(20, func() { h.Kill(ids, func() {}) }); n != 0 { // an average, because other goroutines count too
			t.Errorf("%v allocations", n)
		}
		if err := tracker.SetHandled(ids[0], tracker.Moves(ids[0])); err != nil || h.Needed(ids[0]) || !lives(stranger) {
			t.Errorf("error %v, still needed %v, stranger alive %v", err, h.Needed(ids[0]), lives(stranger))
		}
	})
}

func TestDescendantsAreFoundWithoutATracker(t *testing.T) {
	w := newEscapeWorld(t, nil)
	var now unix.Timespec
	main, pid := w.start(w.p.Path(), `sh -c 'echo $$ >"$0/cgroup.procs"; echo $$; exec sleep 1000' "$0"; :`, w.outside("session-c1.scope"))
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &now); err != nil {
		t.Fatal(err)
	}
	ancestor := Ancestor{Pid: main, Running: time.Duration(now.Nano()) - time.Minute, Service: w.svc, Origin: w.p.Path()}
	if err := w.watcher.Descendants([]Ancestor{ancestor}); err != nil || w.p.Has(pid) {
		t.Fatalf("a reused pid was taken for the service's process (error %v)", err)
	}
	ancestor.Running += time.Minute
	if err := w.watcher.Descendants([]Ancestor{ancestor}); err != nil {
		t.Fatal(err)
	}
	if err := w.p.Kill(); err != nil {
		t.Fatal(err)
	}
	awaitExit(t, pid)
}

func TestKillWithoutCgroupKill(t *testing.T) {
	w := newEscapeWorld(t, nil)
	w.root.withoutKill = true
	h, err := w.svc.Handles()
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	if st, err := h.Kill.Stat(); err != nil || !st.IsDir() {
		t.Fatalf("the guard would get cgroup.kill (error %v)", err)
	}
	self := w.must(w.root.Self())
	for name, kill := range map[string]func() error{
		"service": w.svc.Kill,
		"root":    self.Kill,
		"guard": func() error {
			k, fd := new(Killer), int(h.Kill.Fd())
			if n := testing.AllocsPerRun(50, func() { k.Kill(fd) }); n != 0 {
				return fmt.Errorf("%v allocations", n)
			}
			return nil
		},
	} {
		// Each generation forks the next and exits, so a list of pids is out of date at once.
		w.start(w.p.Path(), `echo $$; exec >/dev/null; next() { [ $1 -gt 0 ] && { next $(($1 - 1)) & exit; }; sleep 1000; }; next 500`)
		w.start(w.q.Path(), `setsid sleep 1000 & echo $!`)
		if err := kill(); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if err := w.svc.WaitEmpty(within(t, tier.Timeout(20*time.Second))); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if _, frozen, _ := eventsOf(w.p.Path()); frozen {
			t.Fatalf("%s: the group stays frozen", name)
		}
	}
}
