package service

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/agent"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/supervise"
	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/base/page"
)

// World is what a service needs of its node.
type World struct {
	Node string // its name
	Log  *slog.Logger
	Now  func() cluster.Instant
	Turn func() <-chan struct{} // closed when the process next wakes up anyway

	Step      func(decide.Event)                                            // hands an event to the core
	StepNow   func(decide.Event)                                            // does so on the loop
	OnLoop    func(func())                                                  // runs on the loop, where the page is written
	Record    func(service string, d state.Decision)                        // adds steps to the service's last decision in the log
	MoveOf    func(context.Context, cluster.ServiceNo, cluster.Epoch) *Move // what the log says of the move that made an epoch; nil: nothing
	ArrivedAt func(service string, e cluster.Epoch) string                  // this site's name if HasArrived; else ""
	IsStopped func(cluster.ServiceNo) bool                                  // by order of an operator
	IsServed  func(cluster.ServiceNo) bool                                  // a node of this site reports that it serves clients; may be nil
	Barred    func(cluster.ServiceNo) string                                // see decide.Core.Barred

	Event func(state.Event) // adds to the cluster's events, without blocking; may be nil

	Restarting func(spec *cluster.ServiceSpec, why string) // reports a restart of the active service after a failure, without blocking; may be nil

	Residue     Residue // nil: no service has lasting effects
	Gate        Gate
	Addresses   AddressKeeper
	Sever       func([]netip.Addr) (int, error) // destroys the sockets on addresses
	TellClients func(*Runner)                   // tells the clients of the previous tenure that it is over; nil: nobody does
	Look        func()                          // tells the guard that a page has changed its state

	Env    func(*cluster.ServiceSpec) []string        // what the processes find in their environment
	Output func(service, process string, line []byte) // receives what the processes print
	Raise  func(k *alarm.Kind, object string, words ...any)
	Clear  func(k *alarm.Kind, object string)

	// Supervise replaces supervise.New in tests in simulated time. It is nil in production.
	Supervise func(supervise.Config) Supervisor

	run func(context.Context, launch.Program) error // runs the program of a hook; nil: launch.Succeed
}

// Runner runs one service on this node. One goroutine carries out the orders of the core, one after the other. The parts of it are split by who writes them.
type Runner struct {
	No        cluster.ServiceNo // this and the next five never change
	Name      string
	Addresses []netip.Addr
	Group     *cgroup.Group // of its processes
	Units     *cgroup.Group // of those that systemd runs; nil: there are none
	Page      *page.Writer  // its deadline page, which is written on the loop

	w     World
	procs Supervisor
	data  Data // nil: it has neither volumes nor regions

	replicator Replicator // nil: it has no replication block

	wishes
	tenure
	queue
	course
	ending
	Needs   Needs
	reports reports
	offer   offer

	telling sync.Mutex // one tells the core at a time
	mu      sync.Mutex // of what follows
	condition
	timeline

	checkFailed atomic.Bool // a check was the first to find a failure on the active node, and the service has not been ready since
}

// wishes is what the spec and the operators want of the service. The node writes it, and the runner when it has exchanged the processes.
type wishes struct {
	terms     atomic.Pointer[cluster.ServiceSpec] // replaced whole, never changed: see Spec
	next      atomic.Pointer[cluster.ServiceSpec] // that the runner is to take over; nil: it has the newest
	paused    atomic.Pointer[[]state.CheckPause]
	rewinding atomic.Bool   // see NoteRewind
	rechecks  chan struct{} // the checks of the spec have changed
	probeNow  chan struct{} // the processes have just been started
}

// course is how far the runner is. Its own goroutine writes it.
type course struct {
	dormant   atomic.Bool   // the standby was not started, because the service is stopped
	halted    atomic.Bool   // the processes were stopped by order, or are being so
	opening   atomic.Bool   // a tenure is beginning, so the processes of a hot standby may still have their old role
	starting  atomic.Bool   // a start or promotion of the processes is in progress, including its after-start hooks
	cycling   atomic.Bool   // the processes of the active node are being stopped for a restart
	restarted atomic.Uint64 // counts the orders to restart that were carried out, well or not
	life      atomic.Uint64 // counts the starts of the processes, for the checks
	rested    atomic.Int64  // Instant at which the service began to stop under its lease; 0: it did not
	arrival   []string      // see arrivalEnv; nil once the hooks after-site have run
	hooksRan  atomic.Bool   // a hook has run in the service's cgroup, and may have left processes there
	marking   sync.Mutex    // held while a bookmark is set
	unclaimed bool          // the last attempt to assign the addresses failed, or its before-announce hook did
	inTenure  bool          // startTenure has run, and endTenure has not
	prepared  bool          // prepare has begun, and neither the end nor restore has followed
}

