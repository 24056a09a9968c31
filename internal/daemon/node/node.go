// Package node is a node's daemon: the only room where the domains meet. It gives the deciding core (through internal/daemon/member) the means of
// this machine: addresses and gate (netid), processes and checks (failover), the guard, and the operator's interface (internal/api).
//
// New builds everything in the order of dependence and reads like the architecture; Run runs it. Before the log admits this run, everything
// that an earlier run left here is stopped (rule V0).
package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/notify"
	"github.com/hanode/hanode/failover/supervise"
	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/base/smallfile"
	"github.com/hanode/hanode/internal/daemon/data"
	"github.com/hanode/hanode/internal/daemon/guard"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/internal/daemon/operate"
	"github.com/hanode/hanode/internal/daemon/site"
	"github.com/hanode/hanode/internal/daemon/status"
	"github.com/hanode/hanode/internal/daemon/tickets"
	"github.com/hanode/hanode/netid/conns"
	"github.com/hanode/hanode/netid/gate"
	"github.com/hanode/hanode/netid/vip"
)

// Config says how a node runs.
type Config struct {
	DataDir string
	Socket  string
	Group   string // of the operators on the socket
	Version string
	Metrics string // loopback address on which HTTP serves the figures for Prometheus; "": the socket only
	Health  string // address on which HTTP answers load balancers and monitoring, read-only; "": none
	Log     *slog.Logger
	// GateForm forces a form of the kernel's gate; empty: the best that works.
	GateForm gate.Form
	// NoTracker follows processes without eBPF, as on a kernel that lacks it; for tests.
	NoTracker bool
	// Output receives what the services' processes print; nil: the log.
	Output func(service, process string, line []byte)
	// AfterRemoval runs last on a removed node, while the locked state directory still keeps Wipe waiting. It may be nil.
	AfterRemoval func()
	// Simulation replaces the machine. It is nil in production.
	Simulation *Simulation
}

// Node is a node's daemon. Its parts are split by who writes them.
type Node struct {
	cfg Config
	log *slog.Logger
	dir *member.Dir
	m   *member.Member // Raft, links and the deciding core

	host
	life
	signals
	roster
	fencing

	logStall   logStall
	late       *rt.Histogram // of the loop's timer
	metrics    *metrics
	operator   *operate.Backend // answers people
	moves      *status.Moves
	incidents  *status.Incidents
	conscience conscience
	alerts     *notify.Notifier // keeps the alarms that stand, and tells people of them
	orders     orders
	news       news
	events     recentEvents
	conns      *conns.Exchange // clients hear of a takeover by it
	sites      *site.Sites     // clusters at other places
	tickets    *tickets.Keeper // which site may serve
}

// host is what a node uses of its machine. New opens it; the guard is another one when it has ended.
type host struct {
	rt    rt.Report
	root  *cgroup.Root
	gate  Gate
	vips  Addresses
	guard atomic.Pointer[guard.Guard]
	lease atomic.Int64 // the TTL when the shutdown began: the guard may need that long to exit

	cgroupFault atomic.Value // string: why no process could be started now

	escapes   escapes
	trackOnce sync.Once
	untracked error // see whyUntracked

	pingGuardEvery time.Duration // for tests; 0: guardTime
	openWatchdog   func(path string, timeout time.Duration) (device watchdogDevice, actual time.Duration, err error)
}

// life is from when and until when the daemon runs. Run writes it.
type life struct {
	begun cluster.Instant
	run   *errgroup.Group    // its goroutines
	ctx   context.Context    // of them
	stop  context.CancelFunc // ends the daemon in good order
	again atomic.Bool        // and then it starts anew

	removal atomic.Pointer[error] // what the process exits with after this node has left its cluster

	reverted revertedChanges // used only by compareSites

	admitted atomic.Bool // the log has admitted this run, so further commands are news
}

// signals wake the goroutines that do what the loop must not wait for.
type signals struct {
	urgent       chan struct{} // the log has admitted this run
	announceNow  chan struct{}
	reconcileNow chan struct{}
	recheckNow   chan struct{} // the last verification of a standby may be outdated
	lookNow      chan struct{} // a service has failed here
	recordNow    chan struct{} // events may be waiting for the log
	recording    chan struct{} // holds those that tell the log of a time line
}

