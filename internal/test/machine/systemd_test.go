package machine

import (
	"strings"
	"syscall"
	"testing"
	"time"
)

// slowProgram needs as many seconds to start as /run/delay says, and logs what happens to it.
const slowProgram = `#!/bin/sh
echo begun >>/run/events
trap 'echo stopped >>/run/events; exit 0' TERM
sleep $(cat /run/delay 2>/dev/null || echo 0) & wait
systemd-notify --ready
sleep infinity & wait
`

const slowUnit = `[Service]
Type=notify
NotifyAccess=all
ExecStart=/usr/local/bin/slow
ExecReload=/bin/sh -c 'touch /run/busy; sleep 6; rm /run/busy'
`

// slowSpec names the unit by an alias. Its checks have the default tolerance of three failures.
const slowSpec = `cluster {
  profile       = "wan"
  max_failovers = 20
}

service "db" {
  nodes = ["a", "b"]
  process "db" {
    systemd = "other-name.service"
  }
  check "unit" {
    systemd = "slow.service"
    timeout = "1s"
  }
  check "answers" {
    exec = ["/usr/bin/test", "!", "-e", "/run/busy"]
  }
}
`

func TestSystemdAsItBehaves(t *testing.T) {
	ms := Start(t, "a", "b", "w")
	a, b := ms[0], ms[1]
	Join(t, ms)
	for _, m := range ms[:2] {
		m.Write("/usr/local/bin/slow", slowProgram, 0o755)
		m.Write("/usr/lib/systemd/system/slow.service", slowUnit, 0o644)
		// A running unit that refers to another keeps it loaded, with its old settings.
		m.Write("/usr/lib/systemd/system/friend.service", "[Unit]\nAfter=slow.service\n[Service]\nExecStart=/bin/sleep infinity\n", 0o644)
		m.Sh("ln -s slow.service /usr/lib/systemd/system/other-name.service; systemctl daemon-reload; systemctl start friend")
	}
	t.Log(strings.SplitN(a.Sh("systemctl --version"), "\n", 2)[0])
	step := func(name string, f func(*testing.T)) { // each begins where the last one ended
		if !t.Run(name, func(t *testing.T) { ReportTo(t, ms); f(t) }) {
			t.Log(a.Try("sh", "-c", "hanode status; journalctl -u hanode -o cat -n 40"))
			t.FailNow()
		}
	}
	protectedOn := func(m *Machine) {
		m.Await(2*time.Minute, "hanode wait db --for protected --timeout 40s && hanode wait db --for active | grep -q 'active on "+m.Name+"' && systemctl is-active slow")
	}
	unprotected := func(why string) {
		a.Await(time.Minute, "hanode status | grep -q DEGRADED && hanode alarm list | tr -s ' \\n' ' ' | grep -q '"+why+"'")
	}
	// expectEvents runs f, and compares what the program on a has logged by the time the service is protected again.
	expectEvents := func(t *testing.T, want string, f func()) {
		t.Helper()
		a.Sh(": >/run/events")
		f()
		protectedOn(a)
		if got := strings.Join(strings.Fields(a.Sh("cat /run/events")), " "); got != want {
			t.Errorf("the program logged %q, want %q", got, want)
		}
	}
	const override = "/etc/systemd/system/slow.service.d/zzzzz.conf"

	step("apply refuses a unit and its alias in two services", func(t *testing.T) {
		a.Write("/root/db.hcl", slowSpec+"service \"twin\" {\n  nodes = [\"a\", \"b\"]\n  process \"db\" {\n    systemd = \"slow.service\"\n  }\n}\n", 0o644)
		if out, err := a.Try("hanode", "apply", "/root/db.hcl"); err == nil || !strings.Contains(out, "is the same unit as") {
			t.Fatal(out)
		}
	})
	step("a standby whose reload fails is not ready until the reload is repeated", func(t *testing.T) {
		b.Sh("fallocate -l $(($(df --output=avail -k /run | tail -1) - 8192))K /run/fill") // systemd wants 16 MiB free
		a.Write("/root/db.hcl", slowSpec, 0o644)
		a.Run("hanode", "apply", "/root/db.hcl")
		a.Await(time.Minute, "systemctl is-active slow")
		unprotected("daemon-reload failed")
		if out, err := a.Try("hanode", "switchover", "db", "--to", "b"); err == nil {
			t.Fatal(out)
		}
		b.Sh("rm /run/fill")
		protectedOn(a)
		b.Sh("systemctl show -p Slice slow | grep -q hanode-b-db-db.slice")
	})
	step("the drop-in is restored after systemctl revert, and a stray start is stopped", func(t *testing.T) {
		daemon := strings.TrimSpace(b.Sh("systemctl show -p MainPID --value hanode"))
		b.Sh("kill -STOP " + daemon + "; systemctl revert other-name; systemctl start slow; kill -CONT " + daemon)
		b.Await(time.Minute, "systemctl show -p Slice slow | grep -q hanode-b-db-db.slice && ! systemctl is-active slow && ! pgrep -x slow")
		protectedOn(a)
	})
	step("a restart without the drop-in does not leave the active unit outside its slice", func(t *testing.T) {
		a.Sh("systemctl revert other-name; systemctl restart slow || :")
		a.Await(time.Minute, "systemctl show -p ControlGroup slow | grep -q hanode-a-db-db.slice")
		protectedOn(a)
	})
	step("a later drop-in that overrides the fence is reported on standby and active", func(t *testing.T) {
		expectEvents(t, "", func() {
			b.Write(override, "[Service]\nExecCondition=\n", 0o644)
			b.Sh("systemctl daemon-reload")
			unprotected("clears ExecCondition=")
			b.Sh("systemctl start slow")
			b.Await(time.Minute, "! systemctl is-active slow")
			b.Sh("rm " + override + "; systemctl daemon-reload")
			protectedOn(a)
			a.Write(override, "[Service]\nSlice=system.slice\n", 0o644)
			a.Sh("systemctl daemon-reload")
			unprotected("to system.slice")
			a.Sh("rm " + override + "; systemctl daemon-reload")
		})
	})
	step("a standby whose slice was stopped is not ready until its daemon is restarted", func(t *testing.T) {
		b.Sh("systemd-run --property Conflicts=hanode-b-db.slice true")
		unprotected("the guard can no longer fence its cgroup")
		b.Sh("systemctl restart hanode")
		protectedOn(a)
	})
	step("a slow restart is left alone, even across daemon-reexec", func(t *testing.T) {
		expectEvents(t, "stopped begun", func() {
			a.Sh("echo 9 >/run/delay; systemctl restart --no-block slow")
			a.Await(time.Minute, "grep -q begun /run/events && ! hanode status | grep -q PROTECTED")
			a.Sh("systemctl daemon-reexec")
		})
	})
	step("a slow reload is left alone", func(t *testing.T) {
		expectEvents(t, "", func() { a.Sh("systemctl reload slow") })
	})
	step("a process 1 that hangs does not fail the check of a running unit", func(t *testing.T) {
		expectEvents(t, "", func() {
			a.SignalInit(syscall.SIGSTOP)
			time.Sleep(20 * time.Second) // the length of the fault
			a.SignalInit(syscall.SIGCONT)
		})
	})
	step("daemon-reexec during a stop and a start", func(t *testing.T) {
		expectEvents(t, "stopped begun", func() {
			a.Sh("echo 4 >/run/delay; (for i in $(seq 8); do systemctl daemon-reexec || :; sleep 0.3; done) & hanode service restart db --yes; wait")
		})
		a.Sh("rm /run/delay")
	})
	for i, after := range []string{"multi-user.target", "hanode.service"} {
		from, to := ms[i], ms[1-i]
		step("a unit with After="+after+" is handed over at shutdown", func(t *testing.T) {
			from.Write("/etc/systemd/system/slow.service.d/order.conf", "[Unit]\nAfter="+after+"\n", 0o644)
			from.Sh("mkdir -p /var/log/journal; journalctl --flush; systemctl daemon-reload")
			from.Await(time.Minute, "! systemctl show -p Before slow | grep -q hanode.service")
			protectedOn(from)
			from.Sh("systemctl poweroff")
			from.Off(2 * time.Minute)
			to.Await(time.Minute, "systemctl is-active slow")
			if out := to.Sh("hanode explain db"); !strings.Contains(strings.Join(strings.Fields(out), " "), "the daemon on "+from.Name+" is shutting down") {
				t.Errorf("the move was not a handover:\n%s", out)
			}
			from.Boot()
			if out := from.Sh("journalctl -o cat"); strings.Contains(out, "ordering cycle") || !strings.Contains(out, "Stopped slow.service") {
				t.Errorf("systemd did not stop the unit in order:\n%s", from.Sh("journalctl -o cat | grep -E 'cycle|slow|hanode.service'"))
			}
			protectedOn(to)
		})
	}
}
