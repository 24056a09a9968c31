// Package machine gives tests Debian machines with a real systemd as process 1, on a network of the test's own: for all that
// a test in namespaces cannot show, such as units, jobs, boots and logins by ssh.
//
// A machine is a container of systemd-nspawn. Its disk is an overlay over a root that mmdebstrap made once, and which lies in
// the user's cache folder. The test is skipped, with a sentence, unless HANODE_MACHINES is set, and where it is not root
// or these programs are missing. HANODE_SUITE selects the Debian suite: bookworm (systemd 252, the default) or trixie (systemd 257).
//
// Everything of a machine ends with the test, even if that is killed: its processes are in one pid namespace, which dies with
// its parent, and its mounts are in a mount namespace of their own. The machine that the test runs on has no new mount, name
// or interface.
//
// Machines take a second or two to boot. Share them: one Start for a test, and a subtest for each fact.
package machine

import (
	"bytes"
	"context"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/test/nstest"
)

// Machine is one Debian machine. Its hostname is its name; each machine knows the others by name, and root of each may log in
// to each by ssh, without a question.
type Machine struct {
	Name string
	Addr netip.Addr // of eth0, in 10.77.0.0/24

	t      testing.TB // which a command fails
	owner  testing.TB // with which the machine ends
	sw     *nstest.NS
	number int
	base   string // the root that all machines share, never written to
	dir    string // what this machine has written

	boots int
	port  string         // of the switch, where eth0 is plugged in
	host  *nstest.NS     // its network, a new one at each boot
	group *cgroup.Root   // all its processes
	cmd   *exec.Cmd      // the container
	ended chan struct{}  // closed when the container has ended
	said  *synchedBuffer // on the console
	init  int            // process 1, by its number out here
}

// Start boots machines with these names, side by side, and returns when systemd has started everything on each.
func Start(t testing.TB, names ...string) []*Machine {
	t.Helper()
	return StartWith(t, nil, names...)
}

// StartWith is Start for machines that have more Debian packages than the usual ones (see packages). Each choice is a root of
// its own in the cache.
func StartWith(t testing.TB, more []string, names ...string) []*Machine {
	t.Helper()
	return StartOn(t, Suite(), more, names...)
}

// StartOn is StartWith for a test that needs one particular Debian suite.
func StartOn(t testing.TB, suite string, more []string, names ...string) []*Machine {
	t.Helper()
	ms := create(t, suite, more, names...)
	bootAll(t, ms)
	return ms
}

// create returns machines that have not booted yet.
func create(t testing.TB, suite string, more []string, names ...string) []*Machine {
	t.Helper()
	if os.Getenv("HANODE_MACHINES") == "" {
		t.Skip("downloads Debian and boots it in containers: make test-machines")
	}
	nstest.NeedRoot(t)
	base := root(t, suite, more)
	sw := nstest.Switch(t)
	key := newKey(t)
	var ms []*Machine
	hosts := "127.0.0.1 localhost\n::1 localhost\n"
	for i, name := range names {
		m := &Machine{Name: name, Addr: netip.AddrFrom4([4]byte{10, 77, 0, byte(i + 1)}), t: t, owner: t, sw: sw, number: i, base: base, dir: t.TempDir()}
		hosts += m.Addr.String() + " " + name + "\n"
		ms = append(ms, m)
	}
	for _, m := range ms {
		m.furnish(hosts, key)
	}
	return ms
}

// ReportTo has commands on these machines fail a subtest, until that ends, and not the test that
// started them.
func ReportTo(t testing.TB, ms []*Machine) {
	for _, m := range ms {
		m.t = t
		t.Cleanup(func() { m.t = m.owner })
	}
}

// furnish writes what a new machine has besides its packages.
func (m *Machine) furnish(hosts string, login key) {
	own := newKey(m.t)
	files := []struct {
		name, text string
		mode       os.FileMode
	}{
		{"etc/hostname", m.Name + "\n", 0o644},
		{"etc/hosts", hosts, 0o644},
		{"etc/ssh/ssh_host_ecdsa_key", own.private, 0o600},
		{"etc/ssh/ssh_host_ecdsa_key.pub", own.public, 0o644},
		{"root/.ssh/id_ecdsa", login.private, 0o600},
		{"root/.ssh/authorized_keys", login.public, 0o600},
		{"root/.ssh/config", "StrictHostKeyChecking accept-new\n", 0o600},
	}
	for _, f := range files {
		name := filepath.Join(m.dir, "seed", f.name)
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			m.t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(f.text), f.mode); err != nil {
			m.t.Fatal(err)
		}
	}
}

// Command is a command on the machine, by root. It is not started yet.
func (m *Machine) Command(name string, args ...string) *exec.Cmd {
	argv := append([]string{"-c", `echo $$ >"$0" && exec nsenter -t "$@"`, filepath.Join(m.group.Path(), "payload/init.scope/cgroup.procs"), fmt.Sprint(m.init), "-a", "--", name}, args...)
	cmd := exec.Command("sh", argv...)
	cmd.Env = []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root", "USER=root", "LANG=C.UTF-8", "TERM=dumb"}
	return cmd
}

// runLimit is for how long a command may run.
const runLimit = 2 * time.Minute

