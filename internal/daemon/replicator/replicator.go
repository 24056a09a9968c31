// Package replicator manages the database of a service with a replication block on one node.
//
// One loop observes the database through its driver, asks replication/native what to do, and carries that out. It reports to the
// deciding core with the same events as a volume server, so Degrade, InSync and Grant work as they do for volumes. The service's runner
// starts, stops and fences the database, and calls the methods in lifecycle.go around each start.
package replicator

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/replication/loss"
	"github.com/hanode/hanode/replication/native"
)

// Driver is the contract with a database. replication/postgres documents each method. hosts are the addresses of the primary.
type Driver interface {
	Inspect(ctx context.Context, receipt native.Position) (native.Stored, error)
	Prepare(primary bool, w native.Waits) error
	Observe(context.Context) (native.Sample, error)
	Format(native.Position) string
	Checkpoint(context.Context) error
	ProbeDisk() error // may be called at any time
	Close()

	Promote(ctx context.Context, standbys cluster.MemberSet) error
	Serve(ctx context.Context, tenure cluster.Epoch, standbys cluster.MemberSet) error
	WaitFor(context.Context, native.Waits) error
	Barrier(context.Context) (native.Position, error)

	Compare(ctx context.Context, hosts []string, local bool) (native.Comparison, error)
	Follow(ctx context.Context, hosts []string, tenure cluster.Epoch) error
	Release(context.Context) error

	Divergent() ([]native.Divergent, error)
	Clone(ctx context.Context, hosts []string) error
	Install(keep bool) error
}

// Rewinder is a Driver that can report native.Diverged.
type Rewinder interface {
	SaveDivergent(ctx context.Context, fork native.Position) error
	PrepareRewind(ctx context.Context, hosts []string) error
	Rewind(ctx context.Context, hosts []string) error
}

// Informant is a Driver that answers the drivers of other nodes. Peer may be called at any time.
type Informant interface {
	Peer(context.Context) native.Peer
}

// Runner is the part of service.Runner that the replicator uses.
type Runner interface {
	Spec() *cluster.ServiceSpec
	Tenure() cluster.Epoch
	DatabaseStopped() bool
	StartStandby()
	StopStandby(context.Context) error
}

// Config is one service on one node.
type Config struct {
	No          cluster.ServiceNo
	Node        string
	ReceiptFile string
	Driver      Driver
	Runner      Runner
	Log         *slog.Logger

	Step      func(decide.Event)
	ReportSeq func() uint64                   // see decide.OwnReplica
	Hosts     func(cluster.MemberNo) []string // the IP addresses of a node
	Silent    func() cluster.MemberSet        // the members whose heartbeat is overdue; must not block
	IsServed  func() bool                     // the active node reports that the service is ready
	Raise     func(k *alarm.Kind, object string, words ...any)
	Clear     func(k *alarm.Kind, object string)

	CheckReleased func() error                              // fails while the data directory is in a former volume
	ForceCommand  func(holder cluster.MemberNo) api.Command // promotes this node; holder is 0 if no other node is active
}

// Replicator manages one database.
type Replicator struct {
	Config
	service string
	wake    chan struct{}
	receipt receipt

	// work is the lock of the driver and of the fields up to mu.
	work        chan struct{}
	stored      native.Stored
	inspectErr  error
	inspectedAt time.Time // zero while the database runs, and when stored must be read again
	sample      native.Sample
	observeErr  error
	answeredAt  time.Time // zero: not since the last start
	startedAt   time.Time
	leading     *leading // nil: this node is not active
	following
	reported
	sent map[cluster.MemberNo]cluster.Copy

	mu        sync.Mutex
	facts     decide.Facts
	interrupt context.CancelFunc // cancels a call that waits for another node
	repair    string             // api.DatabaseCloning or api.DatabaseRewinding while the loop does that
	status    api.Replication
	replica   loss.Replica
	freshness native.Freshness
	counted   cluster.MemberSet
	flushed   native.Position // of the primary's last sample; 0 on other nodes
}

// New reads the receipt, and starts nothing.
func New(c Config) *Replicator {
	r := &Replicator{Config: c, service: c.Runner.Spec().Name, wake: make(chan struct{}, 1), work: make(chan struct{}, 1),
		interrupt: func() {}, sent: map[cluster.MemberNo]cluster.Copy{}}
	r.Log = c.Log.With("service", r.service)
	r.replica.Why = "its database has not been examined yet"
	if err := r.receipt.load(c.ReceiptFile); err != nil {
		r.Log.Warn("cannot read the receipt of the database, so its data counts as unknown", "err", err)
	}
	return r
}

