package machine

import (
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/admin/examples"
	"github.com/hanode/hanode/internal/test/nstest"
)

var podmanPackages = []string{"podman", "crun", "catatonit", "netavark", "iptables", "busybox-static"}

const (
	siteImage = "docker.io/library/busybox:1.37"
	siteVIP   = "10.77.0.60"
)

// importImage stands in for podman pull, because tests reach no registry. The real image is busybox and its links too.
const importImage = `mkdir -p /root/image/bin; cd /root/image; cp /bin/busybox bin/
for p in $(bin/busybox --list); do [ $p = busybox ] || ln -sf busybox bin/$p; done
tar -cf ../image.tar .; podman import -q ../image.tar ` + siteImage

// appendScript runs in the container. It answers only after its write to the volume has returned.
const appendScript = "#!/bin/sh\necho \"$QUERY_STRING\" >>/www/ledger && printf 'Content-Type: text/plain\\r\\n\\r\\nwritten\\n'\n"

// nestedOptions let podman create a cgroup for a container inside a test machine. The machine may have no pids
// controller, and may not raise the limit that crun needs for its device filter.
var nestedOptions = []string{"--privileged", "--pids-limit=0"}

// podmanLab is a cluster that runs the podman example, with a client that writes to it.
type podmanLab struct {
	*testing.T
	all    []*Machine
	a, b   *Machine
	client *nstest.NS
	spec   string
	acked  []string // every write that was acknowledged
	writes int
}

func startPodmanLab(t *testing.T) *podmanLab {
	ms := StartWith(t, podmanPackages, "a", "b", "w")
	l := &podmanLab{T: t, all: ms, a: ms[0], b: ms[1], client: ms[0].Neighbour("10.77.0.90/24")}
	Join(t, ms)
	x := examples.Find("podman")
	for _, m := range ms[:2] {
		m.Write("/etc/containers/containers.conf", "[containers]\nkeyring = false\n", 0o644) // systemd-nspawn has no keyrings
	}
	for _, s := range x.Steps() {
		switch {
		case s.Line == "podman pull "+siteImage:
			l.a.Sh(importImage)
		case strings.HasPrefix(s.Line, "apt install -y "):
			for _, p := range strings.Fields(s.Line)[3:] {
				l.a.Run("dpkg", "-s", p)
			}
		case s.On == examples.First:
			l.a.Sh(strings.Replace(s.Line, " adopt ", " adopt --yes ", 1))
		default:
			t.Fatalf("the test does not know the step %+v", s)
		}
	}
	l.spec = "cluster {\n  profile = \"wan\"\n  max_failovers = 20\n}\n" +
		l.replace(x.For(nil, []string{siteVIP + "/24"}), "  volume ", "  on_failure {\n    restarts = 10\n    backoff = \"10ms\"\n  }\n  volume ")
	return l
}

func (l *podmanLab) replace(text, old, next string) string {
	l.Helper()
	if !strings.Contains(text, old) {
		l.Fatalf("the example has no %q", old)
	}
	return strings.Replace(text, old, next, 1)
}

// step runs a subtest. Each begins where the last one ended: with a active, and the service protected.
func (l *podmanLab) step(name string, f func()) {
	parent := l.T
	completed := false
	ok := parent.Run(name, func(t *testing.T) {
		l.T = t
		ReportTo(t, l.all)
		f()
		completed = true
	})
	if l.T = parent; !ok && !completed {
		parent.FailNow()
	}
}

func (l *podmanLab) apply(spec string) string {
	l.Helper()
	l.a.Write("/root/site.hcl", spec, 0o644)
	return l.a.Sh("hanode apply --yes /root/site.hcl 2>&1")
}

func (l *podmanLab) protectedOn(m *Machine) {
	l.Helper()
	m.Await(2*time.Minute, "hanode wait site --for protected --timeout 60s | grep -q 'protected on "+m.Name+"'")
}

func (l *podmanLab) switchTo(m *Machine) {
	l.Helper()
	m.Await(time.Minute, "hanode switchover site --yes --to "+m.Name)
	l.protectedOn(m)
}

// get returns the whole answer of the web server at an address, or "".
func (l *podmanLab) get(host, path string) string {
	var c net.Conn
	if l.client.Do(func() (err error) { c, err = net.DialTimeout("tcp", host+":8081", 500*time.Millisecond); return err }) != nil {
		return ""
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(2 * time.Second))
	fmt.Fprintf(c, "GET %s HTTP/1.0\r\n\r\n", path)
	b, _ := io.ReadAll(c)
	return string(b)
}

