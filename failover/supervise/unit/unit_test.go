package unit

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/test/tier"
)

// async runs f in the background. The result waits for it.
func async[T any](t *testing.T, f func() T) func() T {
	done := make(chan T, 1)
	go func() { done <- f() }()
	return func() (v T) {
		t.Helper()
		select {
		case v = <-done:
		case <-time.After(tier.Timeout(20 * time.Second)):
			t.Fatal("the call does not return")
		}
		return v
	}
}

// watch starts the unit and runs Wait. The channel receives 0 when the unit is down, and its pid when it is up again.
func watch(t *testing.T, u *Unit) (func() End, chan int) {
	must(t, u.Start())
	events := make(chan int, 16)
	end := async(t, func() End { return u.Wait(func() { events <- 0 }, func(pid int) { events <- pid }) })
	eventually(t, "Wait runs", func() bool { u.mu.Lock(); defer u.mu.Unlock(); return u.watched })
	return end, events
}

func next(t *testing.T, events chan int) int {
	t.Helper()
	return async(t, func() int { return <-events })()
}

// crash ends the unit without a job.
func (p *peer) crash() {
	p.kill()
	p.active, p.result, p.cgroup, p.job = "failed", "signal", "", 0
}

func (p *peer) restartSlowly() {
	p.slow = true
	p.kill()
	p.start()
}

func TestStartAndStopSurviveDaemonReexec(t *testing.T) {
	p, u := ready(t)
	p.do(func() { p.slow = true })
	for _, call := range []func() error{u.Start, func() error { return u.Stop(t.Context()) }} {
		result := async(t, call)
		p.until("the job runs", func() bool { return p.job != 0 })
		p.awaitLooks(1)
		p.do(func() { p.reexec(); p.finish() }) // nobody receives the signal
		must(t, result())
	}
	p.do(func() {
		if p.starts != 1 || p.main != nil {
			t.Errorf("%d starts, main process %v", p.starts, p.main)
		}
	})
}

func TestARequestThatIsCutOffIsRepeated(t *testing.T) {
	p, u := ready(t)
	p.do(func() { p.beforeStart = p.reexec }) // the job is queued, and the reply is lost
	p.do(func() { p.slow = true })
	result := async(t, u.Start)
	p.until("the job runs", func() bool { return p.job != 0 })
	p.awaitLooks(1)
	p.do(p.finish)
	must(t, result())
}

func TestForbidInterruptsAStart(t *testing.T) {
	p, u := ready(t)
	p.do(func() { p.slow = true })
	result := async(t, u.Start)
	p.until("the job runs", func() bool { return p.job != 0 })
	must(t, u.Forbid())
	if err := result(); !errors.Is(err, ErrForbidden) {
		t.Fatal(err)
	}
}

func TestASlowRestartIsNotAnEnd(t *testing.T) {
	replace(t, &settle, 0) // any restart takes longer than this
	p, u := ready(t)
	end, events := watch(t, u)
	first := u.Main()
	p.do(p.restartSlowly)
	if pid := next(t, events); pid != 0 {
		t.Fatalf("pid %d before the restart has finished", pid)
	}
	p.do(p.reexec)
	p.awaitLooks(3)
	p.do(p.finish)
	if pid := next(t, events); pid == 0 || pid == first {
		t.Fatalf("pid %d after the restart, %d before", pid, first)
	}
	p.do(p.crash)
	if e := end(); e.Reason != "" || e.Hint != "" {
		t.Errorf("a crash is reported as %+v", e)
	}
}

func TestARestartOutsideTheSliceIsStopped(t *testing.T) {
	p, u := ready(t)
	end, _ := watch(t, u)
	p.do(func() { p.revert(); p.kill(); p.start(); p.finish() })
	if e := end(); !strings.Contains(e.Reason, "cannot be fenced") {
		t.Errorf("%+v", e)
	}
	p.do(func() {
		if p.main != nil {
			t.Error("it still runs")
		}
	})
}

func TestAUnitThatIsStoppedAheadOfTheDaemonWaitsForTheHandover(t *testing.T) {
	p, u := ready(t)
	end, events := watch(t, u)
	p.do(func() { p.kill(); p.active, p.cgroup, p.daemonJob = "inactive", "", 99 })
	next(t, events)
	p.awaitLooks(3) // it has not returned
	must(t, u.Forbid())
	end()
}

func TestChecksAreExcusedDuringARestartOrReloadOnly(t *testing.T) {
	p, u := ready(t)
	end, events := watch(t, u)
	expect := func(when string, want bool) {
		t.Helper()
		lastOK := rt.Now()
		if want { // the question has a short time limit
			eventually(t, "checks are excused "+when, func() bool { return u.Excuses(lastOK) })
		} else if u.Excuses(lastOK) {
			t.Errorf("checks are excused %s", when)
		}
	}
	expect("without a reason", false)
	p.do(func() { p.active = "reloading" })
	expect("during a reload", true)
	p.do(func() { p.active = "active" })
	expect("after they have succeeded again", false)

	lastOK := rt.Now()
	p.do(func() { p.kill(); p.start(); p.finish() })
	next(t, events)
	if !u.Excuses(lastOK) {
		t.Error("a restarted program gets no time to become ready")
	}
	u.mu.Lock()
	u.excusedAt = u.excusedAt.Add(-generous.restart())
	u.mu.Unlock()
	u.noteInterruption()
	if u.Excuses(lastOK.Add(-generous.restart())) {
		t.Error("another restart extends the grace period")
	}
	p.do(p.crash)
	end()
}

func TestTheCheckToleratesAReloadAndABusySystemd(t *testing.T) {
	p, u := ready(t)
	whileBusy := func(before func()) error {
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		p.do(func() { before(); p.ignore = "GetAll" })
		defer p.do(func() { p.ignore = "" })
		_, err := IsActive(ctx, claim.Unit)
		return err
	}
	_, err := IsActive(t.Context(), claim.Unit)
	wantError(t, err, "is inactive")
	if err := whileBusy(func() {}); !errors.Is(err, ErrNoAnswer) {
		t.Errorf("got %v, want ErrNoAnswer", err)
	}
	must(t, u.Start())
	p.do(func() { p.active = "reloading" })
	_, err = IsActive(t.Context(), claim.Unit)
	must(t, err)
	must(t, whileBusy(func() {}))
	wantError(t, whileBusy(p.kill), "has exited")
	p.set(claim.Unit, props{"LoadState": "masked"})
	_, err = IsActive(t.Context(), claim.Unit)
	wantError(t, err, "is masked")
	if err := whileBusy(func() {}); !errors.Is(err, ErrNoAnswer) {
		t.Errorf("the old main process is not forgotten: %v", err)
	}
}
