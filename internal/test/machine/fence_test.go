package machine

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"
)

// fenceWorker appends the time since the kernel's boot, which all machines share, to a file named after its service.
const fenceWorker = `#!/bin/sh
while :; do read now _ </proc/uptime; echo $now >>/srv/work/$1; sleep 0.5; done
`

const (
	fenceSetup = `useradd -m app; install -d -m 777 /srv/work
mkdir -p /srv/image/bin /srv/image/usr/bin; cp /bin/busybox /srv/image/bin/; cp /usr/bin/worker /srv/image/usr/bin/
for p in sh sleep; do ln -s busybox /srv/image/bin/$p; done
printf '[containers]\nkeyring = false\n' >/etc/containers/containers.conf
systemctl daemon-reload`

	// A test machine can give a container neither a network nor a pids controller.
	fencePodman = "podman run --rm --privileged --pids-limit=-1 --network=host -v /srv/work:/srv/work "
)

// way is one way to start the worker. In the shell command, %s is the worker with its argument.
type way struct {
	name, command string
	as            string // "start", "unit" or "hook"
	leaves        bool   // the worker runs outside the service's cgroup
}

var fencedWays = []way{
	{"setsid", "setsid -w %s", "start", false},
	{"double-fork", "(setsid %s &); exec sleep infinity", "start", false},
	{"sudo", "exec sudo -u app %s", "start", false},
	{"sudo-login", "exec sudo -i -u app %s", "start", true},
	{"su", "exec su - app -c '%s'", "start", true},
	{"su-daemon", "su - app -c 'setsid %s >/dev/null 2>&1 &'; exec sleep infinity", "start", true},
	{"runuser", "exec runuser -l app -c '%s'", "start", true},
	{"scope", "exec systemd-run --scope %s", "start", true},
	{"shared-cgroup", "mkdir -p /sys/fs/cgroup/shared; echo $$ >/sys/fs/cgroup/shared/cgroup.procs; exec %s", "start", false},
	{"podman", "exec " + fencePodman + "--rootfs /srv/image %s", "start", true},
	{"podman-inside", "exec " + fencePodman + "--cgroups=disabled --rootfs /srv/image %s", "start", false},
	{"unit-su", "exec su - app -c '%s'", "unit", true},
	{"unit-su-daemon", "su - app -c 'setsid %s >/dev/null 2>&1 &'; exec sleep infinity", "unit", true},
	{"hook-su-daemon", "su - app -c 'setsid %s >/dev/null 2>&1 &'", "hook", true},
}

var refusedWays = []way{
	{name: "systemd-run", command: "exec systemd-run --wait %s", as: "start"},
	{name: "at", command: "echo %s | at now; exec sleep infinity", as: "start"},
	{name: "systemctl", command: "exec systemctl start --wait other.service # %s", as: "start"},
	{name: "ssh", command: "exec ssh localhost %s", as: "start"},
	{name: "docker", command: "exec docker run image %s", as: "unit"},
}

// install writes the way's script and unit, and returns its service block.
func (w way) install(nodes []*Machine) string {
	script := "/usr/local/bin/start-" + w.name
	for _, m := range nodes {
		m.Write(script, "#!/bin/sh\n"+fmt.Sprintf(w.command, "/usr/bin/worker "+w.name)+"\n", 0o755)
		if w.as == "unit" {
			m.Write("/etc/systemd/system/"+w.name+".service", "[Service]\nExecStart="+script+"\n", 0o644)
		}
	}
	block := map[string]string{
		"start": fmt.Sprintf("process \"p\" {\n start = [%q]\n stop_timeout = \"3s\"\n}", script),
		"unit":  fmt.Sprintf("process \"p\" {\n systemd = \"%s.service\"\n stop_timeout = \"3s\"\n}", w.name),
		"hook":  fmt.Sprintf("hook \"h\" {\n at = \"after-start\"\n timeout = \"2m\"\n exec = [%q]\n}", script),
	}[w.as]
	return fmt.Sprintf("service %q {\n nodes = [\"a\", \"b\"]\n %s\n}\n", w.name, block)
}

// workedAt returns, for each way, the first (head) or last (tail) time at which its worker wrote on a machine.
func workedAt(m *Machine, end string) map[string]float64 {
	out := map[string]float64{}
	for line := range strings.Lines(m.Sh(`cd /srv/work; for f in *; do echo $f $(` + end + ` -n1 $f); done`)) {
		name, at, _ := strings.Cut(strings.TrimSpace(line), " ")
		out[name], _ = strconv.ParseFloat(at, 64)
	}
	return out
}

