package guard

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/cgroup"
	"github.com/hanode/hanode/internal/cgroup/lineage"
	"github.com/hanode/hanode/internal/page"
	"github.com/hanode/hanode/internal/rt"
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
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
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
