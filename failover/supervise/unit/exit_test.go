package unit

import (
	"os/exec"
	"syscall"
	"testing"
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
