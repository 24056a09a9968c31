package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/service"
	"github.com/hanode/hanode/failover/supervise"
	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/base/sockets"
	"github.com/hanode/hanode/internal/daemon/data"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/netid/gate"
	"github.com/hanode/hanode/netid/vip"
	"github.com/hanode/hanode/replication/server"
)

// machine is the fake host of a rig. It records calls by name, and fails those that a test has selected.
type machine struct {
	mu        sync.Mutex
	calls     []string
	failing   []string
	reported  decide.Health
	steps     []string
	processes []supervise.ProcessState
	listeners map[string]*pipeListener
}

func newMachine() *machine { return &machine{listeners: map[string]*pipeListener{}} }

func (m *machine) locked(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}

// fail makes exactly these calls fail, with the error "NAME has failed".
func (m *machine) fail(names ...string) { m.locked(func() { m.failing = names }) }

func (m *machine) call(name string) (err error) {
	m.locked(func() {
		if m.calls = append(m.calls, name); slices.Contains(m.failing, name) {
			err = errors.New(name + " has failed")
		}
	})
	return err
}

func (m *machine) callText(name string) string {
	if err := m.call(name); err != nil {
		return err.Error()
	}
	return ""
}

// took returns how often a call was made since it was last counted.
func (m *machine) took(name string) (count int) {
	m.locked(func() {
		count = len(m.calls)
		m.calls = slices.DeleteFunc(m.calls, func(c string) bool { return c == name })
		count -= len(m.calls)
	})
	return count
}

// health returns the last report of any service to the core.
func (m *machine) health() (h decide.Health) {
	m.locked(func() { h = m.reported })
	return h
}

// takeSteps returns the steps that services have recorded since the last call.
func (m *machine) takeSteps() (steps []string) {
	m.locked(func() { steps, m.steps = m.steps, nil })
	return steps
}

func (m *machine) recordSteps(_ string, d state.Decision) {
	for _, step := range d.Steps {
		m.locked(func() { m.steps = append(m.steps, step.What) })
	}
}

func (m *machine) runProgram(_ context.Context, p launch.Program) (launch.Result, error) {
	if text := m.callText("exec " + p.Argv[len(p.Argv)-1]); text != "" {
		return launch.Result{Code: 2, Output: []byte(text)}, nil
	}
	return launch.Result{}, nil
}

func (m *machine) newMember(c member.Config) (*member.Member, error) {
	if err := m.call("member.New"); err != nil {
		return nil, err
	}
	c.Ballast = -1
	return member.New(c)
}

func (m *machine) newRunner(c service.Config) (*service.Runner, error) {
	if err := m.call("service.New"); err != nil {
		return nil, err
	}
	step, record := c.Step, c.Record
	c.Step = func(e decide.Event) {
		_ = m.call(fmt.Sprintf("%T", e))
		if h, ok := e.(decide.Health); ok {
			m.locked(func() { m.reported = h })
		}
		step(e)
	}
	c.Record = func(name string, d state.Decision) { m.recordSteps(name, d); record(name, d) }
	c.Sever = func([]netip.Addr) (int, error) { return 0, nil }
	c.Supervise = func(supervise.Config) service.Supervisor { return fakeProcesses{m} }
	return service.New(c)
}

func (m *machine) newReplica(c data.Config) *data.Copy {
	c.Launch = func(context.Context, server.Config) (*server.Server, server.Ready, error) {
		return nil, server.Ready{}, errors.New("this machine has no volume server")
	}
	return data.New(c)
}

type fakeProcesses struct{ *machine }

func (p fakeProcesses) Run(ctx context.Context) error {
	if err := p.call("processes.Run"); err != nil {
		return err
	}
	<-ctx.Done()
	return nil
}

func (p fakeProcesses) Start(context.Context, string, cluster.Epoch) error {
	return p.call("processes.Start")
}
func (fakeProcesses) Stop(context.Context) error                  { return nil }
func (fakeProcesses) Demote(context.Context, cluster.Epoch) error { return nil }
func (fakeProcesses) StopHung(context.Context) error              { return nil }
func (fakeProcesses) Kill(context.Context) error                  { return nil }
func (fakeProcesses) Freeze(context.Context) error                { return nil }
func (fakeProcesses) ResetRestarts(context.Context)               {}
func (fakeProcesses) Thaw() error                                 { return nil }
func (p fakeProcesses) Processes() []supervise.ProcessState       { return p.processes }

