package supervise

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/supervise/unit"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/test/sysfault"
)

func TestAUnitIsAllowedToRunOnlyBetweenStartAndStop(t *testing.T) {
	simulate(t, 1, func(t *testing.T, s *simulation, u *fakeUnit) {
		s.run()
		for epoch, lease := range map[cluster.Epoch]string{0: "", 7: fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), s.cfg.Page.Fd())} {
			start := s.begin(func(ctx context.Context) error { return s.Start(ctx, Active, epoch) })
			s.expect("starting")
			if !u.allowed.Load() || u.page.Load() != lease {
				t.Errorf("epoch %d: the permission is %v, with the page %q", epoch, u.allowed.Load(), u.page.Load())
			}
			u.started <- nil
			must(t, <-start)
			if e := s.expect("running", Started, Ready); e.Pid != 42 || s.Process(42) != "p0" || freeTurns() != startsAtOnce {
				t.Errorf("got %+v, with %d free slots", e, freeTurns())
			}
			stop, again := s.begin(s.Stop), s.begin(s.Stop)
			s.expect("stopping")
			if u.allowed.Load() || !u.stopped.Swap(false) || u.terminated.Load() {
				t.Error("the unit was not forbidden and stopped through systemd")
			}
			wantError(t, s.activate(t.Context()), "still stopping")
			u.exited <- unit.End{}
			must(t, errors.Join(<-stop, <-again))
			s.expect("stopped", Stopped)
			u.expect("cgroup.kill", "") // it would break the next start
		}
		if !u.verified.Load() || s.UnitFaults()["p0.service"] != u.Fault() || !s.Excuses(1) || s.Excuses(2) {
			t.Errorf("verified: %v, faults: %v", u.verified.Load(), s.UnitFaults())
		}
		s.shutDown()
		must(t, <-s.result)
	})
}

func TestAnExternalRestartOfAUnitIsShownButIsNoFailure(t *testing.T) {
	simulate(t, 1, func(t *testing.T, s *simulation, u *fakeUnit) {
		s.serve()
		u.restarted <- 0
		if s.expect("restarting"); !s.Processes()[0].Interrupted {
			t.Error("the interruption is not shown")
		}
		u.restarted <- 43
		if s.expect("running"); s.Process(43) != "p0" {
			t.Error("the new pid is not shown")
		}
		u.restarted <- 0
		u.exited <- unit.End{Code: 3, Hint: "a hint"}
		e := s.expect("restarting", Exited, Restarting)
		if p := s.Processes()[0]; p.Interrupted || p.Status != "exited with status 3; a hint" {
			t.Errorf("after the exit, the process is %+v", p)
		}
		if began := time.Now(); e.Words.Last(time.Hour) != "from the journal" || time.Since(began) > 0 {
			t.Errorf("the last output is %q after %v", e.Words.Last(0), time.Since(began))
		}
	})
}

func TestAUnitThatFailsToStartGetsItsRestartsAtEachStart(t *testing.T) {
	simulate(t, 1, func(t *testing.T, s *simulation, u *fakeUnit) {
		s.run()
		for _, reset := range []func(context.Context) error{s.Stop, s.Kill} {
			start := s.begin(s.activate)
			u.started <- errors.New("bad unit")
			s.expect("restarting", Exited, Restarting)
			u.started <- errors.New("bad unit")
			wantError(t, <-start, "bad unit; restart limit reached")
			s.expect("failed", Exited, GaveUp)
			must(t, reset(t.Context()))
			s.expect("stopped")
		}
		u.allowErr = syscall.ENOSPC
		wantError(t, s.activate(t.Context()), "cannot permit p0.service to start")
		if s.expect("failed", GaveUp); freeTurns() != startsAtOnce {
			t.Error("the start slot is still taken")
		}
	})
}

func TestAStopWaitsForAUnitWhoseStartItHasCanceled(t *testing.T) {
	simulate(t, 1, func(t *testing.T, s *simulation, u *fakeUnit) {
		s.run()
		start, stop := s.begin(s.activate), s.begin(s.Stop)
		wantError(t, <-start, "stopped before it became ready")
		u.started <- unit.ErrForbidden
		s.expect("stopping")
		u.exited <- unit.End{}
		must(t, <-stop)
	})
}

func TestAServiceIsRefusedIfItsUnitsCannotBeTaken(t *testing.T) {
	simulate(t, 1, func(t *testing.T, s *simulation, _ *fakeUnit) {
		s.run()
		create := func() error { return errorOf(New(s.cfg)) }
		wantError(t, sysfault.Fail(t, "^readlink", create), "/proc/self/exe")
		openSlice = func(string) (*cgroup.Group, error) { return nil, errors.New("no slice") }
		wantError(t, create(), "no slice")
		takeUnit = func(context.Context, unit.Claim, unit.Limits) (*unit.Unit, error) { return nil, unit.ErrNoAnswer }
		wantError(t, create(), "process p0: systemd")
	})
}

func TestSystemdGetsOneClaimForEachUnit(t *testing.T) {
	self, _ := os.Executable()
	replace(t, &claimUnits, func(_ context.Context, slice string, claims []unit.Claim) error {
		want := []unit.Claim{{Unit: "pg.service", Service: "db", Slice: "hanode-a-db-pg.slice", Self: self}}
		if slice != "hanode-a.slice" || !slices.Equal(claims, want) {
			t.Errorf("got %s, %+v", slice, claims)
		}
		return unit.ErrNoAnswer
	})
	specs := []cluster.ServiceSpec{{Name: "db", Processes: []cluster.ProcessSpec{sh("x", ""), {Name: "pg", Systemd: "pg.service"}}}}
	tell := func() error { return TellSystemd(t.Context(), cgroup.Simulated("hanode-a"), specs) }
	wantError(t, tell(), "not responding")
	wantError(t, sysfault.Fail(t, "^readlink", tell), "/proc/self/exe")
}
