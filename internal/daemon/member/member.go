// Package member is what a node and a witness have in common: the Raft group, the links and the deciding core, run together.
//
// One goroutine, the loop, owns the core and with it the replicated state; frames, committed commands, answers and time reach it as
// functions, and what the core answers is carried out in order. What concerns services on this machine goes to Local, which a node
// implements and a witness does not need.
//
// It decides nothing. It must not be run twice on one state directory (the directory is locked), nor before what an earlier run left
// behind on this machine has been stopped: the log admits the new run on that word.
package member

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	hraft "github.com/hashicorp/raft"
	"golang.org/x/sync/errgroup"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/raft"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/base/boottime"
	"github.com/hanode/hanode/internal/base/pki"
)

// Local is the machine's side of the services. Do is called on the loop, in order, and must return at once.
type Local interface {
	Do(decide.Action)
	// Applied tells of a committed command, accepted or not, after the core has seen it.
	Applied(index uint64, cmd *state.Command, o state.Outcome)
}

// Renewed is a Local that takes note of all deadlines before anything else is done with the first of them.
type Renewed interface{ Renewed(decide.Extend) }

// Nothing is the Local of a witness.
type Nothing struct{ Step func(decide.Event) }

// Do answers at once that what is not there is shut.
func (n Nothing) Do(a decide.Action) {
	if c, ok := a.(decide.Close); ok && n.Step != nil {
		n.Step(decide.Shut{Service: c.Service, Epoch: c.Epoch})
	}
}

// Applied does nothing.
func (Nothing) Applied(uint64, *state.Command, state.Outcome) {}

// Config says how a member runs.
type Config struct {
	Dir      *Dir
	Local    Local
	Endpoint *link.Endpoint // nil: one of its own, on the advertised addresses
	Version  string
	Log      *slog.Logger
	Ballast  int64 // see raft.Config
	// Wall is the wall clock; nil: time.Now. No role and no lease depends on it: for people, and for the validity of certificates.
	Wall func() time.Time
	// Slow delays writes of the Raft log. For the lab.
	Slow func() time.Duration
	// OnAlarm is told of trouble of the log's disk.
	OnAlarm func(raft.Alarm)
	// Lateness counts how late the loop's timer rings; nil: it is not counted.
	Lateness Lateness
	// Realtime and EBPF say what this machine gave: real-time scheduling, and the quickest gate.
	Realtime bool
	EBPF     func() bool // nil on a witness
	// OnLate is told, on the loop, that it was late by more than a fifth of a lease; it must return at once. nil: nobody is.
	OnLate func(late, ttl time.Duration)
	// OnRenewed is told how long each answer to a renewal took, on the goroutines that read the sockets; nil: nobody is.
	OnRenewed func(time.Duration)
	// Note is what this member knows to be wrong with itself, for the others to see, and whether it goes on right now; nil or "": nothing.
	Note func() (what string, lasting bool)

	// FirstLevel is the feature level with which this member creates a cluster. It is for tests; 0: the highest.
	FirstLevel uint64

	check func([]byte) error // what the leader takes into the log; nil: state.Check. For tests of what older versions took
}

// Member is one member at work.
type Member struct {
	cfg      Config
	log      *slog.Logger
	ident    Identity
	id       cluster.NodeID
	serverID string
	ep       *link.Endpoint
	ownEP    bool
	mesh     *link.Mesh
	former   []*link.Mesh // of clusters that this one was forked from
	group    *raft.Group
	relay    *raft.Relay
	proposer *raft.Proposer
	loop     *loop
	core     *decide.Core
	local    Local
	ctx      context.Context
	fail     chan error

	identity atomic.Pointer[pki.Identity] // the newest: see cert.go

	peersMu sync.Mutex
	byName  map[string]cluster.NodeID // server id to node id, for those who dial
	serials map[cluster.NodeID]string // of the newest certificate that the log names

	saving   sync.Mutex
	diskHung atomic.Bool            // the Raft log's disk stopped responding
	unsaved  atomic.Pointer[roster] // what the state directory does not remember yet
	known    []Peer                 // what it does; under saving
	asOf     uint64                 // of the peers that the state directory had at the start
	moves    atomic.Pointer[[]Move] // pending: see readdress.go

	malformed   atomic.Uint64
	leaving     bool                                 // this member was removed; only on the loop
	parted      map[cluster.MemberNo]cluster.Instant // until when others that were removed are talked to; only on the loop
	leading     atomic.Bool                          // what the core was told last; written only on the loop
	beat        raft.Beat
	silent      atomic.Uint64                  // see Silent
	timing      atomic.Pointer[cluster.Timing] // in force; nil: the log has not told it yet
	logTime     atomic.Int64
	lastApplied atomic.Uint64
	health      health
	place       place
	needs       needs
	committed   chan struct{}   // as leader: something was committed that followers act on
	caughtUpIn  uint64          // the last term in which this member, as leader, has waited for the log; only on the loop
	startWall   time.Time       // the wall clock when this daemon started,
	startAt     cluster.Instant // at this instant
}

