package guard

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/base/cgroup/lineage"
	"github.com/hanode/hanode/internal/base/page"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/test/tier"
)

// sleeperVia starts a program in the first group, moves it to the last one, and returns when it is there.
func sleeperVia(t *testing.T, first, last *cgroup.Group) {
	t.Helper()
	cmd := exec.Command("sh", "-c", `echo $$ >"$0/cgroup.procs" && exec sh -c 'echo $$ >"$0/cgroup.procs" && echo && exec sleep 1000' "$1"`, first.Path()+"/run", last.Path()+"/run")
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Process.Kill(); cmd.Wait() })
	if _, err := out.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
}

func isEmpty(g *cgroup.Group) func() bool {
	return func() bool { lives, err := g.Lives(); return err == nil && !lives }
}

func TestGuardKillsWithoutCgroupKill(t *testing.T) {
	l := startLocalWith(t, cgroup.Options{WithoutKill: true})
	l.add(t)
	sleeperVia(t, l.group, l.group)
	l.Look()
	l.page.Set(1, rt.Now().Add(100*time.Millisecond), page.Active)
	l.Look()
	until(t, "the kill", isEmpty(l.group))
}

// Nobody runs a cgroup.Watcher here, as when the daemon hangs.
func TestGuardKillsAProcessThatLeftUnnoticed(t *testing.T) {
	if _, err := os.Stat("/sys/kernel/btf/vmlinux"); err != nil {
		t.Skip("needs a kernel with BTF")
	}
	for name, end := range map[string]func(*local){
		"at the deadline":         func(l *local) { l.page.Set(1, rt.Now(), page.Active); l.Look() },
		"when the daemon is gone": func(l *local) { l.conn.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			l := startLocal(t)
			if _, err := os.Stat(l.group.Path() + "/cgroup.kill"); err != nil {
				t.Skip("needs Linux 5.14")
			}
			l.add(t)
			root, err := cgroup.Open(cgroup.Options{Name: fmt.Sprintf("outside-%d", os.Getpid())})
			if err != nil {
				t.Fatal(err)
			}
			outside, err := root.Group("outside")
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { self, _ := root.Self(); outside.Close(); self.Remove(); root.Close() })
			tracker, err := lineage.Open()
			if err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithTimeout(t.Context(), tier.Timeout(20*time.Second))
			defer cancel()
			for _, err := range []error{tracker.Watch(l.group.ID()), l.UseTracker(ctx, tracker), l.Follow(ctx, 7, l.group)} {
				if err != nil {
					t.Fatal(err)
				}
			}
			tracker.Close() // the guard's copies keep it working
			sleeperVia(t, l.group, outside)
			if !l.Answers(ctx) || isEmpty(outside)() {
				t.Fatal("the process did not live until the end of the lease")
			}
			end(l)
			until(t, "the kill", isEmpty(outside))
		})
	}
}

// A scan of /proc takes longer than the safety margin on a host with many processes.
func TestGuardEnforcesADeadlineThatPassesDuringAScan(t *testing.T) {
	tracker, err := lineage.Open()
	if err != nil {
		t.Skip(err)
	}
	defer tracker.Close()
	files, err := tracker.Files()
	if err != nil {
		t.Fatal(err)
	}
	var fds []int
	for _, f := range files {
		defer f.Close()
		fds = append(fds, int(f.Fd()))
	}
	const id = 1 << 60 // no process has this mark
	if err := tracker.SetHandled(id, 1); err != nil {
		t.Fatal(err)
	}
	p, err := page.Create("x")
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	r, err := page.OpenFD(int(p.File().Fd()))
	if err != nil {
		t.Fatal(err)
	}
	kill, err := os.Create(t.TempDir() + "/cgroup.kill")
	if err != nil {
		t.Fatal(err)
	}
	defer kill.Close()
	k := &keeper{sock: -1, hunter: lineage.NewHunter(fds), services: []service{
		{used: true, no: 1, page: r, freeze: -1, kill: int(kill.Fd()), life: -1, abort: -1, chase: chase{id: id}},
	}}
	now := rt.Now()
	p.SetTTL(testTTL)
	p.Set(1, now+1, page.Active) // after the round has begun, and before its scan
	k.act(now)
	if written, _ := os.ReadFile(kill.Name()); len(written) == 0 {
		t.Error("the kill waited for the end of the scan")
	}
	k.services[0].watch, k.prey = watch{}, make([]uint64, 0, 1)
	p.Set(1, 0, page.Standby)
	if n := testing.AllocsPerRun(5, func() { k.act(rt.Now()) }); n != 0 {
		t.Errorf("%v allocations in a round with a scan", n)
	}
}