// Try runs a command on the machine and returns all that it has printed.
func (m *Machine) Try(name string, args ...string) (string, error) {
	cmd := m.Command(name, args...)
	late := time.AfterFunc(runLimit, func() { cmd.Process.Kill() })
	defer late.Stop()
	cmd.WaitDelay = time.Second // what it has started may live on, until the machine ends
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s# %s %s: %w", m.Name, name, strings.Join(args, " "), err)
	}
	return string(out), err
}

// Run is Try for a command that has to succeed.
func (m *Machine) Run(name string, args ...string) string {
	m.t.Helper()
	out, err := m.Try(name, args...)
	if err != nil {
		m.t.Fatalf("%v\n%s", err, out)
	}
	return out
}

// Sh runs a line of shell on the machine, which has to succeed.
func (m *Machine) Sh(line string) string {
	m.t.Helper()
	return m.Run("sh", "-ec", line)
}

// Await repeats a line of shell until it succeeds, and returns what it has printed then.
func (m *Machine) Await(limit time.Duration, line string) string {
	m.t.Helper()
	for deadline := time.Now().Add(limit); ; time.Sleep(150 * time.Millisecond) {
		out, err := m.Try("sh", "-c", line)
		if err == nil {
			return out
		}
		if time.Now().After(deadline) {
			m.t.Fatalf("after %v still: %v\n%s", limit, err, out)
		}
	}
}

// Write makes a file on the machine, and the directories above it.
func (m *Machine) Write(path, text string, mode os.FileMode) {
	m.t.Helper()
	m.write(path, []byte(text), mode)
}

// Copy copies a file, such as a program, to the machine.
func (m *Machine) Copy(from, to string) {
	m.t.Helper()
	b, err := os.ReadFile(from)
	if err != nil {
		m.t.Fatal(err)
	}
	st, err := os.Stat(from)
	if err != nil {
		m.t.Fatal(err)
	}
	m.write(to, b, st.Mode().Perm())
}

func (m *Machine) write(path string, b []byte, mode os.FileMode) {
	m.t.Helper()
	// Renamed into place: a program that runs can be replaced.
	cmd := m.Command("sh", "-ec", `mkdir -p "$(dirname "$1")"; cat >"$1.new"; chmod "$2" "$1.new"; mv "$1.new" "$1"`, "-", path, fmt.Sprintf("%o", mode))
	cmd.Stdin = bytes.NewReader(b)
	if out, err := cmd.CombinedOutput(); err != nil {
		m.t.Fatalf("write %s on %s: %v\n%s", path, m.Name, err, out)
	}
}

// SignalInit signals process 1 from outside the machine, the only place from where it can be stopped.
func (m *Machine) SignalInit(sig syscall.Signal) {
	m.t.Helper()
	if m.init == 0 {
		m.t.Fatalf("%s does not run", m.Name)
	}
	if err := syscall.Kill(m.init, sig); err != nil {
		m.t.Fatal(err)
	}
}

// Cut pulls the cable of eth0; Join plugs it in again.
func (m *Machine) Cut()  { m.sw.Down(m.port) }
func (m *Machine) Join() { m.sw.Up(m.port) }

// Neighbour is another host on the machines' network, without a disk or processes of its own: for a client of the test.
func (m *Machine) Neighbour(prefix string) *nstest.NS {
	ns := nstest.New(m.t)
	at := netip.MustParsePrefix(prefix).Addr().As4()[3]
	nstest.Plug(m.t, m.sw, fmt.Sprintf("n%d", at), ns, "eth0", nstest.HostMAC(int(at)))
	ns.Addr("eth0", prefix)
	return ns
}

// Die ends everything on the machine at once, as when its power fails. What was written stays. Boot starts it again.
func (m *Machine) Die() {
	m.t.Helper()
	m.Cut() // or the kernel would say goodbye on each connection
	if err := m.die(); err != nil {
		m.t.Fatalf("%s: %v", m.Name, err)
	}
}

// Off waits until the machine has shut down by itself, as after systemctl poweroff. Boot starts it again.
func (m *Machine) Off(limit time.Duration) {
	m.t.Helper()
	select {
	case <-m.ended:
		m.Die()
	case <-time.After(limit):
		m.t.Fatalf("%s is not off after %v:\n%s", m.Name, limit, m.said)
	}
}

// Runs says whether processes live in a cgroup of the machine, such as system.slice/nginx.service. It is seen from out here, whatever has become of process 1.
func (m *Machine) Runs(cgroup string) bool {
	b, err := os.ReadFile(filepath.Join(m.group.Path(), "payload", cgroup, "cgroup.events"))
	return err == nil && strings.Contains(string(b), "populated 1")
}

func (m *Machine) die() error {
	if m.group == nil {
		return nil
	}
	all, err := m.group.Self()
	if err != nil {
		return err
	}
	if err := all.Kill(); err != nil {
		return err
	}
	<-m.ended
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	if err := all.WaitEmpty(ctx); err != nil {
		return err
	}
	m.group, m.init = nil, 0
	// The namespace with its addresses and rules goes with the test; without a cable it is nobody.
	if err := m.sw.Netlink().LinkDel(m.sw.LinkByName(m.port)); err != nil {
		return err
	}
	return all.Remove()
}

// synchedBuffer keeps what a machine says on its console.
type synchedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (s *synchedBuffer) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.Write(p)
}

func (s *synchedBuffer) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.String()
}