// condition is how the service is. The runner, the supervisor and the checks write it.
type condition struct {
	health   healthState
	outage   outage
	trial    trial
	checks   map[string]agent.Status
	restarts []time.Time // for failed checks, of late
	asked    uint64      // restarted when the last restart for a failed check is done
	gaveUpAt time.Time
}

// Config says which service is to run here, and on what.
type Config struct {
	No           cluster.ServiceNo
	Spec         cluster.ServiceSpec
	PausedChecks []state.CheckPause
	Incarnation  cluster.Incarnation // of this run of the node
	Group        *cgroup.Group       // for its processes
	Supervisor   Supervisor          // for tests in simulated time; nil: failover/supervise runs the processes
	World
}

// New makes what runs a service. Nothing runs before Run; a caller that does not come to that calls Discard.
func New(c Config) (*Runner, error) {
	s := &Runner{No: c.No, Name: c.Spec.Name, Addresses: addressesOf(&c.Spec), Group: c.Group, w: c.World}
	if s.w.run == nil {
		s.w.run = launch.Succeed
	}
	s.orders, s.rechecks = make(chan any, 64), make(chan struct{}, 1)
	s.probeNow = make(chan struct{}, 1)
	s.shut, s.ended = make(chan struct{}), make(chan struct{})
	s.terms.Store(&c.Spec)
	s.Needs.setFast(c.Spec.DetectsFast())
	s.PauseChecks(c.PausedChecks)
	var err error
	if s.Page, err = page.Create(s.Name); err != nil {
		return nil, err
	}
	s.Page.SetIncarnation(c.Incarnation)
	s.Page.Set(0, 0, page.Standby)
	if c.Supervisor == nil {
		sup, err := s.supervisor(&c.Spec)
		if err != nil {
			s.Page.Close()
			return nil, err
		}
		c.Supervisor = sup
		if real, ok := sup.(*supervise.Supervisor); ok {
			s.Units = real.Units()
			s.reports.by.Store(real)
		}
	}
	s.procs = newCrew(c.Supervisor)
	s.tendUnits() // before the first report of its health
	s.orders <- orderStandby{}
	return s, nil
}

// UseData gives the service its volumes and regions, before Run.
func (s *Runner) UseData(d Data) { s.data = d }

// Discard lets go of what New has opened, for a service that never ran.
func (s *Runner) Discard() {
	ended, end := context.WithCancel(context.Background())
	end()
	_ = s.procs.Run(ended)
	s.Page.Close()
}

// supervisor runs the processes of the service as one spec has them.
func (s *Runner) supervisor(spec *cluster.ServiceSpec) (Supervisor, error) {
	output := func(process string, line []byte) { s.w.Output(s.Name, process, line) }
	cfg := supervise.Config{Service: spec.Name, Specs: spec.Processes, OnFailure: spec.OnFailure, Priority: func() int { return s.Spec().Priority }, Group: s.Group, Page: s.Page.File(),
		Log: s.w.Log, Env: s.w.Env(spec), Hostname: spec.Hostname, Output: output, Events: s.onProcess}
	if s.w.Supervise != nil {
		return s.w.Supervise(cfg), nil
	}
	return supervise.New(cfg)
}

// WaitEnded waits until none of the service's processes is left.
func (s *Runner) WaitEnded(ctx context.Context) error {
	err := s.Group.WaitEmpty(ctx)
	if s.Units != nil {
		err = errors.Join(err, s.Units.WaitEmpty(ctx))
	}
	return err
}

// CgroupIDs are the numbers of the cgroups in which its processes run.
func (s *Runner) CgroupIDs() map[uint64]bool {
	ids := s.Group.IDs()
	if s.Units != nil {
		maps.Copy(ids, s.Units.IDs())
	}
	return ids
}

// addressesOf are the addresses of a service, each once.
func addressesOf(spec *cluster.ServiceSpec) []netip.Addr {
	var out []netip.Addr
	for _, v := range spec.VIPs {
		if !slices.Contains(out, v.Prefix.Addr()) {
			out = append(out, v.Prefix.Addr())
		}
	}
	return out
}

// Spec is what the service is to be now. Changes of policy replace it at any moment: a caller that reads it twice may get two.
func (s *Runner) Spec() *cluster.ServiceSpec { return s.terms.Load() }

// setSpec takes over changes of policy, which need no stop.
func (s *Runner) setSpec(spec cluster.ServiceSpec) {
	old := s.terms.Swap(&spec)
	s.Needs.setFast(spec.DetectsFast())
	s.offer.change(func() {})
	if reflect.DeepEqual(old.Checks, spec.Checks) {
		return
	}
	s.mu.Lock()
	s.checks = nil
	s.beginTrial(old.Checks, spec.Checks)
	s.mu.Unlock()
	select {
	case s.rechecks <- struct{}{}:
	default:
	}
}
