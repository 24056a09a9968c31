package vm

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

const cards = 3

// Machine is one virtual machine. Its second writable disk is the device-mapper device "data", which is mounted on
// /var/lib/postgresql.
type Machine struct {
	Name    string
	Address string
	CPUs    int      // takes effect at the next PowerOn
	Devices []string // further arguments of qemu

	// Security is the security module to boot with at the next PowerOn, "selinux" or "apparmor". It also enables auditing.
	Security string

	net       *Network
	number    int
	memoryMiB int
	disks     []*Disk // from AddDisk
	qemu      atomic.Pointer[process]

	mu     sync.Mutex
	master *process // the ssh connection that all commands share
}

func (m *Machine) path(kind string) string { return filepath.Join(m.net.dir, m.Name+"."+kind) }
func (m *Machine) tap(card int) string     { return fmt.Sprintf("tap%d-%d", m.number, card) }

// PowerOn starts the machine and returns immediately.
func (m *Machine) PowerOn() {
	n, security := m.net, "audit=0"
	if m.Security != "" {
		security = "security=" + m.Security
	}
	args := append([]string{"-nodefaults", "-no-user-config", "-display", "none", "-smp", strconv.Itoa(m.CPUs), "-m", strconv.Itoa(m.memoryMiB),
		"-kernel", filepath.Join(n.kernel, "kernel"), "-initrd", filepath.Join(n.kernel, "initrd"),
		"-append", fmt.Sprintf("console=ttyS0 loglevel=4 mitigations=off cryptomgr.notests init_on_alloc=0 %s %s systemd.hostname=%s ADDRESS=%s/24", security, n.bootArgs, m.Name, m.Address),
		"-chardev", "file,id=console,append=on,path=" + m.path("console"), "-serial", "chardev:console",
		"-qmp", "unix:" + m.path("qmp") + ",server=on,wait=off", "-device", "virtio-rng-pci",
		// Killing qemu loses only the guest's memory, so there is no need to wait for the host's disk. cache=unsafe
		// still writes the metadata of a qcow2 file to the host at each flush.
		"-drive", "if=virtio,format=qcow2,cache=unsafe,file=" + m.path("root"),
		"-drive", "if=virtio,format=raw,readonly=on,file=" + filepath.Join(n.kernel, "modules.img"),
		"-drive", "if=virtio,format=raw,readonly=on,file=" + filepath.Join(n.dir, "files.img"),
		"-drive", "if=virtio,format=qcow2,cache=unsafe,file=" + m.path("data"),
	}, n.accelerator...)
	for card := range cards {
		args = append(args, "-netdev", fmt.Sprintf("tap,id=eth%d,ifname=%s,script=no,downscript=no", card, m.tap(card)),
			"-device", fmt.Sprintf("virtio-net-pci,netdev=eth%d,mac=52:54:00:00:%02d:%02d,romfile=,speed=1000,duplex=full", card, card, m.number))
	}
	m.qemu.Store(start(n.qemu(append(args, m.Devices...))))
}

// Boot powers the machines on and waits until they accept commands.
func Boot(t testing.TB, machines ...*Machine) {
	t.Helper()
	for _, m := range machines {
		m.PowerOn()
	}
	for _, m := range machines {
		m.AwaitBoot(t)
	}
}

// AwaitBoot waits until the machine accepts commands.
func (m *Machine) AwaitBoot(t testing.TB) {
	t.Helper()
	Await(t, 10*time.Minute, m.Name+" to boot", func() error {
		if !m.qemu.Load().running() {
			t.Fatalf("qemu of %s exited: %v\n%s", m.Name, m.qemu.Load().err, &m.qemu.Load().output)
		}
		_, err := m.Try(time.Minute, "true")
		return err
	})
}

// PowerOff cuts the power of the machines at the same instant. They lose their page cache.
func PowerOff(machines ...*Machine) {
	for _, m := range machines {
		m.qemu.Load().signal(syscall.SIGKILL)
	}
	for _, m := range machines {
		m.qemu.Load().kill()
		m.Disconnect()
	}
}

// Running reports whether the machine is powered on.
func (m *Machine) Running() bool { return m.qemu.Load().running() }

// Pause stops the machine's CPU and its clocks, as a hypervisor does for a snapshot.
func (m *Machine) Pause(t testing.TB) { t.Helper(); m.monitor(t, "stop", nil) }

