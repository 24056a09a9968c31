// Package vm boots qemu virtual machines with a stock Debian kernel and systemd, for the tests that namespaces cannot
// run: power cuts, paused machines, failing disks, reboots and old kernels. The machines use a network namespace of
// their own. Tests are skipped unless HANODE_VMS is set. See docs/internals/testing.md.
package vm

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/nstest"
)

// Config describes the machines of a Network.
type Config struct {
	Kernel   Kernel   // Linux61 by default
	Packages []string // Debian packages to install in addition to the default ones
	Files    []string // files and directories of the host, which each machine finds read-only in /mnt

	// Slowdown makes the clocks of emulated machines run that many times slower, so that their CPUs appear faster.
	// At normal speed, the periodic timers of a daemon and a few volume servers saturate an emulated CPU.
	Slowdown int
}

// Network is a set of machines and the switches between them.
//
// The bridge br0 connects eth0 of every machine and the client, 10.0.0.1. The bridge br1 connects eth1 and eth2 of
// every machine, which are not configured.
type Network struct {
	Client   *nstest.NS // the namespace of the bridges
	Slowdown int        // of the clocks; 1 with KVM

	t             testing.TB
	dir           string // disks and sockets
	disks, kernel string // in the cache
	accelerator   []string
	bootArgs      string
	preload       string    // the library that slows down the clocks,
	created       time.Time // and when they had the date of the host
	machines      []*Machine
}

// New builds the image unless it is cached, and returns a network without machines. All machines are powered off
// when the test ends.
func New(t testing.TB, c Config) *Network {
	t.Helper()
	if os.Getenv("HANODE_VMS") == "" {
		t.Skip("boots virtual machines: run make test-vms, or set HANODE_VMS=1")
	}
	if os.Geteuid() != 0 {
		t.Fatal("the tests on virtual machines must run as root")
	}
	for _, program := range []string{"qemu-system-x86_64", "qemu-img", "mmdebstrap", "mke2fs", "ssh", "ip", "xz"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Fatalf("%s is missing: apt install qemu-system-x86 qemu-utils mmdebstrap e2fsprogs openssh-client iproute2 xz-utils", program)
		}
	}
	if c.Kernel == (Kernel{}) {
		c.Kernel = Linux61
	}
	n := &Network{t: t, Client: nstest.New(t)}
	n.disks, n.kernel = image(t, c.Kernel, c.Packages)

	// The path of t.TempDir can be too long for a socket.
	var err error
	n.dir, err = os.MkdirTemp("/var/tmp", "hanode-vms-")
	must(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			n.SaveLogs(t)
		}
		PowerOff(n.machines...)
		for _, m := range n.machines {
			for _, d := range m.disks {
				d.close()
			}
		}
		os.RemoveAll(n.dir)
	})

	files := filepath.Join(n.dir, "files")
	must(t, os.Mkdir(files, 0o755))
	for _, f := range c.Files {
		run(t, exec.Command("cp", "-RL", f, files))
	}
	run(t, exec.Command("mke2fs", "-q", "-t", "ext4", "-O", "^has_journal", "-d", files, files+".img", "4G"))
	must(t, os.RemoveAll(files))

	n.IP(t, "link add br0 address 52:54:00:00:00:01 up type bridge", "link add br1 address 52:54:00:00:01:01 up type bridge",
		"address add 10.0.0.1/24 dev br0")
	n.chooseAccelerator(c.Slowdown)
	return n
}

// IP runs commands of ip(8) in the client's namespace.
func (n *Network) IP(t testing.TB, commands ...string) {
	t.Helper()
	cmd := n.Client.Command("ip", "-batch", "-")
	cmd.Stdin = strings.NewReader(strings.Join(commands, "\n") + "\n")
	run(t, cmd)
}

// Add creates a machine with one CPU and the given memory. It is powered off. The first machine has the address
// 10.0.0.11, the second 10.0.0.12, and so on.
func (n *Network) Add(name string, memoryMiB int) *Machine {
	n.t.Helper()
	m := &Machine{Name: name, CPUs: 1, net: n, number: 11 + len(n.machines), memoryMiB: memoryMiB}
	m.Address = fmt.Sprintf("10.0.0.%d", m.number)
	for _, disk := range []string{"root", "data"} {
		run(n.t, exec.Command("qemu-img", "create", "-q", "-f", "qcow2", "-F", "raw", "-b", filepath.Join(n.disks, disk+".img"), m.path(disk)))
	}
	for card := range cards {
		n.IP(n.t, "tuntap add "+m.tap(card)+" mode tap", fmt.Sprintf("link set %s master br%d up", m.tap(card), min(card, 1)))
	}
	n.machines = append(n.machines, m)
	return m
}

// One boots a single machine.
func One(t testing.TB, c Config) *Machine {
	t.Helper()
	m := New(t, c).Add("a", 1024)
	Boot(t, m)
	return m
}

// SaveLogs saves the console output of each machine, and the journal of each machine that responds, in a directory
// below $HANODE_VMS_OUT or the temporary directory. It returns that directory.
func (n *Network) SaveLogs(t testing.TB) string {
	t.Helper()
	out := os.Getenv("HANODE_VMS_OUT")
	if out == "" {
		out = filepath.Join(os.TempDir(), "hanode-vms")
	}
	dir := filepath.Join(out, strings.ReplaceAll(t.Name(), "/", "-"))
	must(t, os.MkdirAll(dir, 0o755))
	for _, m := range n.machines {
		console, _ := os.ReadFile(m.path("console"))
		must(t, os.WriteFile(filepath.Join(dir, m.Name+".console"), console, 0o644))
		journal, err := m.Try(2*time.Minute, "journalctl --merge --no-pager --no-hostname -o short-precise -n 10000")
		if err != nil {
			journal += "\n" + err.Error()
		}
		must(t, os.WriteFile(filepath.Join(dir, m.Name+".journal"), []byte(journal), 0o644))
	}
	t.Logf("the logs of the machines are in %s", dir)
	return dir
}

// Await calls try until it returns nil. If that does not happen in time, the test fails with the last error.
func Await(t testing.TB, limit time.Duration, what string, try func() error) {
	t.Helper()
	for deadline := time.Now().Add(limit); ; time.Sleep(500 * time.Millisecond) {
		err := try()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("timed out after %v waiting for %s: %v", limit, what, err)
		}
	}
}
