// Package bubble runs whole clusters in one process, in the simulated time of a testing/synctest bubble.
//
// The daemon is the real one: node.Node with its API, Raft, links and TLS, runners, sites, tickets, volume servers and
// recorders. Only the machine is replaced: sockets, processes, cgroups, the gate, the virtual IPs and the kernel's side
// of FUSE. There is no guard, systemd or memory region. Specs may use only checks and alerts that run a program, checks
// of ServeHTTP and pings of the Gateway, and only virtual IPs on the interface lo.
//
// A test needs root only if its spec has a volume, because replicas use trusted extended attributes.
//
// Raft's timeouts and the order of goroutines are random. Wait for a state with Until, and assume no particular leader.
// The seams are global, so tests must not run in parallel. A test that fails prints the logs of all daemons.
// With the flag -daemon-log, every test does.
package bubble

import (
	"bytes"
	"context"
	"flag"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/boottime"
	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/internal/base/sockets"
	"github.com/hanode/hanode/internal/daemon/arbiter"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/daemon/node"
	"github.com/hanode/hanode/internal/test/faketime"
	"github.com/hanode/hanode/replication/archive"
	"github.com/hanode/hanode/replication/volume"
)

var daemonLog = flag.Bool("daemon-log", false, "print the logs of the simulated daemons")

// Patience is how much simulated time Until waits.
const Patience = 90 * time.Second

// World is a set of machines on one network.
type World struct {
	*testing.T
	Dir   string // replaces $DIR in specs
	Level uint64 // the feature level of sites that are created from now on; 0: the highest

	log      slog.Handler // of all daemons
	net      *network
	machines []*Machine

	mu          sync.Mutex // guards the rest, and the state of the machines' fakes
	supervisors map[*supervisor]bool
	mounts      map[string]*mount
	programs    map[string]func(Call) (int, string)
	calls       []Call
}

// Run calls f in a new bubble, and then powers all machines off. A goroutine that outlives its daemon fails the test.
func Run(t *testing.T, f func(*World)) {
	t.Helper()
	dir := scratchDir(t)
	archive.LoadCodecs()
	var skipped bool
	faketime.Test(t, func(t *testing.T) {
		defer func() { skipped = t.Skipped() }()
		w := &World{T: t, Dir: filepath.Join(dir, "srv"), net: newNetwork(), supervisors: map[*supervisor]bool{},
			mounts: map[string]*mount{}, programs: map[string]func(Call) (int, string){}}
		var logged bytes.Buffer
		if w.log = slog.NewTextHandler(&logged, nil); *daemonLog {
			w.log = slog.NewTextHandler(t.Output(), nil)
		}
		w.Must(os.Mkdir(w.Dir, 0o755))
		boot := time.Now().Add(-time.Hour)
		defer boottime.Simulate(func() cluster.Instant { return cluster.Instant(time.Since(boot)) })()
		defer sockets.Simulate(w.net)()
		defer launch.Simulate(w.runProgram)()
		defer volume.Simulate(w.mount)()
		defer func() {
			ended := time.Now()
			w.Kill(w.machines...)
			time.Sleep(Patience) // lets the last timeouts expire
			// A rare failure is hard to repeat, because the order of events is not seeded.
			if t.Failed() && logged.Len() > 0 {
				t.Logf("the daemons' logs (powered off at %s):\n%s", ended.UTC().Format(time.TimeOnly), &logged)
			}
			if len(w.mounts) > 0 {
				// Replication keeps channels in a sync.Pool, and the next bubble must not get them.
				runtime.GC()
				runtime.GC()
			}
		}()
		f(w)
	})
	if skipped {
		t.SkipNow() // synctest.Test would report a pass
	}
}

// scratchDir prefers memory, because the daemons call fsync often.
func scratchDir(t *testing.T) string {
	const shm, needed = "/dev/shm", 2 << 30
	var fs unix.Statfs_t
	if unix.Statfs(shm, &fs) == nil && int64(fs.Bavail)*int64(fs.Bsize) >= needed {
		if dir, err := os.MkdirTemp(shm, "bubble-"); err == nil {
			t.Cleanup(func() { os.RemoveAll(dir) })
			if link := filepath.Join(t.TempDir(), "shm"); os.Symlink(dir, link) == nil {
				return link // a spec cannot have a volume below /dev
			}
		}
	}
	return t.TempDir()
}

