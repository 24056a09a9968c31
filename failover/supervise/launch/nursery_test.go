package launch

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/test/tier"
)

// nursed gives this process a nursery for the time of a test.
func nursed(t *testing.T) *nursery {
	t.Helper()
	n, err := openNursery()
	if err != nil {
		t.Fatal(err)
	}
	present.Store(n)
	t.Cleanup(func() {
		present.Store(nil)
		n.conn.Close()
		<-n.gone
	})
	return n
}

func (n *nursery) ordered() uint32 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.seq
}

func TestANurseryStartsProgramsAsTheExecStepDoes(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: uses real-time scheduling")
	}
	n := nursed(t)
	for name, test := range map[string]func(*testing.T){
		"errors":    TestStartTellsTheDifferenceBetweenRunningAndNot,
		"real time": TestAProgramOfARealtimeDaemonIsNotRealtime,
		"its end":   TestRunKillsItsProcessGroupAtTheEndOfItsTime,
	} {
		before := n.ordered()
		t.Run(name, test)
		if n.ordered() == before {
			t.Errorf("%s: the nursery was not asked", name)
		}
	}
}

// What a program sees of how it was started must not depend on the way.
func TestAProgramSeesTheSameWorldOnEitherWay(t *testing.T) {
	look := func() string {
		p := program("sh", "-c", `ulimit -Sn; ulimit -Hn; umask; pwd; env | sort; grep -E 'Sig(Blk|Ign)|Groups|Uid|Gid|NSsid' /proc/self/status | cut -f1,2; cat /proc/self/oom_score_adj; cut -d' ' -f4 /proc/$$/stat; readlink /proc/self/fd/0; sed 's/.*) . //' /proc/self/stat | cut -d' ' -f 16,37,38; printf '%s\n' "$0"`, "a\xffb")
		p.Dir, p.Env = "/tmp", append(p.Env, "EMPTY=", "ODD=\xfe")
		if os.Geteuid() == 0 {
			p.User = "nobody"
		}
		res, err := Run(t.Context(), p)
		if err != nil || res.Code != 0 {
			t.Fatalf("%+v, %v", res, err)
		}
		return strings.Join(strings.Fields(string(res.Output)), " ")
	}
	byStep := look()
	nursed(t)
	byNursery := look()
	sid := func(s string) string { // the one thing that differs: its own number
		before, after, _ := strings.Cut(s, "NSsid: ")
		_, after, _ = strings.Cut(after, " ")
		return before + after
	}
	if sid(byStep) != sid(byNursery) {
		t.Errorf("by the exec step:\n%s\nby the nursery:\n%s", byStep, byNursery)
	}
}

func TestAProgramGetsTheLimitOfOpenFilesThatTheDaemonWasStartedWith(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command("sh", "-c", `ulimit -Sn 321; exec "$0" be-nursed`, self).Output()
	if string(out) != "321\n" || err != nil {
		t.Errorf("%q, %v", out, err)
	}
}

func group(t *testing.T) *cgroup.Group {
	root, err := cgroup.Open(cgroup.Options{Name: fmt.Sprintf("launch-%d-%d", os.Getpid(), rt.Now()%1e9)})
	if err != nil || root.Report().Mode == "processes" {
		t.Skip("no cgroups can be made here")
	}
	g, err := root.Group("s")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		g.Thaw()
		g.Kill()
		g.WaitEmpty(context.Background())
		g.Remove()
		root.Close()
		os.Remove(root.Path())
	})
	return g
}

func sub(t *testing.T, g *cgroup.Group, name string) *cgroup.Group {
	s, err := g.Sub(name)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

func TestAProgramThatIsBornIntoAFrozenServiceKeepsNobodyWaiting(t *testing.T) {
	g := group(t)
	nursed(t)
	if err := g.Freeze(); err != nil {
		t.Fatal(err)
	}
	p := program("true")
	p.Cgroup = sub(t, g, "frozen")
	frozen, err := Start(p)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), tier.Timeout(5*time.Second))
	defer cancel()
	if res, err := Run(ctx, program("true")); err != nil || res.Code != 0 {
		t.Errorf("another program: %+v, %v", res, err)
	}
	if err := frozen.Exec(50 * time.Millisecond); err == nil || !strings.Contains(err.Error(), "the cgroup is frozen") {
		t.Errorf("the frozen one: %v", err)
	}
	if err := g.Thaw(); err != nil {
		t.Fatal(err)
	}
	if ps, err := frozen.Wait(); err != nil || !ps.Success() {
		t.Errorf("when it was thawed: %v, %v", ps, err)
	}
}

func TestProgramsOutliveTheNurseryAndTheNextOnesStartWithoutIt(t *testing.T) {
	g := group(t)
	n := nursed(t)
	p := program("sleep", "1000")
	p.Cgroup = sub(t, g, "old")
	old, err := Start(p)
	if err != nil || old.Exec(tier.Timeout(5*time.Second)) != nil {
		t.Fatal(err)
	}
	n.conn.Close()
	<-n.gone
	p = program("true")
	p.Cgroup = sub(t, g, "new")
	if res, err := Run(t.Context(), p); err != nil || res.Code != 0 {
		t.Errorf("the next one: %+v, %v", res, err)
	}
	if err := old.Signal(syscall.SIGTERM); err != nil {
		t.Errorf("the old one has ended: %v", err)
	}
	if ps, err := old.Wait(); err != nil || ps.Sys().(syscall.WaitStatus).Signal() != syscall.SIGTERM {
		t.Errorf("the old one: %v, %v", ps, err)
	}
}