// New opens the log and the port, and starts nothing.
func New(cfg Config) (*Member, error) {
	if cfg.Dir.WasRemoved() {
		return nil, cfg.Dir.removed()
	}
	if err := cfg.Dir.wasSetBack(); err != nil {
		return nil, err
	}
	m := &Member{cfg: cfg, log: cfg.Log, ident: cfg.Dir.Identity, local: cfg.Local, fail: make(chan error, 4), byName: map[string]cluster.NodeID{}, parted: map[cluster.MemberNo]cluster.Instant{}}
	if m.log == nil {
		m.log = slog.New(slog.DiscardHandler)
	}
	m.committed = make(chan struct{}, 1)
	m.place = place{m: m, rtt: map[cluster.NodeID]*slowest{}}
	m.health = health{m: m, note: cfg.Note, clocks: map[cluster.NodeID]*clock{}}
	if m.cfg.Wall == nil {
		m.cfg.Wall = time.Now
	}
	if m.cfg.check == nil {
		m.cfg.check = state.Check
	}
	m.startWall, m.startAt = m.cfg.Wall(), m.now()
	m.identity.Store(cfg.Dir.PKI)
	moves, err := readMoves(cfg.Dir.Path)
	if err != nil {
		return nil, err
	}
	m.moves.Store(&moves)
	if m.id, err = m.ident.ID(); err != nil {
		return nil, err
	}
	m.serverID = cluster.ServerID(m.ident.Name, m.id)
	addrs, public, err := m.ident.Location().Parsed()
	if err != nil {
		return nil, err
	}
	if m.loop, err = newLoop(m); err != nil {
		return nil, err
	}
	role, err := pki.ParseRole(m.ident.Role)
	if err != nil {
		return nil, err
	}
	m.core = decide.New(decide.Config{ID: m.id, Role: role, Inc: cfg.Dir.Inc, Boot: cfg.Dir.Boot, Version: cfg.Version}, m.now(), new(state.State))
	if m.ep = cfg.Endpoint; m.ep == nil {
		if m.ep, err = link.Listen(link.Config{Listen: addrs, Log: m.log}); err != nil {
			return nil, err
		}
		m.ownEP = true
	}
	if err := m.open(link.Peer{ID: m.id, Name: m.ident.Name, Role: role, Addrs: addrs, ReachedAt: public}); err != nil {
		if m.ownEP {
			m.ep.Close()
		}
		return nil, err
	}
	return m, nil
}

// SetLocal replaces Local; before Run.
func (m *Member) SetLocal(l Local) { m.local = l }

func (m *Member) open(self link.Peer) error {
	var err error
	m.mesh, err = m.ep.AddCluster(link.ClusterIdentity{
		ClusterID: m.ident.ClusterID, Self: self, Incarnation: m.cfg.Dir.Inc,
		Certificate: m.identity.Load().TLS(),
		Verify:      m.verify,
		OnSecondRun: func(err error) { m.fatal(err) },
		OnRemoved:   func() { m.fatal(m.RecordRemoval()) },
	})
	if err != nil {
		return err
	}
	m.openFormer(m.mesh.Self())
	m.known = m.cfg.Dir.Peers()
	for _, p := range m.known {
		m.asOf = max(m.asOf, p.AsOf)
	}
	m.setPeers(m.known)
	dir := filepath.Join(m.cfg.Dir.Path, "raft")
	if err := m.cfg.Dir.checkLog(); err != nil {
		m.mesh.Close()
		return err
	}
	m.group, err = raft.Open(raft.Config{Dir: dir, ClusterID: m.ident.ClusterID, ServerID: m.serverID, FSM: machine{m.loop}, Stream: &stream{m: m, l: m.mesh.Listener(link.Raft, nil)},
		Log: m.log, Ballast: m.cfg.Ballast, Slow: m.cfg.Slow, Probe: func() []byte { return (&state.Command{Nop: &state.Nop{}}).Encode() }, Check: m.cfg.check,
		HeartbeatTimeout: raftTimeout, CommitTimeout: commitTimeout, Beat: &m.beat, Heir: m.place.Heir, OnState: m.onState, OnAlarm: m.onAlarm, OnFatal: m.logFailed, Held: heldBy(m.known), Patience: m.patience})
	if err != nil {
		m.mesh.Close()
		return err
	}
	if err := m.cfg.Dir.logBegun(); err != nil {
		m.mesh.Close()
		return errors.Join(err, m.group.Close())
	}
	m.relay = raft.NewPatientRelay(func(ctx context.Context, serverID string) (net.Conn, error) { return m.dial(ctx, serverID, link.Relay) }, m.patience)
	m.proposer = raft.NewProposer(m.group, m.relay, encodeResult)
	return nil
}