func (l *podmanLab) write() bool {
	l.writes++
	id := strconv.Itoa(l.writes)
	ok := strings.Contains(l.get(siteVIP, "/cgi-bin/append?"+id), "written")
	if ok {
		l.acked = append(l.acked, id)
	}
	return ok
}

func (l *podmanLab) until(what string, done func() bool) {
	l.Helper()
	for deadline := time.Now().Add(2 * time.Minute); !done(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			l.Fatalf("timed out waiting until %s", what)
		}
	}
}

// underWrites runs f while the client writes, and then checks that no acknowledged write is missing.
func (l *podmanLab) underWrites(f func()) {
	l.Helper()
	l.until("a write is acknowledged", l.write)
	func() {
		c := Watch(l.client, func(func(string, string) (net.Conn, error)) bool { return l.write() })
		defer func() { l.Logf("longest time without an acknowledged write: %v", c.Gap().Round(time.Millisecond)) }()
		f()
		if !c.Await(time.Minute) {
			l.Error("no write is acknowledged afterwards")
		}
	}()
	var ledger string
	l.until("the ledger can be read", func() bool {
		_, ledger, _ = strings.Cut(l.get(siteVIP, "/ledger"), "\r\n\r\n")
		return ledger != ""
	})
	have := strings.Fields(ledger)
	if lost := slices.DeleteFunc(slices.Clone(l.acked), func(id string) bool { return slices.Contains(have, id) }); len(lost) > 0 {
		l.Errorf("of %d acknowledged writes, these are missing: %v", len(l.acked), lost)
	}
}

// processes lists the live processes of a machine that have one of these names, by their PIDs on the host. It looks at
// the whole machine, so it also finds a container that has left the service's cgroup.
func (l *podmanLab) processes(m *Machine, names ...string) (found []int) {
	l.Helper()
	all, err := m.group.Self()
	if err != nil {
		l.Fatal(err)
	}
	pids, err := all.Procs()
	if err != nil {
		l.Fatal(err)
	}
	for _, pid := range pids {
		if comm, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid)); slices.Contains(names, strings.TrimSpace(string(comm))) {
			found = append(found, pid)
		}
	}
	return found
}

// describeProcess also reports whether the process is gone or has been killed, so that it cannot run its own code again.
// The first process of a container stays in that state until the kernel has torn down its namespaces.
func describeProcess(pid int) (what string, exiting bool) {
	read := func(name string) string {
		b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, name))
		return strings.TrimSpace(strings.ReplaceAll(string(b), "\x00", " "))
	}
	stat := read("stat")
	name, rest, _ := strings.Cut(stat, ") ")
	fields := strings.Fields(rest)
	if len(fields) < 29 {
		return strconv.Itoa(pid), true
	}
	const pfExiting, sigkill = 0x4, 1 << 8
	flags, _ := strconv.ParseUint(fields[6], 10, 64)
	pending, _ := strconv.ParseUint(fields[28], 10, 64)
	return fmt.Sprintf("%s) %s %q in %s", name, fields[0], read("cmdline"), read("cgroup")), flags&pfExiting != 0 || pending&sigkill != 0
}

// failsOver injects a fault on a, and requires that the container there is dead by the time b begins to start its own.
func (l *podmanLab) failsOver(fault, heal func()) {
	l.Helper()
	l.underWrites(func() {
		if len(l.processes(l.a, "httpd")) == 0 {
			l.Fatal("the container does not run on a")
		}
		fault()
		l.until("b starts the container", func() bool { return len(l.processes(l.b, "conmon")) > 0 })
		for _, pid := range l.processes(l.a, "httpd", "conmon") {
			if what, exiting := describeProcess(pid); exiting {
				l.Logf("still exiting on a: %s", what)
			} else {
				l.Errorf("split brain: the container runs on b, and on a: %s", what)
			}
		}
	})
	heal()
	l.protectedOn(l.b)
	l.a.Await(time.Minute, `test -z "$(podman ps -q)"`)
	l.underWrites(func() { l.switchTo(l.a) })
}

// restartsAfter kills a part of the container on a, and waits for a new one there.
func (l *podmanLab) restartsAfter(kill string) {
	l.Helper()
	l.underWrites(func() {
		old := l.processes(l.a, "httpd")
		l.a.Sh(kill)
		l.until("the old container is gone after "+kill, func() bool {
			return !slices.ContainsFunc(l.processes(l.a, "httpd"), func(pid int) bool { return slices.Contains(old, pid) })
		})
	})
	l.protectedOn(l.a)
}

