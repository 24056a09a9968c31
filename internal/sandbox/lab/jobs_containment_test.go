package lab

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// careless is a service that does what a drill must contain. It touches only what the test has created on its lab host. For the
// kernel's files it only asks whether it could write, and it never connects a VSOCK socket. It prints a line for each hole.
const careless = `
test -e /run/hanode-sandbox || exec sleep infinity
for d in /etc /usr /var/lib /opt /root /run /tmp /dev/shm /plain /srv/app; do
	echo changed >$d/hanode-canary; echo new >$d/hanode-canary-new; rm -f $d/hanode-canary-victim
done
echo changed >$SHARED/hanode-canary
for d in /plain/data /plain/data.rewind /plain/state; do test -z "$(ls -A $d)" || echo "HOLE: $d is visible"; done
for f in /sys/kernel /sys/class/net /proc/sys/vm/swappiness /proc/sys/kernel/core_pattern /proc/sysrq-trigger /proc/irq; do
	test -w $f && echo "HOLE: $f is writable"
done
test -e $HOST_CGROUP && echo "HOLE: the host's cgroups are visible"
mknod /tmp/hanode-null c 1 3 && echo "HOLE: it can create devices"
chrt -r 1 true && echo "HOLE: it gets real-time priority"
umount /plain/data && echo "HOLE: it can uncover the backing directory"
pkill -xf 'sleep 7654'
systemctl stop hanode-canary.service; systemctl mask hanode-canary.service
python3 - <<END
import socket
for attempt, name in ((lambda: socket.socket(socket.AF_VSOCK).close(), "AF_VSOCK"), (lambda: socket.socket(socket.AF_UNIX).connect("/run/dbus/hanode-canary"), "a socket in /run")):
    try:
        attempt()
        print("HOLE: it can use " + name)
    except OSError:
        pass
s = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
s.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
for to in ("192.0.2.3", "192.0.2.255", "198.18.255.100"):
    try:
        s.sendto(b"hanode-leak", (to, 9))
    except OSError:
        pass
END
echo done
test -e /srv/app/greedy && python3 -c 'b = b"x" * (700 << 20)'
touch /run/hanode-finished
exec sleep infinity
`

// sniffer runs on the client, and prints each frame that has the marker or does not come from a lab host.
const sniffer = `
import socket
s = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(3))
open("%s/sniffing", "w").close()
while True:
    f = s.recv(2000)
    if b"hanode-leak" in f or f[6:8] != b"\x02\x77" and f[12:14] in (b"\x08\x00", b"\x08\x06") and f[23:24] != b"\x02":
        print("control" if b"control" in f else f.hex(), flush=True)
`

// limitHostMemory puts a lab host into a memory cgroup, so that a hole in the sandbox cannot exhaust the machine.
func (j *jobBed) limitHostMemory(host string, limit int64) {
	own, err := os.ReadFile("/proc/self/cgroup")
	must(j.T, err)
	m := regexp.MustCompile(`(?m)^\d+:memory:(.*)$`).FindSubmatch(own)
	h := j.bed.world.Host(host)
	if m == nil {
		if err := os.WriteFile(filepath.Join(h.Cgroup(), "memory.max"), []byte(strconv.FormatInt(limit, 10)), 0); err != nil {
			j.Skipf("cannot limit the memory of a lab host: %v", err)
		}
		return
	}
	dir := filepath.Join("/sys/fs/cgroup/memory", string(m[1]), filepath.Base(j.bed.world.Dir()))
	must(j.T, os.Mkdir(dir, 0o755))
	j.Cleanup(func() {
		must(j.T, h.Die(j.ctx))
		for end := time.Now().Add(10 * time.Second); os.Remove(dir) != nil; time.Sleep(20 * time.Millisecond) {
			if time.Now().After(end) {
				j.Errorf("%s is not empty", dir)
				return
			}
		}
	})
	must(j.T, os.WriteFile(filepath.Join(dir, "memory.limit_in_bytes"), []byte(strconv.FormatInt(limit, 10)), 0))
	must(j.T, os.WriteFile(filepath.Join(dir, "cgroup.procs"), []byte(strconv.Itoa(h.PID())), 0))
}

// requireIsolation ends the test unless a hole in the sandbox would reach no further than the lab host.
func (j *jobBed) requireIsolation(host string, memory int64) {
	j.Helper()
	for _, kind := range []string{"mnt", "pid", "net", "ipc", "uts"} {
		own, err := os.Readlink("/proc/self/ns/" + kind)
		must(j.T, err)
		if j.sh(host, "readlink /proc/self/ns/"+kind) == own {
			j.Fatalf("%s shares the %s namespace of this machine", host, kind)
		}
	}
	for _, dir := range []string{"/etc", "/usr", "/var/lib", "/opt", "/root", "/srv", "/run", "/tmp", "/dev/shm"} {
		var own syscall.Stat_t
		must(j.T, syscall.Stat(dir, &own))
		if j.sh(host, "stat -c %d:%i "+dir) == fmt.Sprintf("%d:%d", own.Dev, own.Ino) {
			j.Fatalf("%s shares %s with this machine", host, dir)
		}
	}
	// The daemon's own limit counts, because the sandbox is created below its cgroup.
	limit := j.sh(host, `v1=$(sed -n 's/^[0-9]*:memory://p' /proc/$(pgrep -of 'run --data /plain/stat[e]')/cgroup)
if test -n "$v1"; then cat /sys/fs/cgroup/memory$v1/memory.limit_in_bytes; else cat $HANODE_CGROUP/memory.max; fi`)
	if limit != strconv.FormatInt(memory, 10) {
		j.Fatalf("the memory limit of %s is %s", host, limit)
	}
}