// patience is for how long other members' answers and connections are waited for over TCP. Until the log has told the profile it may be the slowest.
func (m *Member) patience() (call, dial time.Duration) {
	if t := m.timing.Load(); t != nil {
		return t.Call(), t.Dial()
	}
	t, _ := cluster.Profile("wan")
	return t.Call(), t.Dial()
}

func encodeResult(v any) ([]byte, error) {
	switch v := v.(type) {
	case state.Outcome:
		return state.EncodeOutcome(v), nil
	case error:
		return nil, v
	}
	return nil, fmt.Errorf("cannot encode a result of type %T", v)
}

// now is CLOCK_BOOTTIME.
func (m *Member) now() cluster.Instant { return boottime.Now() }

func (m *Member) wall() int64 { return m.cfg.Wall().UnixMilli() }

// ours is the wall clock, as it was read just now, minus CLOCK_BOOTTIME.
func (m *Member) ours(wall int64) time.Duration {
	return time.Duration(wall)*time.Millisecond - time.Duration(m.now())
}

// verify says who presents a certificate. One that has not begun yet or is over by the wall clock is accepted if it is valid by one of two other
// clocks: the wall clock as it was when this daemon started, gone on with CLOCK_BOOTTIME, for a clock that was set since; or the time that the log has
// seen last, for a machine that starts with a wrong one. The newest certificate that the log names for a member is accepted at any time. Neither a wrong
// clock nor an expiry must keep members from each other.
func (m *Member) verify(chain []*x509.Certificate) (link.Peer, error) {
	steady := m.startWall.Add(m.now().Sub(m.startAt))
	var first error
	for _, at := range []time.Time{m.cfg.Wall(), steady, time.UnixMilli(m.logTime.Load())} {
		v := &pki.Verifier{ClusterID: m.ident.ClusterID, Roots: m.cfg.Dir.PKI.CAs, Now: func() time.Time { return at }, Known: m.serialOf}
		s, err := v.Verify(chain)
		if err == nil || !errors.Is(err, pki.ErrExpired) {
			return link.Peer{ID: s.ID, Name: s.Name, Role: s.Role}, err
		}
		if first == nil {
			first = err
		}
	}
	return link.Peer{}, first
}

// serialOf is that of the newest certificate that the log names for a member.
func (m *Member) serialOf(s pki.Subject) string {
	if s.Role == cluster.RoleGuest {
		return m.guest(s.ID).Serial
	}
	m.peersMu.Lock()
	defer m.peersMu.Unlock()
	return m.serials[s.ID]
}

func (m *Member) fatal(err error) {
	select {
	case m.fail <- err:
	default:
	}
}

// Run takes part in the cluster until ctx ends or something fails beyond which it is not safe to go on.
func (m *Member) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	m.ctx = ctx
	g, gctx := errgroup.WithContext(ctx)
	if m.ownEP {
		g.Go(func() error { return m.ep.Run(gctx) })
	}
	m.mesh.Receive(m.loop.receive)
	m.serveJoin()
	loopCtx, stopLoop := context.WithCancel(context.WithoutCancel(ctx))
	defer stopLoop()
	loopDone := make(chan struct{})
	go func() { defer close(loopDone); m.loop.run(loopCtx) }()
	g.Go(func() error {
		defer stopLoop() // after Raft, which waits for the loop
		return m.group.Run(gctx)
	})
	g.Go(func() error { return m.serveRelay(gctx) })
	g.Go(func() error { return m.keepRoster(gctx) })
	g.Go(func() error { return m.settleMoves(gctx) })
	g.Go(func() error { return m.keepPast(gctx) })
	g.Go(func() error { return m.health.run(gctx) })
	g.Go(func() error { return m.probeConnections(gctx) })
	g.Go(func() error { return m.place.run(gctx) })
	g.Go(func() error { return m.spread(gctx) })
	g.Go(func() error { return m.serveRenewals(gctx) })
	g.Go(func() error { return m.keepCert(gctx) })
	g.Go(func() error {
		select {
		case err := <-m.fail:
			return err
		case <-gctx.Done():
			return nil
		}
	})
	err := g.Wait()
	stopLoop()
	<-loopDone
	if m.leaving {
		_ = m.RecordRemoval() // also if it is stopped before removedStays has passed
	}
	m.relay.Close()
	m.mesh.Receive(nil)
	m.mesh.Close()
	for _, f := range m.former {
		f.Close()
	}
	if errors.Is(err, context.Canceled) {
		err = nil
	}
	m.finishSaving(m.saveTimeout(err))
	return err
}

