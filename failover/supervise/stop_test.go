package supervise

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/failover/supervise/unit"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/test/sysfault"
)

func TestAProcessIsKilledExactlyAtItsStopLimit(t *testing.T) {
	for reason, c := range map[string]struct {
		stop  func(*Supervisor, context.Context) error
		limit time.Duration
	}{"stop_timeout = 30s": {(*Supervisor).Stop, 30 * time.Second}, "not responding": {(*Supervisor).StopHung, HungGrace}} {
		simulate(t, 1, func(t *testing.T, s *simulation, u *fakeUnit) {
			u.stopErr = unit.ErrNoAnswer
			s.serve()
			stop := s.begin(func(ctx context.Context) error { return c.stop(s.Supervisor, ctx) })
			time.Sleep(c.limit - 1)
			if s.expect("stopping"); !u.terminated.Load() {
				t.Error("systemd has failed, and the process got no signal")
			}
			time.Sleep(time.Nanosecond)
			s.expect("stopping", StopKilled)
			u.expect("cgroup.kill", "1")
			u.exited <- unit.End{}
			must(t, <-stop)
			if e := s.expect("stopped", Stopped); !strings.Contains(e.Reason, reason) {
				t.Errorf("the reason is %q", e.Reason)
			}
		})
	}
}

// stops are the operations that stop a cold process gracefully.
var stops = []func(*Supervisor, context.Context) error{(*Supervisor).Stop, (*Supervisor).StopHung,
	func(s *Supervisor, ctx context.Context) error { return s.Demote(ctx, 8) }}

func TestAStartInProgressCannotUndoAStop(t *testing.T) {
	for _, stop := range stops {
		simulate(t, 3, func(t *testing.T, s *simulation, u *fakeUnit) {
			s.serve()
			u.exited <- unit.End{}
			synctest.Wait()
			start := s.begin(s.activate)                                                                       // waits for p0
			s.begin(func(ctx context.Context) error { return stop(s.Supervisor, context.WithoutCancel(ctx)) }) // waits for p2
			u.started <- nil
			wantError(t, <-start, "process p1: it was stopped")
		})
	}
}

func TestAStopFailsIfChildrenSurviveSIGKILL(t *testing.T) {
	for _, stop := range stops {
		simulate(t, 1, func(t *testing.T, s *simulation, u *fakeUnit) {
			s.serve()
			u.populate(1)
			u.exited <- unit.End{}
			synctest.Wait()
			wantError(t, stop(s.Supervisor, within(t, time.Second)), "did not exit")
		})
	}
}

func TestARestartWaitsUntilTheChildrenOfTheLastRunAreGone(t *testing.T) {
	simulate(t, 1, func(t *testing.T, s *simulation, u *fakeUnit) {
		s.serve()
		u.populate(1)
		u.exited <- unit.End{}
		time.Sleep(2 * time.Second)
		s.expect("restarting", Exited, Restarting)
		u.expect("cgroup.kill", "1")
		u.populate(0)
		u.started <- nil
		s.expect("running", Started, Ready)
	})
}

func TestAFailureToKillChildrenIsLogged(t *testing.T) {
	for _, file := range []string{"cgroup.kill", "cgroup.events"} {
		simulate(t, 1, func(t *testing.T, s *simulation, u *fakeUnit) {
			s.serve()
			u.populate(1)
			u.damage(file)
			u.exited <- unit.End{}
			if synctest.Wait(); !strings.Contains(s.log.String(), "cannot kill the remaining children") {
				t.Errorf("%s: the log is %q", file, &s.log)
			}
			must(t, os.Remove(filepath.Join(u.Path(), file)))
		})
	}
}

func TestFencingCoversTheServiceAndItsSliceAndReportsFailures(t *testing.T) {
	for i := range 2 {
		simulate(t, 1, func(t *testing.T, s *simulation, _ *fakeUnit) {
			g := []fakeCgroup{s.service, s.slice}[i]
			g.populate(1)
			wantError(t, s.Freeze(within(t, 0)), "did not freeze")
			g.expect("run/cgroup.freeze", "1")
			wantError(t, s.Kill(within(t, 0)), "did not exit")
			g.expect("cgroup.kill", "1")
			s.run()
			g.expect("run/cgroup.freeze", "0")
			g.damage("run/cgroup.freeze")
			g.damage("cgroup.kill")
			wantError(t, s.Freeze(t.Context()), "cannot freeze svc")
			wantError(t, s.Thaw(), "cannot thaw svc")
			wantError(t, s.Kill(t.Context()), "cgroup.kill")
		})
	}
}

