package unit

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/base/rt"
)

// exitedPID is above the kernel's limit, so no process has it.
const exitedPID = 1 << 30

func TestWaitReportsHowAndWhenAUnitHasEnded(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		event func(*peer)
		want  string
		after time.Duration
	}{
		"a crash": {func(p *peer) {
			p.crash()
			p.overrides[claim.Unit] = props{"ExecMainCode": int32(1), "ExecMainStatus": int32(3)}
		}, "Code:3 Signal:signal 0 Hint: Reason:}", 0},
		"systemctl stop":       {func(p *peer) { p.kill(); p.active = "inactive" }, "use hanode service stop db", 0},
		"no answer":            {func(p *peer) { p.kill(); p.ignore = "GetAll" }, "did not report an exit status", 5 * s},
		"a restart that hangs": {func(p *peer) { p.kill(); p.slow, p.job = true, 99 }, "start_timeout = 8s", 8 * s},
	} {
		simulate(t, func(t *testing.T, p *peer, u *Unit) {
			u.limits = Limits{Start: 4 * s, Stop: 4 * s}
			end, _ := watch(t, u)
			time.Sleep(s)
			p.do(func() { c.event(p) })
			began := time.Now()
			if got := fmt.Sprintf("%+v", end()); !strings.Contains(got, c.want) || time.Since(began).Truncate(s) != c.after {
				t.Errorf("%s: got %s after %v", name, got, time.Since(began))
			}
			if p.set(claim.Unit, props{"ActiveState": "reloading"}); u.Excuses(rt.Now() - 1) {
				t.Errorf("%s: checks are excused after the end", name)
			}
		})
	}
}

func TestSystemdHasTimeToReportAfterTheLastProcessHasExited(t *testing.T) {
	simulate(t, func(t *testing.T, p *peer, u *Unit) {
		p.set(claim.Unit, props{"MainPID": uint32(exitedPID)})
		end, _ := watch(t, u)
		time.Sleep(settle + time.Second) // the workers outlive the main process
		p.do(p.kill)
		time.Sleep(time.Second)
		p.do(p.crash)
		if e := end(); e != (End{}) {
			t.Errorf("got %+v", e)
		}
	})
}

func TestARestartExcusesChecksAlthoughSystemdStopsAnswering(t *testing.T) {
	simulate(t, func(t *testing.T, p *peer, u *Unit) {
		end, events := watch(t, u)
		lastOK := rt.Now()
		time.Sleep(time.Second)
		p.do(func() { p.kill(); p.slow, p.job = true, 99 })
		next(t, events)
		p.do(func() { p.ignore = "GetAll" })
		if !u.Excuses(lastOK) {
			t.Error("checks are not excused")
		}
		must(t, u.Forbid())
		end()
	})
}

func TestTheSliceIsWatchedIfTheMainProcessCannotBe(t *testing.T) {
	simulate(t, func(t *testing.T, p *peer, u *Unit) {
		must(t, u.Start())
		u.main.Store(-1) // pidfd_open fails
		time.AfterFunc(time.Second, func() { p.do(p.crash) })
		u.Wait(func() { t.Error("the unit is reported as down") }, func(int) { t.Error("a restart is reported") })
	})
}