// On runs f on the loop with the core, for those who read the state or hand in events.
func (m *Member) On(f func(*decide.Core)) error { return m.loop.call(func() { f(m.core) }) }

// Step gives an event to the core. The events of one goroutine reach it in the order in which they are given. It may wait for the loop, and must
// not be called on it.
func (m *Member) Step(ev decide.Event) { m.loop.post(func() { m.loop.step(ev) }, false) }

// StepNow gives an event to the core after the one at hand; only on the loop, that is from Local.Do.
func (m *Member) StepNow(ev decide.Event) { m.loop.own = append(m.loop.own, ev) }

// StateNow is what the group has agreed on; only on the loop, that is from Local.
func (m *Member) StateNow() *state.State { return m.core.State() }

// Now is CLOCK_BOOTTIME as the core sees it.
func (m *Member) Now() cluster.Instant { return m.now() }

// Mesh is the member's links.
func (m *Member) Mesh() *link.Mesh { return m.mesh }

// Group is the member's part of the Raft group.
func (m *Member) Group() *raft.Group { return m.group }

// Dir is the member's state directory.
func (m *Member) Dir() *Dir { return m.cfg.Dir }

// Commit has a command committed, wherever the leader is, and answers what it came to. A refusal by the state is in the Outcome; an error means that the
// command was not, or, for raft.ErrUnknownOutcome, may have been, committed. It waits until this member has applied the command, so that the caller reads its own write.
func (m *Member) Commit(ctx context.Context, cmd *state.Command) (state.Outcome, error) {
	cmd.At = m.wall()
	o, err := m.commit(ctx, cmd)
	if err == nil && cmd.Nop == nil && cmd.Ticket == nil { // the other site must not wait for a slow disk here
		m.awaitApplied(ctx, o.Index)
	}
	return o, err
}

// CommitSettled is like Commit, but leaves that wait to its caller. If the leader changes during the commit, it waits for the next leader and finds out what happened to the command.
func (m *Member) CommitSettled(ctx context.Context, cmd *state.Command) (state.Outcome, error) {
	cmd.At = m.wall()
	return outcomeOf(m.proposer.ProposeSettled(ctx, cmd.Encode(), (&state.Command{Nop: &state.Nop{}}).Encode()))
}

func (m *Member) commit(ctx context.Context, cmd *state.Command) (state.Outcome, error) {
	return outcomeOf(m.proposer.Propose(ctx, cmd.Encode()))
}

func outcomeOf(b []byte, index uint64, err error) (state.Outcome, error) {
	if err != nil {
		return state.Outcome{Result: lock.Unknown}, err
	}
	o, err := state.DecodeOutcome(b)
	o.Index = index
	return o, err
}

func (m *Member) kick() {
	if err := m.group.Kick(); err != nil {
		m.log.Debug("kick", "err", err)
	}
}

func (m *Member) transfer(serverID string) {
	ctx, cancel := context.WithTimeout(m.ctx, 2*time.Second)
	defer cancel()
	if err := m.group.TransferTo(ctx, serverID); err != nil {
		m.log.Warn("cannot transfer Raft leadership", "to", serverID, "err", err)
	}
}

// onState follows the leadership. A new leader coordinates only after it has applied everything that was committed before.
func (m *Member) onState(s raft.State) {
	go func() {
		if s.Mine {
			ctx, cancel := context.WithTimeout(m.ctx, 2*time.Second)
			err := m.group.Barrier(ctx)
			cancel()
			if err != nil {
				m.log.Info("elected leader, but cannot catch up with the log", "err", err)
			}
		}
		m.loop.post(func() { m.updateLeader(s) }, false)
	}()
}

