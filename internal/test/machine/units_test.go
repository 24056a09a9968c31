package machine

import (
	"bufio"
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"
)

const webSpec = `cluster {
  max_failovers = 20
}

service "web" {
  nodes = ["a", "b"]
  vip "10.77.0.50/24" {}
  process "nginx" {
    systemd      = "nginx.service"
    stop_timeout = "3s"
  }
  check "page" {
    http     = "http://10.77.0.50/"
    failures = 30 # the test restarts it several times in a row
  }
  check "unit" {
    systemd  = "nginx.service"
    failures = 30
  }
}
`

// webUnit is where the unit runs on a node.
func webUnit(node string) string {
	return "hanode.slice/hanode-" + node + ".slice/hanode-" + node + "-web.slice"
}

// getPage asks for the page of the service.
func getPage(dial func(string, string) (net.Conn, error)) bool {
	c, err := dial("tcp", "10.77.0.50:80")
	if err != nil {
		return false
	}
	defer c.Close()
	req, err := http.NewRequest("GET", "http://10.77.0.50/", nil)
	if err != nil || req.Write(c) != nil {
		return false
	}
	resp, err := http.ReadResponse(bufio.NewReader(c), req)
	if err != nil {
		return false
	}
	resp.Body.Close()
	return resp.StatusCode == http.StatusOK
}

