package sim

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	mesh "github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/notify"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/inventory"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/daemon/moves"
	"github.com/hanode/hanode/internal/daemon/operate/members"
	"github.com/hanode/hanode/internal/daemon/operate/services"
	"github.com/hanode/hanode/internal/daemon/operate/sites"
	"github.com/hanode/hanode/internal/daemon/operate/specs"
	"github.com/hanode/hanode/internal/daemon/operate/upkeep"
	"github.com/hanode/hanode/internal/daemon/peers"
	"github.com/hanode/hanode/internal/daemon/preflight"
	"github.com/hanode/hanode/internal/daemon/restorepoints"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/status"
	"github.com/hanode/hanode/internal/daemon/tickets"
	"github.com/hanode/hanode/internal/daemon/verification"
)

// apiNode is the operator's side of a simulated node: the product's status, handlers, workflows and ticket keeper,
// connected as in operate.New. It takes the place of their member.
type apiNode struct {
	*member.Member // nil, so a method that is not simulated panics

	s      *session
	m      *machine
	life   uint32
	ctx    context.Context
	cancel context.CancelFunc

	reporter *status.Reporter
	keeper   *tickets.Keeper
	wan      *wanEnd
	handlers api.Handlers
	listener func() *pipeListener

	copied   *state.State
	copiedAt int
	changed  <-chan struct{}
}

var discard = slog.New(slog.DiscardHandler)

func newAPINode(s *session, m *machine) *apiNode {
	n := &apiNode{s: s, m: m, life: m.life, handlers: api.Handlers{}}
	n.ctx, n.cancel = context.WithCancel(s.ctx)
	n.wan, n.listener = newWANEnd(n), sync.OnceValue(n.listen)
	self, here := m.name, localServices{n: n}
	commits := &commit.Committer{Deps: commit.Deps{Self: self, Cluster: n, News: n, Member: n}}
	others := &peers.Directory{Deps: peers.Deps{Cluster: n, Member: n}}
	replicas := &inventory.Surveyor{Deps: inventory.Deps{Self: self, Cluster: n, Local: here, Peers: others, Sites: n.wan}}
	var bothSites *sites.Handlers
	n.keeper = tickets.NewIn(ticketEnv{n}, tickets.Config{Log: discard, Arbiter: ticketEnv{n},
		Resume: func(ctx context.Context, service string) error { return bothSites.ResumeMove(ctx, service) },
		Candidates: func(ctx context.Context, all []string) ([]tickets.Candidate, string) {
			return bothSites.Candidates(ctx, all)
		}})
	n.reporter = &status.Reporter{Deps: status.Deps{Self: self, ClusterName: m.at.name, Cluster: n, News: n, Local: here, Peers: others, Replicas: replicas,
		Verifier: passingVerifier{}, Member: n, Mesh: noLinks{}, Sites: n.wan, Tickets: n.keeper, ActiveAlarms: func() []notify.Standing { return nil }}}
	mover := moves.New(self, discard, moves.Runtime{}, workflowEnv{n.reporter, commits, replicas, n})
	service := &services.Handlers{Deps: services.Deps{Self: self, Log: discard, Cluster: n, News: n, Local: here, Commits: commits, Peers: others,
		Replicas: replicas, Reporter: n.reporter, Verifier: passingVerifier{}, Mover: mover}}
	roster := &members.Handlers{Deps: members.Deps{Self: self, Cluster: n, News: n, Commits: commits, Peers: others, Replicas: replicas, Points: noArchives{},
		Reporter: n.reporter, Preflight: passingPreflight{}, Verifier: passingVerifier{}, Services: service, Member: n, Mesh: noLinks{}}}
	config := &specs.Handlers{Deps: specs.Deps{Self: self, Log: discard, Cluster: n, News: n, Commits: commits, Peers: others, Replicas: replicas, Points: noArchives{},
		Reporter: n.reporter, Preflight: passingPreflight{}, Verifier: passingVerifier{}, Services: service, Member: n, Mesh: noLinks{}, Sites: n.wan}}
	rescue := &upkeep.Handlers{Deps: upkeep.Deps{Self: self, Cluster: n, Replicas: replicas, Member: n, Mesh: noLinks{}, Sites: n.wan,
		RequestRecovery: func([]string, string, string) (string, error) { return "recovered", nil },
		End:             func(bool) { _ = n.change("recover", m.recoverAlone) }}} // the error says that the daemon has stopped
	bothSites = sites.New(sites.Deps{Self: self, Cluster: n, News: n, Local: here, Commits: commits, Peers: others, Replicas: replicas, Points: noArchives{},
		Reporter: n.reporter, Verifier: passingVerifier{}, Services: service, Member: n, Sites: n.wan, Tickets: n.keeper, Mover: mover})
	mover.Ops = moves.Operations{NoQuorum: commits.NoQuorum, StatusOf: n.reporter.StatusOf, IsUnhealthyOn: service.IsUnhealthyOn, Desire: service.Desire,
		Switchover: service.Switchover, SiteSwitchover: bothSites.SiteSwitchover, Undrain: roster.Undrain, Apply: config.Apply}

	h := n.handlers
	api.OpSwitchover.Bind(h, service.Switchover)
	api.OpFailover.Bind(h, service.Failover)
	api.OpFailback.Bind(h, service.Failback)
	api.OpForce.Bind(h, service.Force)
	api.OpApprove.Bind(h, service.Approve)
	api.OpService.Bind(h, service.Service)
	api.OpPause.Bind(h, service.Pause)
	api.OpResume.Bind(h, service.Resume)
	api.OpDrain.Bind(h, roster.Drain)
	api.OpUndrain.Bind(h, roster.Undrain)
	api.OpFenceConfirm.Bind(h, roster.FenceConfirm)
	api.OpApply.Bind(h, config.Apply)
	api.OpSimulationInput.BindQuiet(h, config.SimulationInput)
	api.OpValidate.BindQuiet(h, passingPreflight{}.Validate)
	api.OpRecover.Bind(h, rescue.Recover)
	api.OpSiteStatus.BindQuiet(h, bothSites.SiteStatus)
	api.OpSiteSwitchover.Bind(h, bothSites.SiteSwitchover)
	api.OpSiteFailover.Bind(h, bothSites.SiteFailover)
	api.OpSiteClaim.Bind(h, bothSites.SiteClaim)
	if len(s.d.sites) > 1 {
		bothSites.AnswerOtherSites(n.wan.Sites)
		go n.keeper.Run(n.ctx)
		go func() {
			for (commit.RealClock{}).Sleep(n.ctx, 2*time.Second) == nil {
				bothSites.ReportReplicas(n.ctx)
			}
		}()
	}
	return n
}