// updateLeader runs on the loop after Raft has reported s. Reports can arrive in any order, so it uses the newest one.
// The core gets the leader's name in Raft, and finds the member when the log names it.
func (m *Member) updateLeader(s raft.State) {
	now := m.group.Reported()
	if s.Mine {
		m.caughtUpIn = max(m.caughtUpIn, s.Term)
	}
	if now.Mine && now.Term != m.caughtUpIn {
		now = raft.State{} // the report of this term follows its barrier
	}
	m.leading.Store(now.Mine)
	m.loop.step(decide.Leadership{ServerID: now.Leader, Mine: now.Mine})
}

func (m *Member) onAlarm(a raft.Alarm) {
	switch a.Kind {
	case raft.AlarmStalled:
		m.needs.locked(func() { m.needs.stalledSince = time.Now() })
	case raft.AlarmRecovered:
		m.needs.locked(func() { m.needs.stalledSince = time.Time{} })
		m.diskHung.Store(false)
	case raft.AlarmHopeless:
		m.diskHung.Store(true)
	}
	if a.Member != "" {
		name := cluster.ServerName(a.Member)
		a.Text, a.Member = strings.ReplaceAll(a.Text, a.Member, name), name
	}
	m.log.Warn(a.Text, "alarm", string(a.Kind))
	if m.cfg.OnAlarm != nil {
		m.cfg.OnAlarm(a)
	}
}

// applied runs on the loop after each command.
func (m *Member) applied(index uint64, cmd *state.Command, o state.Outcome) {
	if cmd.At != 0 {
		m.logTime.Store(cmd.At)
	}
	if cmd.Nop == nil {
		m.tellFollowers()
	}
	if cmd.Pin != nil {
		m.followTiming()
	}
	m.local.Applied(index, cmd, o)
	m.lastApplied.Store(index)
}

// tellFollowers has a leader tell the others how far the log is committed: what was is something that they act on.
func (m *Member) tellFollowers() {
	if !m.leading.Load() {
		return
	}
	select {
	case m.committed <- struct{}{}:
	default:
	}
}

// stream is the Raft transport over the links, by server id.
type stream struct {
	m *Member
	l net.Listener
}

func (s *stream) Dial(address hraft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return s.m.dial(ctx, string(address), link.Raft)
}

func (s *stream) Accept() (net.Conn, error) { return s.l.Accept() }
func (s *stream) Close() error              { return s.l.Close() }
func (s *stream) Addr() net.Addr            { return serverAddr(s.m.serverID) }

type serverAddr string

func (serverAddr) Network() string  { return "hanode" }
func (a serverAddr) String() string { return string(a) }

func (m *Member) dial(ctx context.Context, serverID string, ch link.Channel) (net.Conn, error) {
	m.peersMu.Lock()
	id, ok := m.byName[serverID]
	m.peersMu.Unlock()
	if !ok {
		return nil, fmt.Errorf("the address of %s is not known yet", serverID)
	}
	return m.mesh.Dial(ctx, id, ch)
}

// Drops counts the frames that the loop did not take in time, and those that could not be read.
func (m *Member) Drops() (dropped, malformed uint64) { return m.loop.drops.Load(), m.malformed.Load() }

// Dial opens a connection to a member by its node id.
func (m *Member) Dial(ctx context.Context, to cluster.NodeID, ch link.Channel) (net.Conn, error) {
	return m.mesh.Dial(ctx, to, ch)
}

func (m *Member) serveRelay(ctx context.Context) error {
	l := m.mesh.Listener(link.Relay, nil)
	stop := context.AfterFunc(ctx, func() { l.Close() })
	defer stop()
	var wg sync.WaitGroup
	defer wg.Wait()
	for {
		c, err := l.Accept()
		if err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return fmt.Errorf("cannot accept relayed commands: %w", err)
		}
		wg.Add(1)
		go func() {
			defer wg.Done()
			if err := m.proposer.ServeConnFor(ctx, c, mayPropose(c)); err != nil && ctx.Err() == nil {
				m.log.Debug("relay", "err", err)
			}
		}()
	}
}

// mayPropose is what the member at the other end of c may have committed.
func mayPropose(c net.Conn) func([]byte) error {
	p, ok := link.PeerOf(c)
	return func(b []byte) error {
		cmd, err := state.Decode(b)
		switch {
		case !ok:
			return errors.New("the peer is not authenticated")
		case err != nil || p.Role != cluster.RoleWitness:
			return err
		}
		return state.FromWitness(cmd, p.Name)
	}
}
