package member

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/base/boottime"
	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/internal/base/sockets"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/tier"
)

// host is one member under test; its Local says yes to everything at once.
type host struct {
	t         *testing.T
	dir       string
	name      string
	m         *Member
	cancel    context.CancelFunc
	done      chan error
	skew      atomic.Int64 // of its wall clock, ns
	lax       bool         // as leader it takes every command into the log, as older versions did
	configure func(*Config)

	mu       sync.Mutex
	deadline cluster.Instant
	serving  cluster.Epoch
	log      []string
	answered []uint64        // orders, in the order of their answers
	calls    []string        // the calls of Local
	output   strings.Builder // the log
}

func (h *host) Do(a decide.Action) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.calls = append(h.calls, reflect.TypeOf(a).Name())
	switch a := a.(type) {
	case decide.Extend:
		h.serving, h.deadline = a.Epoch, a.Deadline
		if a.First {
			h.log = append(h.log, fmt.Sprintf("open %d", a.Epoch))
		}
	case decide.Lower:
		h.deadline = a.Deadline
		h.m.StepNow(decide.Lowered{Service: a.Service, Epoch: a.Epoch})
	case decide.Close:
		h.serving, h.deadline = 0, 0
		h.log = append(h.log, fmt.Sprintf("close %d: %s", a.Epoch, a.Why))
		h.m.StepNow(decide.Shut{Service: a.Service, Epoch: a.Epoch})
	case decide.OrderDone:
		h.answered = append(h.answered, a.ID)
	case decide.Prepare:
		h.m.StepNow(decide.Drained{Service: a.Service, Epoch: a.Epoch, Try: a.Try})
	}
}

func (h *host) Applied(uint64, *state.Command, state.Outcome) { h.record("Applied") }
func (h *host) Renewed(decide.Extend)                         { h.record("Renewed") }

func (h *host) record(call string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.calls = append(h.calls, call)
}

// takeCalls returns what has been recorded since its last call.
func (h *host) takeCalls() (calls []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	calls, h.calls = h.calls, nil
	return calls
}

func (h *host) Write(line []byte) (int, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.output.Write(line)
}

// logged counts the occurrences of a text in the member's log.
func (h *host) logged(text string) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return strings.Count(h.output.String(), text)
}

func (h *host) active() cluster.Epoch {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.serving != 0 && boottime.Now() < h.deadline {
		return h.serving
	}
	return 0
}

// open creates h.m, and does not run it.
func (h *host) open() error {
	d, err := OpenDir(h.dir)
	if err != nil {
		return err
	}
	var log io.Writer = h
	if os.Getenv("HANODE_TEST_LOG") != "" {
		log = io.MultiWriter(h, os.Stderr)
	}
	cfg := Config{Dir: d, Local: h, Log: slog.New(slog.NewTextHandler(log, nil)).With("on", h.name), Version: "test",
		Ballast: -1, Wall: func() time.Time { return time.Now().Add(time.Duration(h.skew.Load())) }}
	if h.lax {
		cfg.check = func([]byte) error { return nil }
	}
	if h.configure != nil {
		h.configure(&cfg)
	}
	if h.m, err = New(cfg); err != nil {
		d.Close()
	}
	return err
}

func (h *host) start() {
	h.t.Helper()
	must(h.t, h.open())
	h.run(h.m.Run)
}

func (h *host) run(f func(context.Context) error) {
	ctx, cancel := context.WithCancel(context.Background())
	h.cancel, h.done = cancel, make(chan error, 1)
	go func() {
		err := f(ctx)
		h.m.Dir().Close()
		h.done <- err
	}()
}

func (h *host) stop() {
	h.t.Helper()
	if h.cancel == nil {
		return
	}
	h.cancel()
	select {
	case err := <-h.done:
		if err != nil {
			h.t.Errorf("%s ended: %v", h.name, err)
		}
	case <-time.After(tier.Hang):
		h.t.Errorf("%s does not end", h.name)
	}
	h.cancel = nil
}

func eventually(t *testing.T, what string, f func() bool) {
	t.Helper()
	began := time.Now()
	for !f() {
		if time.Since(began) > tier.Hang {
			t.Fatalf("timed out waiting until %s", what)
		}
		time.Sleep(min(2*time.Millisecond+time.Since(began)/20, time.Second))
	}
}

