package unit

import (
	"errors"
	"log/slog"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestAStrayUnitIsStoppedGracefullyBeforeItsStart(t *testing.T) {
	simulate(t, func(t *testing.T, p *peer, u *Unit) {
		p.do(p.stray)
		must(t, u.Start())
		if stops, kills := p.count("StopUnit"), p.count("KillUnit"); stops != 1 || kills != 0 || u.Fault() != (Fault{}) {
			t.Errorf("%d stops, %d kills, fault %+v", stops, kills, u.Fault())
		}
	})
}

func TestAStrayUnitThatCannotBeKilledIsAFault(t *testing.T) {
	for _, setUp := range []func(*peer){(*peer).stray, func(p *peer) { p.beforeStart = p.revert }} {
		simulate(t, func(t *testing.T, p *peer, u *Unit) {
			p.do(func() { setUp(p); p.ignoresStop, p.refuse = true, "KillUnit" })
			wantError(t, u.Start(), "after SIGKILL\n"+refused)
			wantError(t, u.Fault(), claim.Unit)
		})
	}
}

func TestAStrayUnitIsKilledAtOnceWhenTheServiceMustStop(t *testing.T) {
	simulate(t, func(t *testing.T, p *peer, u *Unit) {
		p.do(func() { p.beforeStart, p.slow = p.revert, true })
		result := async(t, u.Start)
		time.Sleep(400 * time.Millisecond)
		must(t, u.Forbid())
		if err := result(); !errors.Is(err, ErrForbidden) || p.count("StopUnit") != 1 || p.count("KillUnit") != 1 {
			t.Errorf("got %v after %d kills", err, p.count("KillUnit"))
		}
	})
}

func TestAForbiddenUnitThatDoesNotStopIsKilledAndNothingStartsMeanwhile(t *testing.T) {
	simulate(t, func(t *testing.T, p *peer, u *Unit) {
		kill := p.group.Path() + "/cgroup.kill"
		must(t, errors.Join(os.WriteFile(kill, nil, 0o600), u.Start(), u.Forbid()))
		running, err := Look(t.Context(), u.Unit)
		must(t, err)
		p.do(func() { p.slow = true })
		u.limits = Limits{Start: time.Second, Stop: 4 * time.Second}
		stop := async(t, func() error { return u.stopIfUnwanted(t.Context(), running) })
		synctest.Wait()
		must(t, u.Allow(""))
		wantError(t, u.Start(), "did not start the unit in time")
		wantError(t, u.evict(within(t, time.Second)), "deadline exceeded")
		wantError(t, u.stopIfUnwanted(within(t, time.Second), running), "deadline exceeded")
		wantError(t, stop(), "did not stop db.service in time")
		if b, _ := os.ReadFile(kill); string(b) != "1" || p.count("StartUnit") != 1 {
			t.Errorf("cgroup.kill is %q after %d starts", b, p.count("StartUnit"))
		}
		p.do(func() { p.slow = false })
		must(t, u.Start())
	})
}

func TestOneVerificationLogsRepairsAndClearsAFault(t *testing.T) {
	for _, damage := range []func(*peer){(*peer).stray, (*peer).revert} {
		simulate(t, func(t *testing.T, p *peer, u *Unit) {
			p.do(func() { damage(p) })
			var log strings.Builder
			u.Keep(within(t, verifySoon/2), slog.New(slog.NewTextHandler(&log, nil)))
			if !regexp.MustCompile(`^.*cannot be fenced.*\n.*can be fenced again.*\n$`).MatchString(log.String()) {
				t.Errorf("the log is:\n%s", &log)
			}
		})
	}
}

func TestVerificationIsCheapUntilThereIsAFault(t *testing.T) {
	simulate(t, func(t *testing.T, p *peer, u *Unit) {
		p.do(func() { p.after[claim.Unit] = []string{"basic.target", "network.target"} })
		keep(t, u)
		synctest.Wait()
		p.do(func() { slices.Reverse(p.after[claim.Unit]); p.requests = nil }) // systemd lists them in any order
		time.Sleep(2*verifyEvery + time.Millisecond)
		if n := p.count(""); n != 2 {
			t.Errorf("%d requests in two intervals", n)
		}
		p.do(func() { p.laterCondition, p.requests = true, nil })
		time.Sleep(verifyEvery + 2*verifySoon)
		if n := p.count(""); n != 3 {
			t.Errorf("%d requests with a fault", n)
		}
	})
}

func TestTheOrderingStaysIfSystemdCannotBeQueried(t *testing.T) {
	simulate(t, func(t *testing.T, p *peer, u *Unit) {
		p.do(func() { p.revert(); p.after[claim.Unit] = []string{daemonUnit} })
		must(t, tell(t))
		p.do(func() { p.refuse = "Get" })
		keep(t, u)
		synctest.Wait()
		if late, _ := claim.written(); !late {
			t.Error("the drop-in closes an ordering cycle")
		}
	})
}
