package bubble

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/uptime"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/daemon/arbiter"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/daemon/node"
	"github.com/hanode/hanode/netid/vip"
)

// Machine is a node, a witness or an arbiter.
type Machine struct {
	Name     string
	Addr     netip.Addr // the other addresses of its /24 belong to it too
	StateDir string
	Version  string      // of the daemon at its next start
	Client   *api.Client // root on the API socket of a node

	w    *World
	log  *slog.Logger
	open func() (run func(context.Context) error, err error)

	// The current run of the daemon.
	node                *node.Node // nil on a witness or an arbiter
	member              *member.Member
	onLate              func(late, ttl time.Duration)
	power               context.Context // ends at PowerOff
	powerOff, terminate context.CancelFunc
	exited              chan struct{}
	err                 error // valid when exited is closed

	// The fakes, under w.mu.
	broken      map[string]bool // by service
	gateDoubt   string
	logDelay    time.Duration
	linkDown    bool
	gatewayLost bool
	addresses   []vip.Address
	claimed     map[cluster.ServiceNo]bool
	gateUntil   map[cluster.ServiceNo]cluster.Instant
}

func roleOf(name string) cluster.Role {
	if strings.HasPrefix(name, "w") {
		return cluster.RoleWitness
	}
	return cluster.RoleNode
}

func (w *World) newMachine(name string) *Machine {
	n := len(w.machines) + 1
	m := &Machine{w: w, Name: name, Version: "1.0.0", Addr: netip.AddrFrom4([4]byte{127, 1, byte(n), 1}),
		StateDir: filepath.Join(w.Dir, "..", fmt.Sprint(name, n)), broken: map[string]bool{}}
	m.log = slog.New(w.log).With("on", name)
	if m.open = m.openNode; roleOf(name) == cluster.RoleWitness {
		m.open = m.openWitness
	}
	m.Client = m.ClientAs(0)
	w.machines = append(w.machines, m)
	return m
}

// socket is a name in the simulated network. The API server refuses long paths, and unlinks this one when it exits.
func (m *Machine) socket() string { return os.DevNull + "/" + m.Addr.String() }

type machineKey struct{}

// context tells the network and the programs on which machine they are called.
func (m *Machine) context() context.Context {
	return context.WithValue(context.Background(), machineKey{}, m)
}

func machineOf(ctx context.Context) *Machine {
	m, _ := ctx.Value(machineKey{}).(*Machine)
	return m
}

// Start starts the daemon, which must have exited.
func (m *Machine) Start() {
	m.w.Helper()
	m.w.net.change(func() { delete(m.w.net.off, hostOf(m.Addr)) })
	m.w.locked(func() {
		m.power, m.powerOff = context.WithCancel(m.context())
		m.claimed, m.gateUntil = map[cluster.ServiceNo]bool{}, map[cluster.ServiceNo]cluster.Instant{}
	})
	run, err := m.open()
	m.w.Must(err)
	ctx, terminate := context.WithCancel(m.context())
	m.terminate, m.exited = terminate, make(chan struct{})
	go func() {
		defer close(m.exited)
		m.err = run(ctx)
	}()
	synctest.Wait()
}

// PowerOff is World.Kill without waiting, so a simulated fence agent can call it.
func (m *Machine) PowerOff() {
	m.w.net.powerOff(hostOf(m.Addr))
	m.w.locked(func() {
		if m.powerOff != nil {
			m.powerOff()
		}
	})
}

// Stop shuts the daemon down gracefully, as SIGTERM does.
func (m *Machine) Stop() {
	m.w.Helper()
	m.terminate()
	m.w.Must(m.AwaitExit())
}

// Up reports whether the daemon is running.
func (m *Machine) Up() bool {
	select {
	case <-m.exited:
		return false
	default:
		return true
	}
}

// AwaitExit waits until the daemon has exited, and returns its error.
func (m *Machine) AwaitExit() error {
	m.w.Helper()
	m.w.Until("the daemon on "+m.Name+" exits", func() bool { return !m.Up() })
	return m.err
}

// MissTimer reports to a node that its event loop was late by a part of the lease, which cannot happen in simulated time.
func (m *Machine) MissTimer(percent int) {
	m.w.Must(m.member.On(func(c *decide.Core) {
		ttl := c.State().Timing().TTL
		m.onLate(ttl*time.Duration(percent)/100, ttl)
	}))
}

// DelayLog delays each write to the Raft log.
func (m *Machine) DelayLog(d time.Duration) { m.w.locked(func() { m.logDelay = d }) }