func TestAUnitOfSystemdIsAProcessWithItsFence(t *testing.T) {
	ms := Start(t, "a", "b", "w")
	a, b := ms[0], ms[1]
	Join(t, ms)
	for _, m := range ms[:2] { // an owner who wants it back at once, in a slice of his own
		m.Write("/etc/systemd/system/nginx.service.d/zz-override.conf", "[Service]\nRestart=always\nRestartSec=0\nSlice=system.slice\n", 0o644)
		m.Write("/etc/systemd/system/session.service", "[Service]\nExecStart=/bin/sleep infinity\nUser=nobody\nPAMName=login\n", 0o644)
		m.Sh("systemctl daemon-reload")
	}
	client := a.Neighbour("10.77.0.90/24")
	during := func(t *testing.T, f func()) {
		t.Helper()
		c := Watch(client, getPage)
		f()
		if !c.Await(time.Minute) {
			t.Error("nobody answers afterwards")
		}
		t.Logf("without an answer for %v", c.Gap().Round(time.Millisecond))
	}
	step := func(name string, f func(*testing.T)) { // each begins where the last one ended
		if !t.Run(name, func(t *testing.T) { ReportTo(t, ms); f(t) }) {
			t.FailNow()
		}
	}
	protected := func(t *testing.T, m *Machine) {
		t.Helper()
		m.Await(time.Minute, "hanode wait web --for protected --timeout 40s")
	}
	refused := func(t *testing.T, spec string, words ...string) {
		t.Helper()
		a.Write("/root/web.hcl", spec, 0o644)
		out, err := a.Try("hanode", "apply", "/root/web.hcl")
		for _, word := range words {
			if err == nil || !strings.Contains(out, word) {
				t.Errorf("apply should refuse with %q:\n%s", word, out)
			}
		}
	}

	step("apply refuses a unit that is not there, or that systemd starts at boot", func(t *testing.T) {
		refused(t, strings.ReplaceAll(webSpec, "nginx.service", "nginks.service"), "cannot find systemd unit nginks.service")
		refused(t, strings.ReplaceAll(webSpec, "nginx.service", "session.service"), "PAMName=login")
		refused(t, webSpec, "nginx.service is enabled", "systemctl disable nginx")
		a.Sh("systemctl disable nginx") // it still runs, and is stopped as the service begins
		b.Sh("systemctl disable nginx")
		b.Write("/etc/systemd/system/all.service", "[Service]\nExecStart=/bin/true\n[Install]\nWantedBy=multi-user.target\n", 0o644)
		b.Sh("systemctl add-wants --runtime all.service nginx.service; systemctl enable all") // as postgresql.service does
		refused(t, webSpec, "all.service is enabled and can start nginx.service", "systemctl disable --now all.service")
		b.Sh("systemctl disable --now all.service")
		a.Run("hanode", "apply", "/root/web.hcl")
		protected(t, a)
		a.Sh("hanode wait web --for active | grep -q 'active on a'")
		b.Await(time.Minute, "systemctl show -p ActiveState --value nginx | grep -qxE 'inactive|failed'")
		if !a.Runs(webUnit("a")) || a.Runs("system.slice/nginx.service") || b.Runs("system.slice/nginx.service") {
			t.Error("nginx does not run in the slice of its service on a, and nowhere else")
		}
	})
	step("nothing starts it where the service is not active", func(t *testing.T) {
		b.Write("/etc/systemd/system/door.socket", "[Socket]\nListenStream=8081\nService=nginx.service\n", 0o644)
		b.Write("/etc/systemd/system/clock.timer", "[Timer]\nOnActiveSec=0\nAccuracySec=1ms\nUnit=nginx.service\n", 0o644)
		b.Write("/etc/systemd/system/friend.service", "[Unit]\nWants=nginx.service\n[Service]\nExecStart=/bin/sleep infinity\n", 0o644)
		const refusal = "journalctl -u nginx -o cat | grep -c 'this unit is managed by hanode as part of service web' | grep -qx "
		b.Sh("systemctl daemon-reload; systemctl start nginx")
		b.Await(time.Minute, refusal+"1")
		b.Sh("systemctl start friend")
		b.Await(time.Minute, refusal+"2")
		b.Sh("systemctl start clock.timer")
		b.Await(time.Minute, refusal+"3")
		b.Sh("systemctl start door.socket; bash -c '</dev/tcp/127.0.0.1/8081'")
		b.Await(time.Minute, refusal+"-v 3") // it asks again and again
		b.Sh("systemctl stop friend clock.timer door.socket; ! pgrep -x nginx")
	})
	step("a killed process is started again, and a restart by a person is none of our business", func(t *testing.T) {
		during(t, func() {
			a.Sh("kill -9 $(cat /run/nginx.pid)")
			a.Await(time.Minute, "systemctl is-active nginx")
		})
		during(t, func() { a.Sh("systemctl restart nginx") })
		a.Sh("systemctl stop nginx")
		a.Await(time.Minute, "systemctl is-active nginx")
		a.Await(time.Minute, "journalctl -u hanode | grep -q 'use hanode service stop web instead'")
		protected(t, a)
	})
	step("at the end of a lease it is dead, though both the daemon and process 1 hang", func(t *testing.T) {
		daemon := strings.TrimSpace(a.Sh("systemctl show -p MainPID --value hanode"))
		during(t, func() {
			a.SignalInit(syscall.SIGSTOP)
			a.Sh("kill -STOP " + daemon)
			for deadline := time.Now().Add(time.Minute); !b.Runs(webUnit("b")); time.Sleep(time.Millisecond) {
				if time.Now().After(deadline) {
					t.Fatal("b does not take over")
				}
			}
			if a.Runs(webUnit("a")) {
				t.Error("it runs on both nodes")
			}
			b.Await(time.Minute, "hanode wait web --for active")
		})
		// Process 1 wakes first, and the daemon has not taken its permission back yet.
		a.SignalInit(syscall.SIGCONT)
		a.Await(time.Minute, "systemctl is-failed nginx") // Restart=always would never leave it so
		// The start is refused, or the guard kills it before that.
		a.Sh("systemctl start nginx || :; ! systemctl is-active nginx && ! pgrep -x nginx")
		a.Sh("kill -CONT " + daemon)
		protected(t, b)
	})
	step("it does not outlive the lease of a daemon that was killed", func(t *testing.T) {
		b.Sh("kill -9 $(systemctl show -p MainPID --value hanode)")
		for deadline := time.Now().Add(time.Minute); !a.Runs(webUnit("a")); time.Sleep(time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatal("a does not take over")
			}
		}
		if b.Runs(webUnit("b")) {
			t.Error("it runs on both nodes")
		}
		protected(t, a)
		a.Run("hanode", "switchover", "web")
		protected(t, a)
	})
	step("a planned move stops it in good order", func(t *testing.T) {
		during(t, func() { b.Run("hanode", "switchover", "web") })
		if out := b.Sh("journalctl -u nginx -o cat -n 1"); !strings.Contains(out, "Stopped nginx") {
			t.Error(out)
		}
		protected(t, a)
	})
	step("a machine that shuts down gives the service away first", func(t *testing.T) {
		during(t, func() {
			a.Sh("systemctl poweroff")
			a.Off(2 * time.Minute)
		})
		b.Await(time.Minute, "hanode wait web --for active")
		a.Boot()
		protected(t, b)
		if a.Runs(webUnit("a")) {
			t.Error("it runs on both nodes")
		}
	})
	step("the other node takes over from a dead one", func(t *testing.T) {
		during(t, func() {
			b.Die()
			a.Await(time.Minute, "hanode wait web --for active")
		})
		b.Boot()
		protected(t, a)
	})
	step("it does not start outside its slice", func(t *testing.T) {
		const last = "/etc/systemd/system/nginx.service.d/zzzzz.conf"
		a.Write(last, "[Service]\nSlice=system.slice\n", 0o644)
		a.Sh("systemctl daemon-reload; systemctl stop nginx; systemctl daemon-reload")
		a.Await(time.Minute, "journalctl -u hanode -o cat | grep -q 'the unit was not started: a later drop-in moves nginx.service to system.slice'")
		a.Sh("! pgrep -x nginx")
		b.Await(time.Minute, "systemctl is-active nginx")
		a.Sh("rm " + last + "; systemctl daemon-reload; ! systemctl is-active nginx")
	})
	step("it is systemd's again when no service has it", func(t *testing.T) {
		a.Write("/root/none.hcl", "# nothing any more\n", 0o644)
		a.Run("hanode", "apply", "/root/none.hcl", "--remove", "web", "--yes")
		a.Await(time.Minute, "! test -e /run/systemd/system/nginx.service.d && ! systemctl is-active nginx")
		a.Sh("systemctl start nginx")
		if !a.Runs("system.slice/nginx.service") {
			t.Error("it does not start")
		}
	})
}