func (h *host) joined() (ok bool) {
	_ = h.m.On(func(c *decide.Core) { ok = c.Joined() })
	return ok
}

func newHost(t *testing.T, name string) *host {
	h := &host{t: t, name: name, dir: filepath.Join(nstest.MemoryDir(t), name)}
	t.Cleanup(h.stop)
	return h
}

func configured(f func(*Config)) func(*host) { return func(h *host) { h.configure = f } }

// founder has the state directory of a new cluster.
func founder(t *testing.T, change ...func(*host)) *host {
	t.Helper()
	a := newHost(t, "a")
	for _, f := range change {
		f(a)
	}
	_, err := Init(InitOptions{Dir: a.dir, Name: a.name, Cluster: "test", Site: "default",
		Advertise: fmt.Sprintf("127.0.7.1:%d", freePort(t))})
	must(t, err)
	return a
}

// single is a cluster of one node.
func single(t *testing.T, change ...func(*host)) *host {
	t.Helper()
	a := founder(t, change...)
	a.start()
	eventually(t, "a is admitted", a.joined)
	return a
}

// roleOf makes witnesses of the names that begin with "w".
func roleOf(name string) cluster.Role {
	if name[0] == 'w' {
		return cluster.RoleWitness
	}
	return cluster.RoleNode
}

func (h *host) invite(i membership.Invitation) pki.Token {
	h.t.Helper()
	i.TTL, i.Who = time.Hour, "test"
	token, _, err := h.m.MakeToken(h.t.Context(), i)
	must(h.t, err)
	return token
}

// enroll joins a member with the same configuration as h, and does not start it.
func (h *host) enroll(name string) *host {
	h.t.Helper()
	n := newHost(h.t, name)
	n.configure = h.configure
	_, port, _ := net.SplitHostPort(h.m.ident.Advertise[0])
	_, err := Join(h.t.Context(), JoinOptions{Dir: n.dir, Name: name, Role: roleOf(name),
		Token:     h.invite(membership.Invitation{Role: roleOf(name), Name: name}).String(),
		Advertise: fmt.Sprintf("127.0.7.%d:%s", len(h.state().Members)+1, port)})
	must(h.t, err)
	return n
}

func (h *host) add(name string) *host {
	h.t.Helper()
	n := h.enroll(name)
	n.start()
	return n
}

// trio is two nodes and a witness on three loopback addresses.
func trio(t *testing.T, change ...func(*host)) (a, b, w *host) {
	t.Helper()
	a = single(t, change...)
	b, w = a.add("b"), a.add("w")
	eventually(t, "three votes", func() bool {
		n := 0
		_ = a.m.On(func(c *decide.Core) {
			if g := &c.State().Group; len(g.Sets) == 1 {
				n = g.Sets[0].Set.Len()
			}
		})
		return n == 3
	})
	return a, b, w
}

var portsGiven atomic.Int64

// freePort gives no port twice, and none that the kernel may give to a connection while a member does not listen: those begin at 32768.
func freePort(t *testing.T) int {
	t.Helper()
	if sockets.Simulated() != nil {
		return 20000 + int(portsGiven.Add(1))%10000
	}
	var err error
	for range 100 {
		port := 20000 + (100*os.Getpid()+int(portsGiven.Add(1)))%10000
		var l net.Listener
		if l, err = net.Listen("tcp", fmt.Sprintf("127.0.7.1:%d", port)); err == nil {
			l.Close()
			return port
		}
	}
	t.Fatal(err)
	return 0
}

func (h *host) apply(t *testing.T, spec *cluster.Spec) {
	t.Helper()
	b, err := spec.Encode()
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, "the first spec is in force", func() bool { // a slow disk may cost the leader its lead
		ctx, cancel := context.WithTimeout(context.Background(), tier.Hang)
		defer cancel()
		o, err := h.m.Commit(ctx, &state.Command{Who: "test", SpecApply: &state.SpecApply{Source: b, Compiled: b}})
		if err := errors.Join(err, o.Err()); err != nil {
			t.Log(err)
		}
		return o.Version == 1
	})
}

// webSpec has a lease that a busy machine keeps.
var webSpec = &cluster.Spec{Profile: "wan", Lease: 3 * time.Second, MaxFailovers: 3, FailoversWithin: 10 * time.Minute, Services: []cluster.ServiceSpec{{
	Name: "web", Nodes: []string{"a", "b"}, Run: "active", Failover: "automatic", Failback: "manual", WitnessLost: "protect"}}}

