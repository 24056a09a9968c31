package supervise

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/page"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/test/tier"
)

// testAgent starts a daemon in a session of its own. A file with the name of an action replaces that action.
const testAgent = `#!/bin/sh
[ $1 != meta-data ] || exec echo '<resource-agent><actions><action name="monitor" timeout="77"/></actions></resource-agent>'
cd "$OCF_RESKEY_dir"
[ "$1$OCF_RESKEY_CRM_meta_interval" = monitor0 ] && action=probe || action=$1
[ $action = monitor ] || printf '%s ' $action >> actions
[ ! -e $1 ] || . ./$1
case $1 in
start) setsid sleep 1000 & echo $! > pid ;;
stop) [ ! -e pid ] || kill $(cat pid); rm -f pid ;;
monitor) [ -e pid ] && grep -qs '^State:.[RSD]' /proc/$(cat pid)/status || exit 7 ;;
esac
`

type agentWorld struct {
	*world
	dir string
}

func newAgentWorld(t *testing.T, effect string, restarts int, change func(*cluster.ProcessSpec, *Config)) agentWorld {
	a := agentWorld{dir: t.TempDir()}
	t.Setenv("OCF_ROOT", a.dir)
	if err := errors.Join(os.MkdirAll(a.dir+"/resource.d/test", 0o755), os.WriteFile(a.dir+"/resource.d/test/x", []byte(testAgent), 0o755)); err != nil {
		t.Fatal(err)
	}
	a.world = newWorld(t, func(c *Config) {
		if c.OnFailure.Restarts = restarts; change != nil {
			change(&c.Specs[0], c)
		}
	}, cluster.ProcessSpec{Name: "p", OCF: "test:x", Params: map[string]string{"dir": a.dir}, Effect: effect, Ready: "started",
		MonitorEvery: time.Hour, MonitorTimeout: time.Minute, StartTimeout: time.Minute, StopTimeout: time.Minute})
	return a
}

func (a agentWorld) replace(action, script string) {
	path := filepath.Join(a.dir, action)
	if err := errors.Join(os.WriteFile(path+".new", []byte(script+"\n"), 0o644), os.Rename(path+".new", path)); err != nil {
		a.t.Fatal(err)
	}
}

func (a agentWorld) read(name string) string {
	b, _ := os.ReadFile(filepath.Join(a.dir, name))
	return strings.TrimSpace(string(b))
}

func (a agentWorld) wantActions(want string) {
	a.t.Helper()
	if got := a.read("actions"); got != want {
		a.t.Errorf("the actions were %q, want %q", got, want)
	}
}

func TestAnAgentIsRestartedWhenItsDaemonDies(t *testing.T) {
	a := newAgentWorld(t, "processes", 1, nil)
	a.start(Active)
	pid, _ := strconv.Atoi(a.read("pid"))
	if pid <= 1 || !a.group.Has(pid) {
		t.Fatalf("the daemon %d is not in the service's cgroup", pid)
	}
	syscall.Kill(pid, syscall.SIGKILL)
	if e, _ := a.event(Restarting, 1); !strings.Contains(e.Reason, "test:x monitor returned 7") { // long before monitor_every
		t.Error(e.Reason)
	}
	a.event(Ready, 2)
	if err := a.Stop(within(t, tier.Hang)); err != nil {
		t.Fatal(err)
	}
	a.wantActions("probe start stop probe start stop")
}

func TestADaemonThatDiesDuringASuccessfulMonitorIsNoticed(t *testing.T) {
	a := newAgentWorld(t, "processes", 1, nil)
	a.replace("monitor", `[ $action = probe ] || { rm monitor; kill -9 $(cat pid); while grep -qs '^State:.[RSD]' /proc/$(cat pid)/status; do :; done; exit 0; }`)
	a.start(Active)
	a.event(Restarting, 1) // long before monitor_every
}

func TestAKillRunsNoActionAndEndsEverything(t *testing.T) {
	a := newAgentWorld(t, "persistent", 1, nil)
	a.start(Active)
	if err := errors.Join(a.Kill(within(t, tier.Hang)), a.Stop(within(t, tier.Hang))); err != nil {
		t.Fatal(err)
	}
	if lives, _ := a.group.Lives(); lives {
		t.Error("the daemon survived")
	}
	a.wantActions("probe start")
}

