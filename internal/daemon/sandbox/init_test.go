package sandbox

import (
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/test/sysfault"
)

func TestNothingRunsInASandboxThatIsNotFullyConfined(t *testing.T) {
	onScratchMachine(t, func() {
		mount(t, "", "/", "", unix.MS_REC|unix.MS_PRIVATE)
		first := func() error {
			_ = unix.Unshare(unix.CLONE_NEWNS | unix.CLONE_NEWNET) // if this fails, so does the unshare of becomeInit
			return becomeInit(os.Stdout, true)
		}
		onNewThread(func() { wantText(t, first(), "not the first process") })
		writePlan(t, plan{Systemd: "/systemd"})
		for _, call := range []string{"unshare", "readdir /proc", "write .*/cgroup.procs"} {
			wantText(t, sysfault.Fail(t, "^"+call, first), "cannot set up", sysfault.Err.Error())
		}
		for _, call := range [][2]uint32{{unix.SYS_PRCTL, unix.PR_SET_PDEATHSIG}, {unix.SYS_PRLIMIT64, 0},
			{unix.SYS_PRCTL, unix.PR_SET_SECCOMP}, {unix.SYS_PRCTL, unix.PR_CAPBSET_DROP}, {unix.SYS_READ, 0}} {
			onNewThread(func() {
				refuse(t, 0, call[0], ^uint32(0), call[1])
				wantText(t, first(), "not permitted")
			})
		}
		onNewThread(func() { wantText(t, first(), "cannot set up the sandbox: no such file") })
		script(t, binary, "")
		onNewThread(func() { wantText(t, first(), "cannot start /systemd") })
		clear(socketCalls)
		onNewThread(func() { wantText(t, first(), "does not support") })
	})
}

func TestTheFirstProcessIgnoresSignalsAndExitsWithTheDriver(t *testing.T) {
	onScratchMachine(t, func() {
		c := trial(t, "")
		c.Program, c.Services = "", parse(t, scriptSpec(`until grep -q '^SigIgn.*[4-7c-f]..[7f]$' /proc/1/status; do sleep 0.01; done
			read pid name state driver rest </proc/$PPID/stat; kill -9 $driver`, "")).Services
		_, err := Run(t.Context(), withProbe(c), nil)
		wantText(t, err, "exited unexpectedly")
	})
}

func TestSystemdIsTheFirstProcessOfAServiceWithAUnit(t *testing.T) {
	onScratchMachine(t, func() {
		c := trial(t, "")
		c.Program, c.Services = "", parse(t, scriptSpec("cat /run/booted", `process "u" { systemd = "db.service" }`)).Services
		_, err := Run(t.Context(), c, nil)
		wantText(t, err, "systemd, which is not installed")
		script(t, "/lib/systemd/systemd", `test -e /proc/1/fd/3 && set leaked; echo "PID $$ has $1" >/run/booted; exec sleep 1000`)
		script(t, "/usr/local/bin/systemctl", "test -s /run/booted")
		script(t, "/usr/local/bin/journalctl", "")
		r, err := Run(t.Context(), withProbe(c), nil)
		must(t, err)
		wantText(t, r.Reason, "PID 1 has --unit="+sandboxTarget)
	})
}