func (n *apiNode) Handlers() api.Handlers                            { return n.handlers }
func (n *apiNode) Version(ctx context.Context) (*api.Version, error) { return n.reporter.Version(ctx) }
func (n *apiNode) Health() []membership.Health                       { return nil }
func (n *apiNode) Fitness() []membership.Fitness                     { return nil }
func (n *apiNode) Unreachable() []string                             { return nil }

func (n *apiNode) Status(ctx context.Context, q api.StatusQuery) (*api.Status, error) {
	return n.reporter.Status(ctx, q)
}

func (n *apiNode) state() *state.State {
	if n.copied == nil || n.copiedAt != n.m.raft.applied {
		n.copied, n.copiedAt = snapshot.CopyState(n.m.core.State()), n.m.raft.applied
	}
	return n.copied
}

var stopped = snapshot.Unavailable(context.Canceled)

func (n *apiNode) Snapshot() *snapshot.Snapshot {
	out := stopped.Snapshot
	n.read(func() { out = snapshot.Take(n.m.core, n.state(), n.m.now(), time.Now()) })
	return out
}

func (n *apiNode) detail(wanted func(string) bool) *snapshot.Detail {
	out := stopped
	n.read(func() { out = snapshot.TakeDetail(n.m.core, n.state(), n.m.now(), time.Now(), wanted) })
	return out
}

func (n *apiNode) DetailAll() *snapshot.Detail { return n.detail(func(string) bool { return true }) }

func (n *apiNode) Detail(names ...string) *snapshot.Detail {
	return n.detail(func(name string) bool { return slices.Contains(names, name) })
}

func (n *apiNode) Shared() (all []snapshot.Shared) {
	n.read(func() { all = snapshot.SharedOf(n.m.core) })
	return all
}

func (n *apiNode) Summarize() (_ *snapshot.Snapshot, summary decide.Summary, _ error) {
	n.read(func() { summary = n.m.core.Summarize(n.m.now(), n.m.wall()) })
	return n.Snapshot(), summary, nil
}

func (n *apiNode) StoredState() (st *state.State, _ error) {
	n.read(func() { st = n.m.storedState() })
	return st, n.ctx.Err()
}

func (n *apiNode) Now() (now cluster.Instant) {
	n.read(func() { now = n.m.now() })
	return now
}

func (n *apiNode) Reached(index uint64) (yes bool) {
	n.read(func() { yes = uint64(n.m.raft.applied) >= index })
	return yes
}

// Changed returns a channel that is closed at the next log entry.
func (n *apiNode) Changed() (c <-chan struct{}) {
	n.read(func() {
		if n.changed == nil || closed(n.changed) {
			wake, applied := make(chan struct{}), n.m.raft.applied
			n.changed, n.s.waiters = wake, append(n.s.waiters, waiter{func() bool { return n.m.raft.applied != applied }, wake})
		}
		c = n.changed
	})
	return c
}

// Wait also calls done every second, because a real leader commits an entry that often.
func (n *apiNode) Wait(ctx context.Context, done func() bool) bool {
	for !done() && ctx.Err() == nil && n.ctx.Err() == nil {
		second, cancel := context.WithTimeout(ctx, time.Second)
		_ = n.await(second, n.Changed())
		cancel()
	}
	return ctx.Err() == nil && n.ctx.Err() == nil
}

func (n *apiNode) WaitJoined(ctx context.Context) error {
	return n.await(ctx, n.when(func() bool { return n.m.core.Joined() }))
}