func TestAnAgentDoesNotStartWithoutALease(t *testing.T) {
	pg, err := page.Create("svc")
	if err != nil {
		t.Fatal(err)
	}
	defer pg.Close()
	pg.Set(7, rt.Now(), page.Active)
	a := newAgentWorld(t, "processes", 0, func(_ *cluster.ProcessSpec, c *Config) { c.Page = pg.File() })
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	start := async(func() error { return a.Start(ctx, Active, 7) })
	eventually(t, "the start request", func() (any, bool) { return nil, a.Processes()[0].State != "stopped" })
	time.AfterFunc(500*time.Millisecond, cancel)
	if err := <-start; err == nil || strings.Contains(a.read("actions"), "start") {
		t.Fatalf("it started after the lease had expired: %v", err)
	}
	pg.Set(7, rt.Now().Add(time.Hour), page.Active)
	a.event(Ready, 1)
}

func TestTheExitCodeOfAStartDecidesTheRecovery(t *testing.T) {
	for _, c := range []struct {
		start, why, then string
		restarts         int
	}{
		{"echo ocf-exit-reason:port in use >&2; exit 1", "returned 1 (generic error): port in use; restart limit", "failover", 1},
		{"exit 5", "test:x start returned 5 (not installed)", "failover", 0},
		{"exit 6", "rejects its configuration", "stop", 0},
		{"exit 0", "start reported success, but test:x monitor returned 7", "failover", 1},
	} {
		a := newAgentWorld(t, "processes", 1, nil)
		a.replace("start", c.start)
		err := a.Start(within(t, tier.Hang), Active, 7)
		e, _ := a.event(GaveUp, 1)
		if !strings.Contains(e.Reason, c.why) || e.Then != c.then || Then(err, "failover") != c.then || a.count(Restarting) != c.restarts {
			t.Errorf("%s: %q, then %s, %d restarts, %v", c.start, e.Reason, e.Then, a.count(Restarting), err)
		}
	}
}

func TestActionsThatHangAreKilled(t *testing.T) {
	a := newAgentWorld(t, "processes", 0, func(p *cluster.ProcessSpec, _ *Config) {
		p.MonitorEvery, p.MonitorTimeout, p.StopTimeout = 50*time.Millisecond, 4*time.Second, 100*time.Millisecond
	})
	a.start(Active)
	a.replace("stop", "sleep 1000")
	a.replace("monitor", "setsid sleep 1000 & sleep 1000")
	if e, _ := a.event(GaveUp, 1); !strings.Contains(e.Reason, "test:x monitor timed out after 4s") {
		t.Error(e.Reason)
	}
	if err := a.Stop(within(t, tier.Hang)); err != nil { // the kill has stopped it
		t.Error(err)
	}
	if lives, _ := a.group.Lives(); lives {
		t.Error("a process survived")
	}
}

func TestAPersistentAgentMustConfirmItsStop(t *testing.T) {
	a := newAgentWorld(t, "persistent", 0, nil)
	a.start(Active)
	a.replace("monitor", "exit 0")
	for range 2 {
		if err := a.Stop(within(t, tier.Hang)); !errors.Is(err, ErrNotStopped) {
			t.Fatalf("the resource is still running, but Stop returned %v", err)
		}
	}
	a.replace("monitor", "")
	if err := a.Stop(within(t, tier.Hang)); err != nil {
		t.Error(err)
	}
	a.wantActions("probe start stop probe stop probe stop probe")
}

func TestAResourceThatRunsOutsideTheCgroupIsNotAdopted(t *testing.T) {
	a := newAgentWorld(t, "processes", 0, nil)
	a.replace("monitor", "exit 0")
	if err := a.Start(within(t, tier.Hang), Active, 7); err == nil || !strings.Contains(err.Error(), "already running outside") {
		t.Error(err)
	}
	a.wantActions("probe stop probe stop")
}