// Resume continues a paused machine.
func (m *Machine) Resume(t testing.TB) { t.Helper(); m.monitor(t, "cont", nil) }

// SetLink plugs in or unplugs the cable of an interface: eth0, eth1 or eth2. Both the machine and the switch notice.
func (m *Machine) SetLink(t testing.TB, name string, up bool) {
	t.Helper()
	card, err := strconv.Atoi(strings.TrimPrefix(name, "eth"))
	must(t, err)
	m.net.IP(t, "link set "+m.tap(card)+map[bool]string{true: " up", false: " down"}[up])
	m.monitor(t, "set_link", map[string]any{"name": name, "up": up})
}

// monitor runs a command of the QEMU Machine Protocol.
func (m *Machine) monitor(t testing.TB, command string, arguments map[string]any) {
	t.Helper()
	conn, err := net.Dial("unix", m.path("qmp"))
	must(t, err)
	defer conn.Close()
	must(t, conn.SetDeadline(time.Now().Add(time.Minute)))
	type request struct {
		Execute   string         `json:"execute"`
		Arguments map[string]any `json:"arguments,omitempty"`
	}
	replies := json.NewDecoder(conn)
	for _, r := range []request{{Execute: "qmp_capabilities"}, {command, arguments}} {
		must(t, json.NewEncoder(conn).Encode(r))
		var reply struct{ Return, Error json.RawMessage }
		for reply.Return == nil { // skip the greeting and events
			must(t, replies.Decode(&reply))
			if reply.Error != nil {
				t.Fatalf("qemu of %s refused %s: %s", m.Name, r.Execute, reply.Error)
			}
		}
	}
}

// Run runs a shell script as root and returns its output. The test fails if any command of the script fails.
func (m *Machine) Run(t testing.TB, script string) string {
	t.Helper()
	out, err := m.Try(10*time.Minute, script)
	must(t, err)
	return out
}

// Try runs a shell script as root, up to its first failing command, and returns stdout and stderr.
func (m *Machine) Try(limit time.Duration, script string) (string, error) {
	timeout := time.After(limit)
	if err := m.connect(timeout); err != nil {
		return "", err
	}
	p := start(m.ssh(m.Address, "set -e\n"+script))
	select {
	case <-p.exited:
	case <-timeout:
		p.kill()
		p.err = fmt.Errorf("timed out after %v", limit)
	}
	out := p.output.String()
	if p.err != nil {
		return out, fmt.Errorf("%s# %s: %w\n%s", m.Name, script, p.err, out)
	}
	return out, nil
}

// Write creates a small file on the machine. Large files belong in Config.Files.
func (m *Machine) Write(t testing.TB, path, content string) {
	t.Helper()
	m.Run(t, fmt.Sprintf("printf %%s '%s' > %s", strings.ReplaceAll(content, "'", `'\''`), path))
}

// Disconnect closes the ssh connection, which does not survive a reboot. The next command opens a new one.
func (m *Machine) Disconnect() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.master.kill()
}

// connect opens the shared ssh connection unless it is open. A key exchange takes seconds under emulation.
func (m *Machine) connect(timeout <-chan time.Time) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.Running() {
		return fmt.Errorf("%s is powered off", m.Name)
	}
	if m.master.running() {
		return nil
	}
	os.Remove(m.path("ssh"))
	m.master = start(m.ssh("-M", "-N", m.Address))
	for {
		select {
		case <-m.master.exited:
			return fmt.Errorf("ssh to %s: %v: %s", m.Name, m.master.err, &m.master.output)
		case <-timeout:
			m.master.kill()
			return fmt.Errorf("ssh to %s timed out", m.Name)
		case <-time.After(20 * time.Millisecond):
			if _, err := os.Stat(m.path("ssh")); err == nil {
				return nil
			}
		}
	}
}

func (m *Machine) ssh(args ...string) *exec.Cmd {
	return m.net.Client.Command("ssh", append([]string{"-F", "/dev/null", "-l", "root", "-i", filepath.Join(m.net.disks, "key"), "-S", m.path("ssh"),
		"-o", "UserKnownHostsFile=" + filepath.Join(m.net.disks, "known_hosts"), "-o", "IdentitiesOnly=yes", "-o", "IdentityAgent=none",
		"-o", "BatchMode=yes", "-o", "LogLevel=error", "-o", "ServerAliveInterval=30", "-o", "ServerAliveCountMax=10"}, args...)...)
}