func (n *apiNode) Step(ev decide.Event) {
	_ = n.change(fmt.Sprint(ev), func() { n.m.step(ev) }) // a stopped daemon ignores events
}

func (n *apiNode) Commit(ctx context.Context, cmd *state.Command) (state.Outcome, error) {
	var out *state.Outcome
	var failed error
	cmd.At = time.Now().UnixMilli()
	data := cmd.Encode()
	_ = n.change(string(data), func() { // await returns the same error
		n.m.w.propose(n.m.host, data, nil, func(o state.Outcome, err error) { out, failed = &o, err })
	})
	if err := n.await(ctx, n.when(func() bool { return out != nil })); err != nil {
		return state.Outcome{}, err
	}
	return *out, failed
}

func (n *apiNode) CommitSettled(ctx context.Context, cmd *state.Command) (state.Outcome, error) {
	return n.Commit(ctx, cmd)
}

// Dial connects to the real API server of another node, in memory.
func (n *apiNode) Dial(ctx context.Context, id cluster.NodeID, _ mesh.Channel) (net.Conn, error) {
	to := n.peer(func(m *machine) bool { return m.id == id })
	if to == nil {
		return nil, errors.New("no route to host")
	}
	client, server := net.Pipe()
	select {
	case to.listener().conns <- server:
		return client, nil
	case <-to.ctx.Done():
		return nil, net.ErrClosed
	}
}

// peer returns the first reachable node that matches, or nil.
func (n *apiNode) peer(match func(*machine) bool) (to *apiNode) {
	n.read(func() {
		if all := where(n.s.d.machines, func(m *machine) bool { return m.isNode() && match(m) && n.m.reaches(m) }); len(all) > 0 {
			to = n.s.nodeLocked(all[0])
		}
	})
	return to
}

// apiServer is reused by all sessions, because its routes are expensive to build.
type apiServer struct {
	api.Daemon
	server *api.Server
}

var apiServers = map[string]*apiServer{}

func (n *apiNode) listen() *pipeListener {
	l := &pipeListener{conns: make(chan net.Conn), ctx: n.ctx}
	n.read(func() {
		s := apiServers[n.m.name]
		if s == nil {
			s = new(apiServer)
			s.server, apiServers[n.m.name] = must(api.NewServer(api.Config{Backend: s})), s
		}
		s.Daemon = n
		go s.server.ServeMembers(n.ctx, l, func(context.Context, net.Conn) (api.Caller, error) { return api.Caller{Member: "peer"}, nil })
	})
	return l
}

type pipeListener struct {
	conns chan net.Conn
	ctx   context.Context
}

func (l *pipeListener) Close() error   { return nil }
func (l *pipeListener) Addr() net.Addr { return &net.UnixAddr{Net: "pipe"} }

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.ctx.Done():
		return nil, net.ErrClosed
	}
}

// workflowEnv implements moves.Env.
type workflowEnv struct {
	*status.Reporter
	*commit.Committer
	*inventory.Surveyor
	n *apiNode
}

func (e workflowEnv) Snapshot() *snapshot.Snapshot                     { return e.n.Snapshot() }
func (e workflowEnv) Await(ctx context.Context, done func() bool) bool { return e.n.Wait(ctx, done) }

func (e workflowEnv) Record(ctx context.Context, who string, event *state.Event) error {
	_, err := e.n.Commit(ctx, &state.Command{Who: who, Event: event})
	return err
}

func (e workflowEnv) Move(ctx context.Context, o *decide.Order) (decide.OrderDone, error) {
	var result decide.OrderDone
	m := e.n.m
	_ = e.n.change(fmt.Sprint(*o), func() { // await returns the same error
		m.w.specNo++
		o.ID = uint64(m.w.specNo)
		m.step(o)
	})
	err := e.n.await(ctx, e.n.when(func() bool {
		return slices.ContainsFunc(m.finished, func(done decide.OrderDone) bool { result = done; return done.ID == o.ID })
	}))
	if err != nil {
		return decide.OrderDone{}, err
	}
	return result, result.Err
}

// The parts of a daemon that inspect its machine find nothing.
type (
	noLinks          struct{ *mesh.Mesh }
	noArchives       struct{ *restorepoints.Catalog }
	passingVerifier  struct{ *verification.Verifier }
	passingPreflight struct{ *preflight.Checker }
)

func (noLinks) Links() []mesh.LinkState { return nil }
func (noArchives) Archives(context.Context, string) (*api.Archives, error) {
	return new(api.Archives), nil
}
func (passingVerifier) BlockingFailures() []api.VerifyFinding                   { return nil }
func (passingPreflight) RunFenceChecks(context.Context, []preflight.FenceCheck) {}
func (passingPreflight) TooManyForOlder(*cluster.Spec) []spec.Problem           { return nil }

func (passingVerifier) VerifyMoves(context.Context, api.Order, string, api.Progress, ...inventory.Move) ([]string, error) {
	return nil, nil
}

func (passingPreflight) Validate(context.Context, api.ValidateRequest) (*api.Validation, error) {
	return new(api.Validation), nil
}