func TestAProgramThatWasKilledBeforeItBeganIsToldFromOneThatRan(t *testing.T) {
	g := group(t)
	nursed(t)
	for _, frozen := range []bool{false, true} {
		p := program("sh", "-c", "kill -9 $$")
		p.Cgroup = sub(t, g, "p")
		if frozen {
			if err := g.Freeze(); err != nil {
				t.Fatal(err)
			}
			go func() {
				for born := false; !born && t.Context().Err() == nil; time.Sleep(time.Millisecond) {
					born, _ = g.Lives()
				}
				g.Kill()
			}()
		}
		if r, err := Run(t.Context(), p); err != nil || r.Code != -1 || r.Unborn != frozen {
			t.Errorf("frozen at its birth: %v: %+v, %v", frozen, r, err)
		}
	}
}

func TestTheLastAnswerOfANurseryCounts(t *testing.T) {
	n := &nursery{gone: make(chan struct{})}
	close(n.gone)
	for range 100 {
		got := make(chan born, 1)
		got <- born{Pid: 7}
		if a, err := n.answer(got); err != nil || a.Pid != 7 {
			t.Fatalf("%+v, %v", a, err)
		}
	}
	if _, err := n.answer(nil); !errors.Is(err, errGone) {
		t.Errorf("no answer: %v", err)
	}
}

// Such a program is a copy of the nursery, with its socket.
func TestTheEndOfANurseryIsSeenThoughAProgramFrozeAtItsBirth(t *testing.T) {
	g := group(t)
	n := nursed(t)
	if err := g.Freeze(); err != nil {
		t.Fatal(err)
	}
	p := program("true")
	p.Cgroup = sub(t, g, "frozen")
	frozen, err := Start(p)
	if err != nil {
		t.Fatal(err)
	}
	if err := unix.Kill(n.pid, unix.SIGKILL); err != nil {
		t.Fatal(err)
	}
	select {
	case <-n.gone:
	case <-time.After(tier.Hang):
		t.Error("nobody has noticed it")
	}
	if err := g.Thaw(); err != nil {
		t.Fatal(err)
	}
	if ps, err := frozen.Wait(); err != nil || !ps.Success() {
		t.Errorf("the program: %v, %v", ps, err)
	}
}

func TestANurseryThatHasEndedIsStartedAnew(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- keepNursery(ctx, slog.New(slog.DiscardHandler), 100*time.Millisecond) }()
	next := func(last *nursery) *nursery {
		for end := time.Now().Add(tier.Timeout(8 * time.Second)); time.Now().Before(end); time.Sleep(time.Millisecond) {
			if n := present.Load(); n != nil && n != last {
				return n
			}
		}
		t.Fatal("there is no nursery")
		return nil
	}
	var n *nursery
	for range 3 {
		n = next(n)
		if err := unix.Kill(n.pid, unix.SIGKILL); err != nil {
			t.Fatal(err)
		}
		if res, err := Run(ctx, program("true")); err != nil && !errors.Is(err, errGone) || err == nil && res.Code != 0 {
			t.Errorf("a program meanwhile: %+v, %v", res, err)
		}
	}
	cancel()
	if err := <-ended; err != nil || present.Load() != nil {
		t.Errorf("it ended with %v", err)
	}
}

// The exec step is dear because it begins as the whole daemon does. The pages that a child touches count that work, and do not depend on the speed of the machine.
func TestAStartByTheNurseryCostsAFractionOfTheExecStep(t *testing.T) {
	pages := func() int64 {
		fewest := int64(math.MaxInt64)
		for range 10 {
			r, err := Start(program("/bin/true"))
			if err != nil {
				t.Fatal(err)
			}
			ended, err := r.Wait()
			if err != nil || !ended.Success() {
				t.Fatalf("%v, %v", ended, err)
			}
			fewest = min(fewest, ended.SysUsage().(*syscall.Rusage).Minflt)
		}
		return fewest
	}
	byStep := pages()
	nursed(t)
	byNursery := pages()
	t.Logf("page faults with the program itself: %d by the nursery, %d by the exec step", byNursery, byStep)
	if byNursery > byStep/2 {
		t.Error("the nursery does not save half of them")
	}
}

// The kernel kills at birth what is born where others were killed before (see internal/base/cgroup).
func TestAProgramSurvivesItsBirthWhereOthersWereKilled(t *testing.T) {
	g := group(t)
	n := nursed(t)
	p := program("true")
	p.Cgroup = sub(t, g, "check")
	run := func(what string) {
		t.Helper()
		before := n.ordered()
		if res, err := Run(t.Context(), p); err != nil || res.Code != 0 || n.ordered() != before+1 {
			t.Errorf("%s: %+v, %v; the nursery had %d orders", what, res, err, n.ordered()-before)
		}
	}
	run("the first one")
	p.Again = true
	run("the next one")
	if err := p.Cgroup.Kill(); err != nil {
		t.Fatal(err)
	}
	run("after a kill of its group")
	if err := g.Kill(); err != nil {
		t.Fatal(err)
	}
	p.Again = false
	run("after a kill of the whole service")
	left := program("sh", "-c", "sleep 100 & exit 0")
	left.Cgroup = sub(t, g, "left")
	r, err := Start(left)
	if err != nil {
		t.Fatal(err)
	}
	if err := r.Exec(tier.Hang); err != nil {
		t.Fatal(err)
	}
	if _, err := r.Wait(); err != nil {
		t.Fatal(err)
	}
	left.Argv = []string{"true"}
	if r, err = Start(left); err != nil { // somebody is still there: the exec step joins them
		t.Fatal(err)
	}
	err = r.Exec(tier.Hang)
	if s, waitErr := r.Wait(); err != nil || waitErr != nil || !s.Success() {
		t.Errorf("beside what the previous program has left: %v, %v, %v", s, err, waitErr)
	}
}