// Must ends the test if err is not nil.
func (w *World) Must(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

// Until lets time pass until ok returns true, and ends the test if that takes longer than Patience.
func (w *World) Until(what string, ok func() bool) {
	w.Helper()
	for began := time.Now(); !ok(); time.Sleep(min(50*time.Millisecond+time.Since(began)/8, time.Second)) {
		if time.Since(began) > Patience {
			w.Fatalf("timed out waiting until %s", what)
		}
	}
}

// Machines returns all machines, in the order of their creation.
func (w *World) Machines() []*Machine { return slices.Clone(w.machines) }

// Site creates a cluster, and returns its members when all of them take part.
// Names that begin with "w" are witnesses.
func (w *World) Site(site string, names ...string) []*Machine {
	w.Helper()
	first := w.newMachine(names[0])
	_, err := node.Init(first.context(), api.InitOptions{DataDir: first.StateDir, Name: first.Name, Cluster: site, Site: site,
		Advertise: first.Addr.String()}, nil)
	w.Must(err)
	first.Start()
	all := []*Machine{first}
	for _, name := range names[1:] {
		token := Do(first, api.OpTokenCreate, api.TokenRequest{Role: pki.RoleWord(roleOf(name)), TTLMs: api.Ms(time.Hour)})
		all = append(all, w.Join(name, token.Token))
	}
	for _, m := range all {
		w.Until(m.Name+" knows all voters", func() bool {
			return member.Ask(m.member, func(c *decide.Core) bool {
				reachable, total, _, _ := c.Quorum()
				return c.Joined() && reachable == total && len(c.State().Group.Sets) == 1 && total >= min((len(all)-1)|1, 5)
			})
		})
	}
	return all
}

// Join creates a machine that joins a cluster with a token, and starts its daemon.
func (w *World) Join(name, token string) *Machine {
	w.Helper()
	m, err := w.TryJoin(name, token)
	w.Must(err)
	m.Start()
	return m
}

// TryJoin returns the error of a join, and does not start the daemon.
func (w *World) TryJoin(name, token string) (*Machine, error) {
	m := w.newMachine(name)
	_, err := member.Join(m.context(), member.JoinOptions{Dir: m.StateDir, Token: token, Name: name, Role: roleOf(name),
		Advertise: m.Addr.String()})
	return m, err
}

// Arbiter starts an arbiter on a new machine, and returns the token for api.OpArbiterJoin.
func (w *World) Arbiter(name string) (*Machine, string) {
	w.Helper()
	m := w.newMachine(name)
	m.open = m.openArbiter
	at := netip.AddrPortFrom(m.Addr, membership.DefaultPort)
	token, err := arbiter.Add(m.StateDir, arbiter.Seat{Name: name, Listen: at, Expires: time.Now().Add(time.Hour)}, at.String())
	w.Must(err)
	m.Start()
	return m, token
}

// Kill ends daemons and their services at the same instant, without a message to any other machine.
// Files that they have written are kept.
func (w *World) Kill(machines ...*Machine) {
	for _, m := range machines {
		m.PowerOff()
	}
	for _, m := range machines {
		if m.exited != nil {
			<-m.exited
		}
	}
}

// Isolate separates machines from all others. They can still reach each other.
func (w *World) Isolate(side ...*Machine) {
	w.Partition(side, slices.DeleteFunc(w.Machines(), func(m *Machine) bool { return slices.Contains(side, m) }))
}

// Partition blocks the traffic between two sets of machines.
func (w *World) Partition(one, other []*Machine) {
	w.net.change(func() {
		for _, a := range one {
			for _, b := range other {
				x, y := hostOf(a.Addr), hostOf(b.Addr)
				w.net.cut[[2]host{x, y}], w.net.cut[[2]host{y, x}] = true, true
			}
		}
	})
}

// Heal ends all partitions.
func (w *World) Heal() { w.net.change(func() { clear(w.net.cut) }) }

// Spec replaces $DIR in the text of a spec. Without root, it skips the test if the spec has a volume.
func (w *World) Spec(text string) string {
	if strings.Contains(text, `volume "`) && os.Geteuid() != 0 {
		w.Skip("needs root: replicas use trusted extended attributes")
	}
	return strings.ReplaceAll(text, "$DIR", w.Dir)
}

// Try runs an operation as root on the API socket of a node.
func Try[R, A any](m *Machine, op api.Op[R, A], request R) (A, error) {
	ctx, cancel := context.WithTimeout(m.w.Context(), 2*Patience)
	defer cancel()
	return op.Get(ctx, m.Client, request)
}

// Do is Try, and ends the test if the operation fails.
func Do[R, A any](m *Machine, op api.Op[R, A], request R) A {
	m.w.Helper()
	answer, err := Try(m, op, request)
	if err != nil {
		m.w.Fatalf("%s on %s: %v %v", op.Name, m.Name, err, api.AsError(err).Problems)
	}
	return answer
}

// Restore creates a cluster on a new machine from the file that api.OpBackup has produced, and starts its daemon.
func (w *World) Restore(name, backup string) (*Machine, *api.RestoreResult) {
	w.Helper()
	m := w.newMachine(name)
	var o api.RestoreOptions
	o.File, o.DataDir, o.Name, o.Advertise = backup, m.StateDir, name, m.Addr.String()
	result, err := node.Restore(m.context(), o, nil)
	w.Must(err)
	m.Start()
	return m, result
}