type fakeGate struct{ *machine }

func (g fakeGate) Run(context.Context) error                      { return g.call("gate.Run") }
func (fakeGate) Refresh(cluster.ServiceNo, cluster.Instant) error { return nil }
func (g fakeGate) Close(cluster.ServiceNo) error                  { return g.call("gate.Close") }
func (g fakeGate) SetVIPs(cluster.ServiceNo, []netip.Addr) error  { return g.call("gate.SetVIPs") }
func (g fakeGate) ForgetStrangers() ([]netip.Addr, error)         { return nil, g.call("gate.ForgetStrangers") }
func (fakeGate) Form() gate.Form                                  { return gate.TCX }
func (fakeGate) Stats() map[string]uint64                         { return map[string]uint64{gate.Passed: 7} }
func (g fakeGate) Doubt() string                                  { return g.callText("gate.Doubt") }
func (g fakeGate) Shutdown() error                                { return g.call("gate.Shutdown") }

type fakeAddresses struct{ *machine }

func (fakeAddresses) Run(context.Context) error                                { return nil }
func (fakeAddresses) Claim(cluster.ServiceNo) (map[netip.Prefix]string, error) { return nil, nil }
func (fakeAddresses) Drop(cluster.ServiceNo) error                             { return nil }

func (a fakeAddresses) Clean(context.Context) error           { return a.call("vips.Clean") }
func (a fakeAddresses) SetKnown([]vip.Address) error          { return a.call("vips.SetKnown") }
func (a fakeAddresses) Announce(...cluster.ServiceNo)         { _ = a.call("vips.Announce") }
func (a fakeAddresses) Reach(cluster.ServiceNo) (bool, error) { return true, a.call("vips.Reach") }
func (a fakeAddresses) OnAlternate(cluster.ServiceNo) string  { return a.callText("vips.OnAlternate") }
func (a fakeAddresses) RoutingError(cluster.ServiceNo) error  { return a.call("vips.RoutingError") }
func (a fakeAddresses) Close() error                          { return a.call("vips.Close") }

func (fakeAddresses) Deletions(cluster.ServiceNo) [][]byte {
	return [][]byte{vip.DeleteMessage(1, netip.MustParsePrefix("192.0.2.1/32"))}
}

// Listen, Dial and ListenDatagrams implement sockets.Network.
func (m *machine) Listen(address string) (net.Listener, error) {
	l := &pipeListener{accepted: make(chan net.Conn)}
	l.life, l.end = context.WithCancel(context.Background())
	m.locked(func() { m.listeners[address] = l })
	return l, m.call("listen " + address)
}

func (m *machine) Dial(_ context.Context, _ net.Dialer, address string) (net.Conn, error) {
	var l *pipeListener
	if m.locked(func() { l = m.listeners[address] }); l == nil {
		return nil, syscall.ECONNREFUSED
	}
	ours, theirs := net.Pipe()
	select {
	case l.accepted <- theirs:
		return ours, nil
	case <-l.life.Done():
		return nil, syscall.ECONNREFUSED
	}
}

func (*machine) ListenDatagrams(netip.AddrPort) (sockets.Datagrams, error) {
	life, end := context.WithCancel(context.Background())
	return quietPort{life, end}, nil
}

type pipeListener struct {
	accepted chan net.Conn
	life     context.Context
	end      func()
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.accepted:
		return c, nil
	case <-l.life.Done():
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Close() error { l.end(); return nil }
func (*pipeListener) Addr() net.Addr { return new(net.UnixAddr) }

type quietPort struct {
	life context.Context
	end  func()
}

func (quietPort) Send([]byte, netip.AddrPort)            {}
func (p quietPort) Receive(func([]byte, netip.AddrPort)) { <-p.life.Done() }
func (p quietPort) Close()                               { p.end() }
