package supervise

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/failover/supervise/unit"
	"github.com/hanode/hanode/internal/test/sysfault"
	"github.com/hanode/hanode/internal/test/tier"
)

func hot(script string) cluster.ProcessSpec {
	spec := sh("p", script)
	spec.Standby = "hot"
	return spec
}

func TestATakeoverDoesNotWaitForTheBackOffOfAStandby(t *testing.T) {
	w := newWorld(t, func(c *Config) {
		c.OnFailure = cluster.OnFailure{Restarts: 1, Backoff: time.Hour, BackoffMax: time.Hour}
	}, hot("exec sleep 1000"))
	w.start(Standby)
	w.kill9(0)
	w.event(Restarting, 1)
	giveBack := allTurns(t)
	start := async(func() error { return w.Start(within(t, tier.Hang), Active, 8) })
	eventually(t, "the start", func() (any, bool) { return nil, w.Processes()[0].State == "starting" })
	giveBack()
	must(t, <-start)
	wantError(t, w.Start(t.Context(), Standby, 8), "must be demoted first")
}

func TestAPromotionWaitsUntilTheStandbyIsReady(t *testing.T) {
	for _, c := range []struct {
		promote []string
		stop    bool
		want    string
	}{
		{nil, true, "stopped before"},
		{[]string{"false"}, true, "stopped before"},
		{[]string{"false"}, false, "the promote command false exited"},
	} {
		spec := hot("exec sleep 1000")
		spec.Ready, spec.Promote, spec.StartTimeout = "notify", c.promote, 0
		w := newWorld(t, nil, spec)
		go w.Start(t.Context(), Standby, 7)
		w.event(Started, 1)
		promotion := async(func() error { return w.Start(within(t, tier.Hang), Active, 8) })
		if w.event(Promoted, 1); c.stop {
			must(t, w.Stop(t.Context()))
		} else {
			w.SaidReady("p")
		}
		err := <-promotion
		if wantError(t, err, c.want); err != nil && strings.Contains(err.Error(), "status 1:") {
			t.Errorf("a colon introduces no output: %v", err)
		}
	}
}

func TestAPromotionFailsIfItsCommandGetsNoCgroup(t *testing.T) {
	spec := hot("exec sleep 1000")
	spec.Name, spec.Promote = strings.Repeat("p", 128), []string{"true"}
	w := newWorld(t, nil, spec)
	w.start(Standby)
	wantError(t, w.Start(within(t, tier.Hang), Active, 8), "invalid cgroup name")
}

func TestKillWaitsForAStopCommand(t *testing.T) {
	simulate(t, 1, func(t *testing.T, s *simulation, u *fakeUnit) {
		defer launch.Simulate(func(context.Context, launch.Program) (r launch.Result, _ error) { time.Sleep(time.Second); return })()
		s.procs[0].spec.Stop = []string{"slow"}
		s.serve()
		stop, began := s.begin(s.Stop), time.Now()
		u.exited <- unit.End{}
		if must(t, errors.Join(<-stop, s.Kill(t.Context()))); time.Since(began) != time.Second {
			t.Errorf("Kill returned after %v", time.Since(began))
		}
	})
}

func TestAFailedLaunchSaysWhyAndReleasesEverything(t *testing.T) {
	checkResources(t)
	privateNotifyDir(t)
	spec := hot("")
	spec.RuntimeDir = t.TempDir()
	p := idle(t, spec).procs[0]
	start := func() error { return errorOf(p.launch()) }
	for call, want := range map[string]string{
		"^chown": "owner of runtime_directory", "^socket": "notify socket", "^pipe": "output pipe", "^open /dev/null": "/dev/null",
	} {
		wantError(t, sysfault.Fail(t, call, start), want)
	}
	p.spec.OCF = "test:x"
	wantError(t, sysfault.Fail(t, "^pipe", start), "output pipe")
}

func TestTheOutputEndsAlthoughAnOutsiderHoldsThePipe(t *testing.T) {
	w := newWorld(t, nil, sh("p", "exec sleep 1000"))
	w.start(Active)
	pipe, err := os.OpenFile(fmt.Sprintf("/proc/%d/fd/1", w.Processes()[0].PID), os.O_WRONLY, 0)
	must(t, err)
	defer pipe.Close()
	must(t, w.Stop(t.Context()))
	e, _ := w.event(Stopped, 1)
	select {
	case <-e.Words.all:
	case <-time.After(tier.Hang):
		t.Error("the supervisor is still reading")
	}
}