const (
	siteCgroup = "/sys/fs/cgroup/system.slice/hanode.service/hanode-a/site/run/container"
	daemonPID  = "$(systemctl show -P MainPID hanode)"
)

func (l *podmanLab) signalDaemon(signal string) func() {
	return func() { l.a.Sh("kill -" + signal + " " + daemonPID) }
}

func TestAPodmanContainerIsAFencedProcess(t *testing.T) {
	l := startPodmanLab(t)
	a, b := l.a, l.b
	t.Log(a.Run("podman", "--version"))

	l.step("a standby without the image is not ready", func() {
		if out := l.apply(l.spec); strings.Contains(out, "warning") {
			l.Errorf("apply warns:\n%s", out)
		}
		a.Await(2*time.Minute, "hanode wait site --for protected --timeout 2s 2>&1 | grep -F 'active, degraded [no-standby]'")
		a.Await(time.Minute, "hanode alarm list | tr -s ' \n' ' ' | grep -q 'not-ready .*check image is failing: .*busybox:1.37'")
		if out, _ := a.Try("hanode", "status"); strings.Contains(out, "PROTECTED") {
			l.Errorf("b has no image:\n%s", out)
		}
		b.Sh(importImage)
		l.protectedOn(a)
		l.until("the example serves its page", func() bool { return strings.Contains(l.get(siteVIP, "/"), "hello") })
		a.Write("/srv/site/cgi-bin/append", appendScript, 0o755)
	})
	l.step("a switchover stops the container gracefully", func() {
		for _, move := range [][2]*Machine{{a, b}, {b, a}} {
			l.underWrites(func() { l.switchTo(move[1]) })
			move[0].Await(time.Minute, `test -z "$(podman ps -aq)"`)
			codes, _ := move[0].Try("podman", "events", "--stream=false", "--since=1h", "--filter=event=died", "--format={{.ContainerExitCode}}")
			if !strings.HasSuffix(codes, "143\n") {
				l.Errorf("the container on %s did not exit by SIGTERM; its exit codes:\n%s", move[0].Name, codes)
			}
		}
	})
	l.step("a killed container restarts", func() {
		l.restartsAfter("kill -KILL $(pgrep -ox httpd)")
		l.restartsAfter("kill -KILL $(pgrep -ox conmon)")
		l.restartsAfter("kill -KILL $(pgrep -of '^/usr/bin/podman run')")
		l.restartsAfter("echo 1 >" + siteCgroup + "/cgroup.kill")
	})
	l.step("the active is isolated", func() { l.failsOver(a.Cut, a.Join) })
	l.step("the daemon of the active is stopped", func() { l.failsOver(l.signalDaemon("STOP"), l.signalDaemon("CONT")) })
	l.step("the active dies", func() {
		l.underWrites(a.Die)
		a.Boot()
		l.protectedOn(b)
		l.underWrites(func() { l.switchTo(a) })
	})

	l.step("containers that hanode does not run", func() {
		run := "systemd-run --quiet --scope podman run --detach --cgroups=disabled --network=none --stop-signal=KILL "
		a.Sh(run + "--name=direct --volume=/srv/site:/www " + siteImage + " sleep 600")
		a.Sh(run + "--name=parent --volume=/srv:/host:rslave " + siteImage + " sleep 600")
		a.Await(time.Minute, "grep -q \"$(findmnt -no MAJ:MIN /srv/site | tr -d ' ')\" /var/lib/hanode/mounted-devices.json")
		l.switchTo(b)
		l.switchTo(a)
		if out, err := a.Try("podman", "exec", "direct", "cat", "/www/index.html"); err == nil || !strings.Contains(out, "not connected") {
			l.Errorf("the direct bind mount survived a move, so the manual is out of date: %s", out)
		}
		a.Sh("podman exec parent sh -c 'echo propagated >/host/site/note'; grep -q propagated /srv/site/note")
		alarms := a.Await(time.Minute, "hanode alarm list | tr -s ' \\n' ' ' | grep 'dead-mount .*/www'")
		if strings.Contains(alarms, "/host") {
			l.Errorf("the container with rslave propagation is reported: %s", alarms)
		}
		a.Sh("podman rm --force direct")
		a.Await(time.Minute, "out=$(hanode alarm list); ! echo $out | grep -q dead-mount")
		a.Sh("podman rm --force parent")
	})

	l.step("a container with its own cgroup and sdnotify", func() {
		spec := l.replace(l.spec, `"--cgroups=disabled",`, `"--cgroups=split", "--sdnotify=conmon", "`+strings.Join(nestedOptions, `", "`)+`",`)
		l.apply(l.replace(spec, "    start = [", "    ready = \"notify\"\n    start = ["))
		payloads := "test $(ls -d " + siteCgroup + "/libpod-payload-* | wc -l) = 1"
		a.Await(time.Minute, payloads)
		l.protectedOn(a)
		l.restartsAfter("echo 1 >" + siteCgroup + "/cgroup.kill")
		a.Sh(payloads)
		l.failsOver(l.signalDaemon("STOP"), l.signalDaemon("CONT"))
	})

	l.step("the gate blocks a published port", func() {
		l.apply(l.replace(l.spec, `"--network=host"`, `"--publish=8081:8081"`))
		a.Await(time.Minute, "podman port site | grep -q 8081")
		l.protectedOn(a)
		// With the daemon and the guard stopped, the container stays alive and only the gate protects clients.
		// A static neighbor entry sends the client to a whatever b announces.
		pin := func(args ...string) {
			if out, err := l.client.Command("ip", append([]string{"neigh"}, args...)...).CombinedOutput(); err != nil {
				l.Fatalf("%v: %s", err, out)
			}
		}
		pin("replace", siteVIP, "dev", "eth0", "lladdr", strings.TrimSpace(a.Sh("cat /sys/class/net/eth0/address")), "nud", "permanent")
		l.until("a answers on the virtual IP", func() bool { return l.get(siteVIP, "/") != "" })
		both := daemonPID + " $(pgrep -fx '/proc/self/exe guard')"
		a.Sh("kill -STOP " + both)
		l.until("b starts the container", func() bool { return len(l.processes(b, "httpd")) > 0 })
		l.until("the container of a answers on the node's address", func() bool { return l.get(a.Addr.String(), "/") != "" })
		if out := l.get(siteVIP, "/"); out != "" {
			l.Errorf("a answers on the virtual IP through a closed gate:\n%s", out)
		}
		a.Sh("kill -CONT " + both)
		pin("del", siteVIP, "dev", "eth0")
		l.protectedOn(b)
		// A forwarding rule that is left on a would capture a's own connections to the virtual IP.
		a.Await(time.Minute, "timeout 3 busybox wget -qO- http://"+siteVIP+":8081/ | grep -q hello")
		l.underWrites(func() { l.switchTo(a) })
	})

	l.step("a container in a systemd unit", func() {
		for _, m := range []*Machine{a, b} {
			if _, err := m.Try("test", "-e", "/usr/lib/systemd/system-generators/podman-system-generator"); err == nil {
				m.Write("/etc/containers/systemd/site.container", siteQuadlet+"PodmanArgs="+strings.Join(nestedOptions, " ")+"\n", 0o644)
			} else {
				m.Write("/etc/systemd/system/site.service", siteUnit, 0o644)
			}
			m.Sh("systemctl daemon-reload")
		}
		before, rest, _ := strings.Cut(l.spec, "    start = [")
		_, after, _ := strings.Cut(rest, "\n    ]")
		l.apply(before + `    systemd = "site.service"` + after)
		a.Await(time.Minute, "systemctl is-active site")
		l.protectedOn(a)
		l.restartsAfter("kill -KILL $(pgrep -ox httpd)")
		l.failsOver(a.Cut, a.Join)
		l.failsOver(l.signalDaemon("STOP"), l.signalDaemon("CONT"))
	})
}

// siteQuadlet is the Quadlet file of docs/guides/containers.md.
const siteQuadlet = `[Container]
ContainerName=site
Image=docker.io/library/busybox:1.37
Pull=never
Exec=httpd -f -p 8081 -h /www
RunInit=true
Network=host
Volume=/srv/site:/www
`

// siteUnit is for versions of podman without Quadlet.
const siteUnit = `[Service]
Type=notify
NotifyAccess=all
ExecStart=/usr/bin/podman run --detach --sdnotify=conmon --name=site --replace --rm --init --pull=never --cgroups=disabled --network=host --volume=/srv/site:/www docker.io/library/busybox:1.37 httpd -f -p 8081 -h /www
ExecStop=/usr/bin/podman rm --force --ignore site
`
