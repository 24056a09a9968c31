package unit

import (
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/leaktest"
)

func TestStartFailsIfTheUnitDiesDuringItsJob(t *testing.T) {
	p, u := ready(t)
	p.do(func() { p.slow = true })
	result := async(t, u.Start)
	p.until("the job runs", func() bool { return p.job != 0 })
	p.do(func() { p.announce(p.job); p.crash() })
	wantError(t, result(), "systemd could not start the unit: signal")
}

func TestTerminateSignalsTheMainProcessAndFailsWithoutOne(t *testing.T) {
	leaktest.Check(t)
	u := new(Unit)
	if u.Terminate() == nil {
		t.Error("Terminate succeeded without a main process")
	}
	cmd := exec.CommandContext(t.Context(), "sleep", "1000")
	must(t, cmd.Start())
	u.main.Store(int64(cmd.Process.Pid))
	must(t, u.Terminate())
	if err := async(t, cmd.Wait)(); cmd.ProcessState.Sys().(syscall.WaitStatus).Signal() != syscall.SIGTERM {
		t.Errorf("the main process ended with %v", err)
	}
}

func TestAFailedStartSaysWhy(t *testing.T) {
	simulate(t, func(t *testing.T, p *peer, u *Unit) {
		for want, values := range map[string]props{
			"its load state is masked": {"LoadState": "masked"},
			"killed by SIGSEGV":        {"ExecMainCode": int32(2), "ExecMainStatus": int32(syscall.SIGSEGV)},
			"exited with status 3":     {"ExecMainCode": int32(1), "ExecMainStatus": int32(3)},
			"unit: resources":          {"Result": "resources"},
			"it exited immediately":    {},
		} {
			values["ActiveState"] = "failed"
			p.set(claim.Unit, values)
			wantError(t, u.Start(), want)
		}
	})
}

func TestStartWaitsForABusySystemdUntilItsTimeout(t *testing.T) {
	simulate(t, func(t *testing.T, p *peer, u *Unit) {
		p.set(claim.Unit, props{"MainPID": uint32(exitedPID)})
		p.do(func() { p.ignore = "GetAll" })
		time.AfterFunc(2*answerTime+time.Second, func() { p.do(func() { p.ignore = "" }) })
		must(t, u.Start())

		p.do(func() { p.ignore = "GetAll" })
		wantError(t, u.Start(), "not responding (waited for start_timeout = 30s)")
		if u.Main() != 0 {
			t.Error("the main process is still that of the previous run")
		}
		p.do(func() { p.ignore, p.slow = "", true })
		u.limits.Start = 600 * time.Millisecond
		wantError(t, u.Start(), "did not start the unit in time")
		wantError(t, u.Stop(within(t, 600*time.Millisecond)), "did not stop db.service in time")
	})
}

func TestStartFollowsARestartThatReplacesItsJob(t *testing.T) {
	simulate(t, func(t *testing.T, p *peer, u *Unit) {
		p.do(func() { p.slow = true })
		time.AfterFunc(100*time.Millisecond, func() { p.do(p.restartSlowly) })
		time.AfterFunc(600*time.Millisecond, func() { p.do(p.finish) })
		must(t, u.Start())
	})
}