// wake wakes whoever waits for a signal, now or when he looks next.
func wake(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

func newSignals() signals {
	return signals{urgent: make(chan struct{}, 1), announceNow: make(chan struct{}, 1), reconcileNow: make(chan struct{}, 1), recheckNow: make(chan struct{}, 1), lookNow: make(chan struct{}, 1), recordNow: make(chan struct{}, 1), recording: make(chan struct{}, 8)}
}

// New opens everything. It must be called on a fresh process: it makes the process punctual (locked memory here, real-time scheduling when Run has begun).
func New(cfg Config) (_ *Node, err error) {
	n := &Node{cfg: cfg, log: cfg.Log, signals: newSignals(), roster: newRoster(), orders: orders{wait: map[uint64]chan decide.OrderDone{}}, news: news{ch: make(chan struct{})}}
	n.late = rt.NewHistogram(lateWindow)
	n.begun = rt.Now()
	n.openWatchdog = openWatchdog
	if err := checkMetrics(cfg.Metrics); err != nil {
		return nil, err
	}
	n.conns = n.newExchange()
	if n.dir, err = member.OpenDir(cfg.DataDir); err != nil {
		return nil, err
	}
	n.moves = status.OpenMoves(n.dir.Path)
	defer func() {
		if err != nil {
			n.close()
		}
	}()
	n.alerts = notify.New(notify.Config{Cluster: n.dir.Identity.Cluster, Node: n.dir.Identity.Name, Now: rt.Now, Log: cfg.Log, Exec: launch.Do, Broken: n.alertBroken, Folds: true})
	n.incidents = n.openIncidents()
	newMember := member.New
	if sim := cfg.Simulation; sim != nil {
		n.root, n.gate, n.vips, newMember = sim.Cgroups, sim.Gate, sim.Addresses, sim.NewMember
		n.trackOnce.Do(func() {}) // no process can leave its cgroup
	} else if err := n.openHost(); err != nil {
		return nil, err
	}
	if n.m, err = newMember(member.Config{Dir: n.dir, Local: n, Version: cfg.Version, Log: n.log, OnAlarm: n.onRaftAlarm, Slow: member.FaultDisk(n.log), Lateness: n.late, OnRenewed: func(d time.Duration) { n.metrics.renew.Observe(d.Seconds()) },
		OnLate: n.onLate, Note: n.conscience.note, Realtime: n.rt.Realtime(), EBPF: func() bool { return n.gate.Form() != gate.NFT }}); err != nil {
		return nil, err
	}
	n.news.stopped = n.m.Stopped
	n.openSites()
	n.operator = n.newOperator()
	n.metrics = newMetrics(n)
	return n, nil
}

// openHost opens the cgroups, the gate and the addresses, and prepares real-time scheduling.
func (n *Node) openHost() (err error) {
	if err := cgroup.EnterSubgroup(); err != nil {
		n.log.Warn("services cannot have limits of their own", "why", err)
	}
	if n.root, err = cgroup.Open(cgroup.Options{Name: n.dir.Identity.Name}); err != nil {
		return err
	}
	if n.gate, err = gate.Open(gate.Config{Form: n.cfg.GateForm, Name: n.dir.Identity.NodeID, Log: n.log}); err != nil {
		return fmt.Errorf("this node cannot run services safely: %w", err)
	}
	vips, err := vip.New(vip.Config{Log: n.log, StateDir: n.dir.Path, OnEvent: n.onVIP, MayServe: n.mayServe})
	if err != nil {
		return err
	}
	n.vips = vips
	// Two threads at a time are enough for what a daemon does, and leave the other processors to the services, however much there is to compute. With one alone, a page of the
	// Raft log that a hanging disk does not deliver, or a long answer to an operator, would stop the renewals of the leases as well; an idle daemon costs the same.
	// Prepare lowers the number on a machine with one CPU.
	runtime.GOMAXPROCS(2)
	n.rt = rt.Prepare(rt.Daemon())
	if e := errors.Join(n.rt.Sched, n.rt.Memory); e != nil {
		n.raise(alarm.NotRealtime, n.dir.Identity.Name, e)
	}
	if n.rt.OOM != nil {
		n.log.Info("cannot protect the daemon from the OOM killer", "err", n.rt.OOM)
	}
	return nil
}

// lateWindow is over what time the loop's lateness is counted.
const lateWindow = 5 * time.Minute

func (n *Node) close() {
	n.escapes.close()
	if n.vips != nil {
		n.vips.Close()
	}
	if n.root != nil {
		n.root.Close()
	}
	if n.cfg.AfterRemoval != nil && n.dir.WasRemoved() {
		n.cfg.AfterRemoval()
	}
	n.dir.Close()
}

// cleanTimeout bounds how long a start waits for what an earlier run left behind to end.
const cleanTimeout = 20 * time.Second

// clean stops what an earlier run left on this machine: its gate is shut since Open; now its guard, processes and addresses go.
func (n *Node) clean(ctx context.Context) error {
	if n.simulated() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, cleanTimeout)
	defer cancel()
	var earlier []string
	file := filepath.Join(n.dir.Path, "cgroup")
	if b, err := os.ReadFile(file); err == nil && len(b) > 0 {
		earlier = append(earlier, string(b))
	}
	if err := supervise.CleanPrevious(ctx, n.root, earlier...); err != nil {
		return fmt.Errorf("cannot stop the processes left by the previous run of hanode: %w", err)
	}
	if err := data.CleanMounts(n.dir.Path, n.log); err != nil {
		return err
	}
	if err := smallfile.Update(file, []byte(n.root.Path())); err != nil {
		return fmt.Errorf("cannot save the cgroup path: %w", err)
	}
	return n.vips.Clean(ctx)
}