func (h *host) state() *state.State { return h.m.Snapshot().State() }

func (h *host) commit(c state.Command) {
	h.t.Helper()
	o, err := h.m.Commit(h.t.Context(), &c)
	must(h.t, err, o.Err())
}

func (h *host) leads() bool { return Ask(h.m, (*decide.Core).Leads) }

// exit waits until the member has stopped by itself.
func (h *host) exit() error {
	h.t.Helper()
	eventually(h.t, h.name+" exits", func() bool { return len(h.done) > 0 })
	h.cancel()
	h.cancel = nil
	return <-h.done
}

// idle is a member of which only the loop runs. Its commits fail, and the test feeds it the log.
func idle(t *testing.T, change ...func(*host)) *host {
	t.Helper()
	h := founder(t, change...)
	must(t, h.open())
	h.m.ctx = t.Context()
	h.run(func(ctx context.Context) error {
		h.m.loop.run(ctx)
		h.m.finishSaving(tier.Hang)
		h.m.ep.Close()
		return h.m.group.Close()
	})
	return h
}

// noLeader is in the error of a commit on an idle member.
const noLeader = "no leader accepted"

func (h *host) feed(commands ...state.Command) {
	h.t.Helper()
	for _, c := range commands {
		must(h.t, machine{h.m.loop}.Apply(1, c.Encode()).(state.Outcome).Err())
	}
}

// listed feeds an idle member the log of a cluster in which it votes with others. Member n has the ID {n}.
func (h *host) listed(others ...string) *host {
	h.t.Helper()
	self := state.Member{ID: h.m.id, Name: h.name, Role: cluster.RoleNode, Addrs: h.m.ident.Advertise}
	h.feed(state.Command{Init: &state.Init{ClusterID: h.m.ident.ClusterID, Name: "test", Level: state.FeatureLevel}},
		state.Command{MemberAdd: &state.MemberAdd{Member: self}})
	voters := []hraft.Server{{ID: hraft.ServerID(self.ServerID())}}
	for i, name := range others {
		m := state.Member{ID: cluster.NodeID{byte(i + 2)}, Name: name, Role: roleOf(name), Addrs: at(i + 2).Addrs}
		h.feed(state.Command{TokenCreate: &state.Token{Hash: []byte(name), Role: m.Role}},
			state.Command{MemberAdd: &state.MemberAdd{Member: m, TokenHash: []byte(name)}})
		voters = append(voters, hraft.Server{ID: hraft.ServerID(m.ServerID())})
	}
	machine{h.m.loop}.Voters(1, voters)
	return h
}

// admitted feeds an idle member the admission of its run.
func (h *host) admitted() *host {
	h.t.Helper()
	h.feed(state.Command{Join: &state.Join{ID: h.m.id, Inc: h.m.Dir().Inc}})
	synctest.Wait()
	return h
}

// edit changes the state of one member without a command.
func (h *host) edit(f func(*state.State)) {
	h.t.Helper()
	must(h.t, h.m.loop.change(func() { f(h.m.StateNow()) }))
}

// receive delivers a frame from another member of a listed cluster.
func (h *host) receive(from byte, f decide.Frame) {
	synctest.Wait()
	h.m.loop.receive(link.Datagram{From: cluster.NodeID{from}, Kind: byte(f.Kind()), Payload: decide.EncodeFrame(f)})
}

func at(n int) membership.Location {
	return membership.Location{Addrs: []string{fmt.Sprintf("127.0.7.%d:7400", n)}}
}

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// expect compares the printed forms of two values.
func expect(t *testing.T, what string, got, want any) {
	t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func errOf[T any](_ T, err error) error { return err }

// values collects the results of a call for expect.
func values(v ...any) []any { return v }

func exists(path string) bool { return errOf(os.Stat(path)) == nil }

// copyDir copies a state directory.
func copyDir(from, to string) error {
	return cmp.Or(os.CopyFS(to, os.DirFS(from)), filepath.WalkDir(to, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		return os.Chmod(path, 0o600)
	}))
}

func specCommand(t *testing.T, spec *cluster.Spec) state.Command {
	b, err := spec.Encode()
	must(t, err)
	return state.Command{SpecApply: &state.SpecApply{Source: b, Compiled: b}}
}