// hunterOf returns a Hunter for the processes that enter the group from now on.
func hunterOf(t *testing.T, group *cgroup.Group) *lineage.Hunter {
	t.Helper()
	tracker, err := lineage.Open()
	if err != nil {
		t.Skip(err)
	}
	t.Cleanup(func() { tracker.Close() })
	var fds []int
	for _, f := range must(tracker.Files()) {
		t.Cleanup(func() { f.Close() })
		fds = append(fds, int(f.Fd()))
	}
	if err := errors.Join(tracker.Watch(group.ID()), tracker.SetHandled(group.ID(), 99)); err != nil {
		t.Fatal(err)
	}
	return lineage.NewHunter(fds)
}

// A real-time process on the hunter's CPU exits before the system call that kills it returns.
func TestAProcessThatExitsImmediatelyCountsAsFound(t *testing.T) {
	l := startLocal(t)
	hunter := hunterOf(t, l.group)
	sleeperVia(t, l.group, l.group)
	pid := must(strconv.Atoi(strings.TrimSpace(string(must(os.ReadFile(l.group.Path() + "/run/cgroup.procs"))))))
	if err := unix.SchedSetAttr(pid, &unix.SchedAttr{Policy: unix.SCHED_FIFO, Priority: 1}, 0); err != nil {
		t.Skipf("needs real-time scheduling: %v", err)
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var all, one unix.CPUSet
	if err := unix.SchedGetaffinity(0, &all); err != nil {
		t.Fatal(err)
	}
	defer unix.SchedSetaffinity(0, &all)
	for cpu := 0; one.Count() == 0; cpu++ {
		if all.IsSet(cpu) {
			one.Set(cpu)
		}
	}
	if err := errors.Join(unix.SchedSetaffinity(0, &one), unix.SchedSetaffinity(pid, &one)); err != nil {
		t.Fatal(err)
	}

	kill := func() (found bool) { return hunter.Kill([]uint64{l.group.ID()}, func() {}) }
	if !kill() {
		t.Error("the scan that killed the process reported that it found nothing")
	}
	until(t, "a scan that ignores the zombie", func() bool { return !kill() })
}

func TestGuardHuntsUntilNothingIsFoundAndReportsItOnce(t *testing.T) {
	l, b := startLocal(t), newBench(t)
	b.hunter = hunterOf(t, l.group)
	b.services = []service{{no: 7, chase: chase{id: l.group.ID()}, watch: watch{killed: true, deadline: benchDeadline}}}
	s := &b.services[0]
	for _, after := range []time.Duration{ms, time.Second, time.Second + giveUpAfter} {
		sleeperVia(t, l.group, l.group)
		s.wanted = true
		if again := b.hunt(benchDeadline.Add(after)); again != (after < giveUpAfter) {
			t.Errorf("after %v, another round follows: %v", after, again)
		}
		until(t, "the kill", isEmpty(l.group))
	}
	if got := b.answers(); len(got) != 1 || Done(got[0].seq) != Hunted || time.Duration(got[0].late) != ms {
		t.Errorf("the events are %+v", got)
	}
	s.clean = true
	if b.mustHunt(s, action{kill: true}) || !b.mustHunt(s, action{kill: true, first: true}) {
		t.Error("after an empty scan, only a new deadline needs another one")
	}
}