func TestAShutdownReportsAProcessThatSurvivesAndAnswersAllCallers(t *testing.T) {
	simulate(t, 2, func(t *testing.T, s *simulation, u *fakeUnit) {
		s.serve()
		s.shutDown()
		s.expect("stopping")
		u.exited <- unit.End{}
		s.expect("stopped", Stopped)
		allTurns(t)
		start := s.begin(s.activate)
		calls := []<-chan error{s.begin(s.Stop), s.begin(func(context.Context) error { return s.Stop(within(t, 5*time.Second)) })}
		wantError(t, <-start, "shutting down")
		synctest.Wait()
		for range 20 { // a late request may or may not get into the inbox
			calls = append(calls, s.begin(s.activate), s.begin(s.Stop))
		}
		s.fakes[1].exited <- unit.End{}
		wantError(t, <-s.result, "p1 was killed but has not exited")
		for _, call := range calls {
			wantError(t, <-call, "the supervisor has stopped")
		}
	})
}

func TestRunReturnsOnlyAfterTheLastEventAndTheLastGoroutine(t *testing.T) {
	for _, slowListener := range []bool{true, false} {
		simulate(t, 1, func(t *testing.T, s *simulation, u *fakeUnit) {
			var finished atomic.Bool
			slow := func() { time.Sleep(time.Second); finished.Store(true) }
			if slowListener {
				s.cfg.Events = func(Event) { slow() }
			} else {
				defer launch.Simulate(func(context.Context, launch.Program) (r launch.Result, _ error) { slow(); return })()
			}
			s.serve()
			s.shutDown()
			s.expect("stopping")
			u.exited <- unit.End{}
			if must(t, <-s.result); !finished.Load() {
				t.Errorf("Run has returned early (slow listener: %v)", slowListener)
			}
		})
	}
}

func TestNothingStartsUnlessRunHasThawedTheService(t *testing.T) {
	simulate(t, 1, func(t *testing.T, s *simulation, _ *fakeUnit) {
		wantError(t, s.Start(within(t, time.Second), Standby, 7), "not running")
		s.service.damage("run/cgroup.freeze")
		wantError(t, s.Run(t.Context()), "cannot thaw svc")
		wantError(t, s.Start(t.Context(), Standby, 7), "has stopped")
		wantError(t, s.Stop(t.Context()), "has stopped")
	})
}

func TestRunReportsACgroupThatItCannotCreateOrRemove(t *testing.T) {
	for call, want := range map[string]string{"^mkdir": "process p: cannot create", "^unlink": "cannot remove the cgroup"} {
		s := idle(t, sh("p", ""))
		wantError(t, sysfault.Fail(t, call, func() error { return s.Run(within(t, 0)) }), want)
	}
}

// idle returns a supervisor with a fake cgroup. It does not run.
func idle(t *testing.T, spec cluster.ProcessSpec) *Supervisor {
	g := newFakeCgroup(t, cgroup.Simulated(t.TempDir()), "svc")
	s, err := New(Config{Service: "svc", Group: g.Group, Specs: []cluster.ProcessSpec{spec}, Output: func(string, []byte) {}})
	must(t, err)
	return s
}

func TestAResetAllowsFurtherRestarts(t *testing.T) {
	simulate(t, 1, func(t *testing.T, s *simulation, u *fakeUnit) {
		s.serve()
		for range 2 {
			u.exited <- unit.End{}
			s.expect("restarting", Exited, Restarting)
			u.started <- nil
			s.ResetRestarts(t.Context())
			s.expect("running", Started, Ready)
		}
		if n := s.Processes()[0].Restarts; n != 0 {
			t.Errorf("%d restarts are still shown", n)
		}
	})
}
