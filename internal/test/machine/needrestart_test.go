package machine

import (
	"strings"
	"testing"
	"time"
)

const upgradeSpec = `cluster {
  profile = "wan"
}

service "plain" {
  nodes = ["a", "b"]
  process "app" {
    start = ["/usr/bin/app", "infinity"]
  }
}

service "web" {
  nodes = ["a", "b"]
  process "nginx" {
    systemd = "nginx.service"
  }
}
`

func TestAnUpgradeUnderSystemdRestartsNothingAndIsReported(t *testing.T) {
	ms := StartWith(t, []string{"needrestart"}, "a", "b", "w")
	a, b, w := ms[0], ms[1], ms[2]
	Join(t, ms)
	for _, m := range ms[:2] {
		m.Sh("cp /bin/sleep /usr/bin/app; systemctl disable --now nginx")
	}
	a.Write("/root/spec.hcl", upgradeSpec, 0o644)
	a.Run("hanode", "apply", "/root/spec.hcl")
	a.Await(time.Minute, "hanode wait plain --for protected && hanode wait web --for protected")
	a.Sh("for s in plain web; do hanode wait $s --for active | grep -q 'active on a' || hanode switchover $s --to a; done")
	// A unit that hanode does not run shows that needrestart is at work.
	a.Write("/etc/systemd/system/other.service", "[Service]\nExecStart=/usr/bin/app 1000\n", 0o644)
	a.Sh("systemctl daemon-reload; systemctl start other")

	const replace = `replace() { cp -p $1 $1.new; mv $1.new $1; }; `
	const pids = "systemctl show -p MainPID hanode hanode-witness nginx; pgrep -f '^/usr/bin/app infinity' || :"
	other := a.Sh("systemctl show -p MainPID other")
	for m, files := range map[*Machine]string{a: "/usr/bin/app /usr/bin/hanode $(realpath /usr/lib/*/libssl.so.3)", w: "/usr/bin/hanode-witness"} {
		before := m.Sh(pids)
		out := m.Sh(replace + "for f in " + files + "; do replace $f; done; needrestart -r a -l 2>&1")
		if after := m.Sh(pids); after != before {
			t.Errorf("needrestart on %s has changed\n%s to\n%s\n%s", m.Name, before, after, out)
		}
	}
	if a.Sh("systemctl show -p MainPID other") == other {
		t.Error("needrestart restarts nothing at all")
	}

	const alarms = "hanode alarm list | tr -s ' \\n' ' ' | tee /run/alarms; "
	for _, text := range []string{"plain is still running old code on a, because /usr/bin/app was", "web is still running old code on a, because /usr/lib/.*/libssl.so.3 was", "hanode service restart web",
		"the daemon on a is still running old code", "systemctl restart hanode-witness"} {
		b.Await(time.Minute, alarms+"grep -q '"+text+"' /run/alarms")
	}
	if out := b.Sh("hanode status"); !strings.Contains(out, "PROTECTED") {
		t.Errorf("old code changes the status:\n%s", out)
	}
	a.Sh("hanode service restart plain --yes; hanode switchover web")
	w.Sh("systemctl restart hanode-witness")
	b.Await(time.Minute, alarms+"grep -q 'daemon on a' /run/alarms && ! grep -qE 'old-code|hanode-witness' /run/alarms")
}