// SetFacts takes the log's state of the service. It does not block.
func (r *Replicator) SetFacts(f decide.Facts) {
	r.mu.Lock()
	if f.Grant != r.facts.Grant {
		r.interrupt()
	}
	r.facts = f
	r.mu.Unlock()
	r.hurry()
}

func (r *Replicator) currentFacts() decide.Facts {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.facts
}

// hasScript reports whether N9 applies.
func (r *Replicator) hasScript() bool {
	return r.Runner.Spec().Replication.Engine != cluster.EnginePostgres
}

func (r *Replicator) hurry() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// Run manages the database until ctx ends.
func (r *Replicator) Run(ctx context.Context) {
	var background sync.WaitGroup
	defer background.Wait()
	background.Go(func() {
		save := func() {
			if err := r.receipt.flush(); err != nil {
				r.Log.Debug("cannot save the receipt of the database", "err", err)
			}
		}
		rt.Every(ctx, 2*time.Second, save)
		save()
	})
	background.Go(func() { r.watchDisk(ctx) })
	defer r.Driver.Close()
	for ctx.Err() == nil {
		r.work <- struct{}{}
		wait, steady := r.step(ctx), r.steadyState()
		<-r.work
		if steady != nil {
			r.awaitChange(ctx, steady)
		} else {
			r.awaitTimer(ctx, time.After(wait))
		}
	}
}

// step returns the time until the next one.
func (r *Replicator) step(ctx context.Context) (wait time.Duration) {
	f := r.currentFacts()
	if !f.HasData {
		return standbyPoll
	}
	if r.leading != nil && r.Runner.Tenure() != r.leading.tenure {
		r.leading = nil
	}
	if flag := r.receipt.get().Alone; flag.Obsolete(&f.Facts, f.Self) {
		r.receipt.note(func(x *native.Receipt) { x.Alone = native.Flag{} })
	}
	if r.observe(ctx); r.stored.Served && r.evidence(&f).Judge() == native.Altered { // a later start as a standby would hide it
		r.receipt.note(func(x *native.Receipt) { x.Altered = true })
	}
	if r.leading != nil {
		wait = r.lead(ctx, &f)
	} else {
		wait = r.follow(ctx, &f)
	}
	r.report(&f)
	r.noteFlushed()
	return wait
}

// observe samples a running database, and inspects a stopped one from time to time.
func (r *Replicator) observe(ctx context.Context) {
	if r.Runner.DatabaseStopped() {
		r.sample, r.observeErr = native.Sample{}, errStopped
		if time.Since(r.inspectedAt) >= 3*time.Second {
			r.inspect(ctx)
		}
		return
	}
	r.inspectedAt = time.Time{}
	if r.sample, r.observeErr = r.Driver.Observe(ctx); r.observeErr == nil {
		r.answeredAt, r.stored.Restarted = time.Now(), r.sample.Idle && r.stored.Standby
		standby := r.asStandby && r.leading == nil && !r.sample.Primary
		r.stored.Served = r.stored.Served && !standby
		r.receipt.note(func(x *native.Receipt) {
			x.Position, x.Standby = max(x.Position, r.sample.Stored), x.Standby || standby
		})
	}
}

func (r *Replicator) inspect(ctx context.Context) {
	r.Driver.Close()
	if r.stored, r.inspectErr = (native.Stored{}), r.CheckReleased(); r.inspectErr == nil {
		r.stored, r.inspectErr = r.Driver.Inspect(ctx, r.receipt.get().Position)
	}
	if r.inspectedAt = time.Now(); ctx.Err() != nil {
		r.inspectedAt = time.Time{}
	}
}

func (r *Replicator) evidence(f *decide.Facts) *native.Replica {
	return &native.Replica{Self: f.Self.Member, Lifetime: f.Files, Facts: f.Facts, Receipt: r.receipt.get(), Stored: r.stored}
}

// accept gives the inspected data a new receipt.
func (r *Replicator) accept(f *decide.Facts, tenure cluster.Epoch) error {
	err := r.receipt.store(func(x *native.Receipt) {
		*x = native.Receipt{Lifetime: f.Files, Identity: r.stored.Identity, Tenure: tenure}
	})
	r.stored.Reached = r.stored.Reached || err == nil
	return err
}

// standbys are the service's other nodes.
func standbys(f *decide.Facts) (set cluster.MemberSet) {
	for _, p := range f.Peers {
		set = set.With(p.Member)
	}
	return set.Without(f.Self.Member)
}