// Run takes part in the cluster until ctx ends, or until it is not safe to go on. It leaves nothing behind.
func (n *Node) Run(ctx context.Context) error {
	defer n.close()
	if err := n.clean(context.WithoutCancel(ctx)); err != nil { // an early SIGTERM must not leave the previous run's addresses behind
		return err
	}
	if err := n.openLedger(); err != nil {
		return err
	}
	defer n.closeLedger()
	// Two contexts: services and links go on while the services are handed over at the end.
	ctx, n.stop = context.WithCancel(ctx)
	defer n.stop()
	inner, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	g, gctx := errgroup.WithContext(inner)
	n.run, n.ctx = g, gctx
	if err := n.startGuard(); err != nil {
		return err
	}
	n.m.Mesh().HandOver(n.takeStream)
	if !n.simulated() {
		g.Go(func() error { return launch.KeepNursery(gctx, n.log) })
		g.Go(func() error { return n.notifySystemd(ctx, gctx) })
		for _, part := range []func(context.Context) error{n.conns.Run, n.watchEscapes, n.watchOldCode, n.watchDeadMounts, n.hurry} {
			g.Go(func() error { return part(gctx) })
		}
	}
	for _, part := range []func(context.Context) error{
		n.gate.Run, n.vips.Run, n.announcer, // addresses
		n.reconcile, n.tendServices, n.lookAround, // services
		n.serveOperator, n.serveMetrics, n.serveHealth, n.saveStatus, n.alerts.Run, n.keepAppointments, // people and programs
		n.watchHealth, n.watchNeeds, n.keepVerifying, n.keepRechecking, n.examine, n.watchLogStall, // this node itself
		n.keepJobs,                                                            // drills and backups
		n.sites.Run, n.tickets.Run, n.copySpecs, n.watchSites, n.compareSites, // other sites
		n.watchFencing, n.feedWatchdog, // power
		n.recordEvents,
		n.keepArchives,
		n.operator.History.RecordAvailability,
		n.m.Run,
	} {
		g.Go(func() error { return part(gctx) })
	}
	g.Go(func() error {
		select {
		case <-ctx.Done():
			n.handOver()
			n.reportCleanup()
			n.restAll(gctx, n.list()) // what nobody takes ends in good order, under its lease
			n.keepStatus(gctx)
			n.m.Shutdown(gctx)
			stop()
		case <-gctx.Done():
		}
		return nil
	})
	err := g.Wait()
	if e := n.gate.Shutdown(); e != nil {
		n.log.Warn("packet gate error", "err", e)
	}
	if errors.Is(err, context.Canceled) {
		err = nil
	}
	return err
}

// notifySystemd reports to systemd until a shutdown begins, or until the daemon's parts end after a fatal error.
func (n *Node) notifySystemd(shutdown, parts context.Context) error {
	ctx, end := context.WithCancelCause(parts)
	defer end(nil)
	defer context.AfterFunc(shutdown, func() {
		if n.WantsRestart() {
			end(member.ErrRestartsInPlace)
		}
		end(nil)
	})()
	return member.Notify(ctx, n.cfg.Socket, n.m)
}

// startsWithin is how long a start is believed to take. A member that has not been admitted by then waits for others, and has no more to compute.
const startsWithin = 3 * time.Second

// hurry takes the real-time class as soon as anything depends on this daemon. What it computes before, a machine with few processors owes to its services and
// their clients.
func (n *Node) hurry(ctx context.Context) error {
	late := time.NewTimer(startsWithin)
	defer late.Stop()
	select {
	case <-ctx.Done():
		return nil
	case <-n.urgent:
	case <-late.C:
	}
	if n.rt.Sched != nil {
		return nil
	}
	if err := rt.Hurry(rt.Priority); err != nil {
		n.raise(alarm.NotHurried, n.dir.Identity.Name, err)
	}
	return nil
}

// takeStream gives a connection to the data that it is for.
func (n *Node) takeStream(r link.Raw) error {
	s := n.byNo(r.Service)
	if s == nil || s.vol == nil {
		return data.ErrNotServed
	}
	return s.vol.Take(r)
}

func (n *Node) announcer(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-n.announceNow:
			n.vips.Announce()
		}
	}
}