func TestNoWayToStartAProgramRunsOnBothNodes(t *testing.T) {
	ms := StartWith(t, []string{"libpam-systemd", "login", "sudo", "at", "podman", "crun", "busybox-static"}, "a", "b", "w")
	nodes, a, b := ms[:2], ms[0], ms[1]
	const head = "cluster {\n profile = \"wan\"\n max_failovers = 20\n}\n"
	fenced, refused := head, head
	for _, w := range fencedWays {
		fenced += w.install(nodes)
	}
	for _, w := range refusedWays {
		refused += w.install(nodes)
	}
	for _, m := range nodes {
		m.Write("/usr/bin/worker", fenceWorker, 0o755)
		m.Sh(fenceSetup)
		// An administrator's login as the same user, and a stranger in the cgroup that one way moves to.
		m.Sh(`systemd-run --unit=admin su - app -c 'exec sleep 100001'
systemd-run --unit=stranger sh -c 'mkdir -p /sys/fs/cgroup/shared; echo 0 >/sys/fs/cgroup/shared/cgroup.procs; exec sleep 100002'`)
	}
	Join(t, ms)
	const noWorker = "! pgrep -af '^/bin/sh /usr/bin/worker'" // a zombie has no command line
	step := func(name string, f func(*testing.T)) {           // each begins where the last one ended
		if !t.Run(name, func(t *testing.T) { ReportTo(t, ms); f(t) }) {
			t.FailNow()
		}
	}
	allWorkOn := func(m *Machine) {
		for _, w := range fencedWays {
			m.Await(3*time.Minute, fmt.Sprintf("test -s /srv/work/%[1]s && pgrep -f '^/bin/sh /usr/bin/worker %[1]s$' || { hanode status; false; }", w.name))
		}
	}
	allProtected := func(m *Machine) {
		m.Await(3*time.Minute, "hanode status | tee /dev/stderr | head -1 | grep -q PROTECTED")
	}
	// moved runs a fault, and checks that each worker's last write on the old node precedes its first on the new one.
	moved := func(t *testing.T, from, to *Machine, fault func()) {
		t.Helper()
		allWorkOn(from)
		allProtected(from)
		to.Sh(noWorker + " && rm -f /srv/work/*")
		fault()
		allWorkOn(to)
		from.Await(10*time.Second, noWorker)
		last, first := workedAt(from, "tail"), workedAt(to, "head")
		for _, w := range fencedWays {
			if last[w.name] == 0 || last[w.name] > first[w.name] {
				t.Errorf("%s: last write on %s at %.2f, first on %s at %.2f", w.name, from.Name, last[w.name], to.Name, first[w.name])
			}
		}
	}

	step("apply refuses work that is handed to another daemon", func(t *testing.T) {
		a.Write("/root/refused.hcl", refused, 0o644)
		out, err := a.Try("hanode", "apply", "--yes", "/root/refused.hcl")
		t.Log(out)
		out = strings.Join(strings.Fields(out), " ")
		for _, w := range refusedWays {
			if err == nil || !strings.Contains(out, "(/usr/local/bin/start-"+w.name+", line 2) delegates the work to") {
				t.Errorf("%s is not refused", w.name)
			}
		}
	})
	step("the other ways run, in their own scopes where they ask for one", func(t *testing.T) {
		a.Write("/root/fenced.hcl", fenced, 0o644)
		a.Sh("hanode apply --yes /root/fenced.hcl")
		allWorkOn(a)
		for _, w := range fencedWays {
			want := `/hanode-a[/.]`
			if w.leaves {
				want = `\.scope`
			}
			a.Await(20*time.Second, fmt.Sprintf(`grep ^0:: /proc/$(pgrep -o -f '^/bin/sh /usr/bin/worker %s$')/cgroup | tee /dev/stderr | grep -q '%s'`, w.name, want))
		}
	})
	step("an isolated node whose daemon hangs is fenced by its guard", func(t *testing.T) {
		moved(t, a, b, func() {
			a.Sh("kill -STOP $(systemctl show -P MainPID hanode)")
			a.Cut()
		})
		a.Sh("kill -CONT $(systemctl show -P MainPID hanode)")
		a.Join()
	})
	step("an isolated node fences itself", func(t *testing.T) {
		moved(t, b, a, b.Cut)
		b.Join()
	})
	step("a drain ends them", func(t *testing.T) {
		moved(t, a, b, func() { a.Sh("hanode member drain a --yes") })
		a.Sh("hanode member undrain a")
	})
	step("a new daemon ends what a killed daemon and guard have left", func(t *testing.T) {
		allProtected(b)
		b.Sh(`daemon=$(systemctl show -P MainPID hanode); guard=$(pgrep -P $daemon -f ' guard$'); kill -STOP $daemon; kill -KILL $guard $daemon`)
		b.Cut() // so that the new daemon starts nothing
		b.Await(time.Minute, noWorker)
	})
	step("no other process was touched", func(t *testing.T) {
		for _, m := range nodes {
			m.Sh(`grep -q session- /proc/$(pgrep -f '^sleep 100001')/cgroup; grep -qx 0::/shared /proc/$(pgrep -f '^sleep 100002')/cgroup`)
		}
	})
}