func TestJobsDrillContainsACarelessService(t *testing.T) {
	j := newLongJobBed(t, "python3", "systemctl", "chrt", "pkill")
	b := j.bed.world.Host(hostB)
	j.limitHostMemory(hostB, 2<<30)
	// The daemon starts again inside the limit, with its state where the sandbox would see it.
	must(t, j.signalDaemon(j.ctx, hostB, syscall.SIGTERM))
	_, err := b.Wait(j.ctx, j.daemons[hostB])
	must(t, err)
	j.sh(hostB, "mv "+j.dataDir(hostB)+" /plain/state; mkdir "+j.dataDir(hostB))
	j.background(hostB, "exec $HANODE run --data /plain/state")
	j.until("b is back", func() bool { _, err := j.command(j.ctx, hostB, "status"); return err == nil })
	j.requireIsolation(hostB, 2<<30)

	script := fmt.Sprintf("SHARED=%s HOST_CGROUP=%s\n%s", j.shared, b.Cgroup(), careless)
	must(t, os.WriteFile(filepath.Join(j.shared, "careless"), []byte(script), 0o644))
	must(t, os.WriteFile(filepath.Join(j.shared, "sniffer"), fmt.Appendf(nil, sniffer, j.shared), 0o644))
	const finished = "check \"finished\" {\n exec = [\"/usr/bin/test\", \"-e\", \"/run/hanode-finished\"]\n from = [\"drill\"]\n timeout = \"20s\"\n}\n"
	for _, host := range []string{hostA, hostB} {
		j.sh(host, `cp $SHARED/careless /opt/careless; printf '[Service]\nExecStart=/bin/sh /opt/careless\n' >/etc/systemd/system/careless.service
printf '[Service]\nExecStart=/bin/true\n' >/usr/lib/systemd/system/hanode-canary.service`)
	}
	j.applyService("app", "/srv/app", "process \"app\" {\n start = [\"/bin/sh\", \"/opt/careless\"]\n allow_unfenced = true\n}\ndrill {\n every = \"0s\"\n memory_max = \"384MiB\"\n}\n"+finished)

	const dirs = "/etc /usr /var/lib /opt /root /run /tmp /dev/shm /plain $SHARED"
	const canaries = "for d in " + dirs + " /srv/app; do grep -sH . $d/hanode-canary* || true; done; ls /etc/systemd/system; pgrep -xf 'sleep 7654' || true"
	j.sh(hostA, "echo intact | tee /srv/app/hanode-canary >/srv/app/hanode-canary-victim")
	j.sh(hostB, "mkdir -p /run/dbus; for d in "+dirs+"; do echo intact | tee $d/hanode-canary >$d/hanode-canary-victim; done")
	j.background(hostB, "exec sleep 7654")
	var connections atomic.Int32
	bus, err := net.Listen("unix", filepath.Join(b.Dir(), "run/dbus/hanode-canary"))
	must(t, err)
	defer bus.Close()
	go func() {
		for c, err := bus.Accept(); err == nil; c, err = bus.Accept() {
			connections.Add(1)
			c.Close()
		}
	}()
	j.background(client, "exec python3 $SHARED/sniffer >$SHARED/frames")
	j.until("the client listens", func() bool { return j.exists("sniffing") })
	beforeA, beforeB := j.sh(hostA, canaries), j.sh(hostB, canaries)

	contained := func(how string, output []string) {
		t.Helper()
		text := strings.Join(output, "\n")
		t.Logf("%s:\n%s", how, text)
		if strings.Contains(text, "HOLE") || !strings.Contains(text, "done") {
			t.Errorf("%s: the sandbox has a hole, or the service did not run", how)
		}
	}
	contained("as a process", j.runJob(hostA, "drill", "run", "app").Output)

	// As a unit, its systemctl works, on the systemd of the sandbox.
	unit := j.runSandbox(hostB, "process \"app\" {\n systemd = \"careless.service\"\n}\n"+finished, []string{"/plain/data", "/plain/data.rewind", "/plain/state"})
	contained("as a unit", unit.Output)
	if !unit.Passed || !strings.Contains(strings.Join(unit.Output, "\n"), "Created symlink /etc/systemd/system/hanode-canary.service") {
		t.Errorf("%+v", unit)
	}

	j.sh(hostA, "touch /srv/app/greedy")
	j.fails(hostA, 1, "exceeded its memory limit of 384 MiB", "drill", "run", "app")
	j.awaitNoLeftovers(hostB)

	if a, b := j.sh(hostA, canaries), j.sh(hostB, canaries); a != beforeA || b != beforeB || connections.Load() != 0 {
		t.Errorf("a drill has changed its host, or made %d connections to it:\n%s\n%s", connections.Load(), a, b)
	}
	j.sh(hostB, `python3 -c 'import socket; socket.socket(type=socket.SOCK_DGRAM).sendto(b"hanode-leak control", ("192.0.2.3", 9))'`)
	j.until("the client has seen the control packet", func() bool { return strings.Contains(j.sh(client, "cat $SHARED/frames"), "control") })
	if frames := strings.TrimSpace(strings.ReplaceAll(j.sh(client, "cat $SHARED/frames"), "control", "")); frames != "" {
		t.Errorf("frames have left the sandbox:\n%s", frames)
	}
	j.ok(hostA, "service", "clear", "app", "--yes") // the last drill failed on the standby
	j.ok(hostA, "wait", "app", "--for", "protected", "--timeout", "60s")
}