func (m *Machine) newMember(c member.Config) (_ *member.Member, err error) {
	c.Ballast, c.FirstLevel = -1, m.w.Level
	m.onLate = c.OnLate
	c.Slow = func() (d time.Duration) {
		m.w.locked(func() { d = m.logDelay })
		return d
	}
	m.member, err = member.New(c)
	return m.member, err
}

func (m *Machine) openNode() (func(context.Context) error, error) {
	cgroups := m.StateDir + ".cgroups"
	if _, err := member.FinishRecover(m.StateDir); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(cgroups, 0o700); err != nil {
		return nil, err
	}
	n, err := node.New(node.Config{DataDir: m.StateDir, Socket: m.socket(), Health: m.healthAddress(), Version: m.Version, Log: m.log,
		Simulation: &node.Simulation{Cgroups: cgroup.Simulated(cgroups), Gate: packetGate{m}, Addresses: addresses{m},
			NewMember: m.newMember, NewRunner: m.newRunner, NewReplica: m.newReplica,
			EmbedRecorder: m.embedRecorder, LocalSpec: m.localSpec}})
	m.node = n
	return n.Run, err
}

// WantsRestart reports whether the daemon of a node has asked to be started again. The test does that with Start.
func (m *Machine) WantsRestart() bool { return m.node.WantsRestart() }

func (m *Machine) openWitness() (func(context.Context) error, error) {
	dir, err := member.OpenDir(m.StateDir)
	if err != nil {
		return nil, err
	}
	voter, err := m.newMember(member.Config{Dir: dir, Local: member.Nothing{}, Version: m.Version, Log: m.log, Realtime: true})
	return func(ctx context.Context) error {
		defer dir.Close()
		voter.SetLocal(member.Nothing{Step: voter.StepNow})
		return voter.RunUntilShutdown(m.power, ctx)
	}, err
}

func (m *Machine) openArbiter() (func(context.Context) error, error) {
	s := arbiter.NewServer(m.StateDir, m.log)
	at := netip.AddrPortFrom(m.Addr, membership.DefaultPort)
	endpoint, err := link.Listen(link.Config{Listen: []netip.AddrPort{at}, Log: m.log, Other: s.Accept})
	return func(ctx context.Context) error {
		defer s.Close()
		defer context.AfterFunc(m.power, m.terminate)()
		s.Look()
		return endpoint.Run(ctx)
	}, err
}

// State returns a copy of the replicated state that this member has applied, or nil if no member runs here.
func (m *Machine) State() *state.State {
	if m.member == nil || !m.Up() {
		return nil
	}
	s, err := state.Restore(member.Ask(m.member, func(c *decide.Core) []byte { return c.State().Snapshot() }))
	m.w.Must(err)
	return s
}

// Samples returns what the machine's availability history would record now.
func (m *Machine) Samples() []uptime.Sample {
	samples, _, _, err := m.member.Observe(nil)
	m.w.Must(err)
	return samples
}

// ClientOf returns the client with which this node calls another one. The caller closes it.
func (m *Machine) ClientOf(other *Machine) *api.Client {
	return api.Forward(other.Name, func(ctx context.Context) (net.Conn, error) {
		return m.member.Dial(ctx, other.member.Mesh().Self().ID, link.API)
	})
}

// Apply applies a spec on this node. See World.Spec.
func (m *Machine) Apply(text string) *api.Outcome {
	m.w.Helper()
	return Do(m, api.OpApply, api.ApplyRequest{File: "test.hcl", Text: m.w.Spec(text)})
}

// Status returns the status of the cluster as this node reports it.
func (m *Machine) Status() *api.Status {
	m.w.Helper()
	return Do(m, api.OpStatus, api.StatusQuery{})
}

// Service returns the status of a service, or an empty one if there is no such service.
func (m *Machine) Service(name string) *api.Service {
	m.w.Helper()
	return cmp.Or(m.Status().Service(name), new(api.Service))
}

// ClientAs returns a client on the API socket for a user who is in no other group than their own.
func (m *Machine) ClientAs(uid uint32) *api.Client {
	return api.Forward(m.Name, func(ctx context.Context) (net.Conn, error) {
		c, err := m.w.net.Dial(ctx, net.Dialer{}, m.socket())
		if err == nil {
			c.(*conn).uid = uid
		}
		return c, err
	})
}

// Hold commits the entry with which the leader of an earlier release holds a service at its failover limit.
func (m *Machine) Hold(service string) {
	_, err := m.member.Commit(m.w.Context(), &state.Command{Who: "policy", Reason: "failover limit reached", Desired: &state.Desired{Service: service, Want: "hold"}})
	m.w.Must(err)
}
