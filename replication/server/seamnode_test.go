package server_test

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/service"
	"github.com/hanode/hanode/internal/base/boottime"
	"github.com/hanode/hanode/internal/base/page"
	"github.com/hanode/hanode/internal/daemon/data"
	"github.com/hanode/hanode/internal/daemon/dispatch"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/internal/sandbox/sim"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/journal/disk"
	"github.com/hanode/hanode/replication/server"
)

const seamService = cluster.ServiceNo(1)

// seamNode is a node's machine: what outlives its daemon.
type seamNode struct {
	s    *seam
	i    int
	no   cluster.MemberNo
	name string
	base string // mnt and back are in it
	pki  string
	id   cluster.NodeID
	run  atomic.Pointer[seamRun] // of the daemon, as last started
	log  server.Tail

	broken, hangs atomic.Int64 // until when its disk fails what is written to journal and state, and lets syncs of the journal hang
}

// seamRun is one run of a node's daemon. Like internal/daemon/node, it only creates the product's Runner and Copy and
// connects them with the core. The simulator's goroutine is its loop.
type seamRun struct {
	n         *seamNode
	inc       cluster.Incarnation
	log       *slog.Logger
	ctx       context.Context // ends with a crash
	cancel    context.CancelFunc
	wg        sync.WaitGroup
	done      chan struct{} // nothing of it is left
	reconcile chan struct{}
	recreate  atomic.Bool // the spec has changed in a way that needs a new Runner
	replacing atomic.Bool // an operator is replacing its replica
	server    atomic.Pointer[server.InProcess]

	mu      sync.Mutex
	service dispatch.Service
	cleanup []func()

	// What the checks have observed. The loop writes it.
	facts  decide.Facts
	active atomic.Bool   // the page says so
	until  atomic.Int64  // the deadline on the page
	tenure atomic.Uint64 // counts how often the page became active
	hurt   atomic.Uint64 // the tenure in which its disk failed
}

func (n *seamNode) start(inc cluster.Incarnation) {
	r := &seamRun{n: n, inc: inc, done: make(chan struct{}), reconcile: make(chan struct{}, 1), log: slog.New(slog.NewTextHandler(&n.log, nil)).With("inc", inc)}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	before := n.run.Swap(r)
	go func() {
		defer close(r.done)
		if before != nil {
			<-before.done // what an earlier run left here ends before anything begins
		}
		r.keepService()
		r.wg.Wait()
		for _, f := range r.cleanup {
			f()
		}
	}()
}

// crash ends the run. The volume server loses its socket first, so that it cannot stop gracefully.
func (r *seamRun) crash() {
	if srv := r.server.Load(); srv != nil {
		srv.Kill()
	}
	r.cancel()
}

func (r *seamRun) atEnd(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cleanup = append(r.cleanup, f)
}

func (r *seamRun) Step(e decide.Event)        { r.n.s.say(r, e, false) }
func (r *seamRun) StepNow(e decide.Event)     { r.n.s.say(r, e, true) }
func (r *seamRun) Go(f func(context.Context)) { r.wg.Go(func() { f(r.ctx) }) }
func (r *seamRun) Mesh() *link.Mesh           { return nil } // launch replaces the dialer

func (r *seamRun) On(f func(*decide.Core)) error {
	done := make(chan struct{})
	r.Step(sim.OnLoop{Run: func(c *decide.Core) {
		defer close(done)
		f(c)
		r.observe()
	}})
	select {
	case <-done:
	case <-r.ctx.Done():
	}
	return r.ctx.Err()
}

func (r *seamRun) Reconcile() {
	select {
	case r.reconcile <- struct{}{}:
	default:
	}
}

func (r *seamRun) Service(cluster.ServiceNo) dispatch.Service {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.service
}

func (r *seamRun) setService(s dispatch.Service) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.service = s
}

// do gives an action of the core to the product, and checks the deadline page around it.
func (r *seamRun) do(a decide.Action) {
	switch a := a.(type) {
	case decide.Joined:
		r.Reconcile()
	case decide.Extend:
		if r.active.Load() && !r.mayAct() {
			r.n.s.mustEnd(r, "a deadline was written after the previous one had passed")
		}
		dispatch.Renewed(r, a)
	case decide.FactsChanged:
		r.facts = a.Facts
	}
	dispatch.Do(r, a)
	now := r.observe()
	if b, ok := a.(decide.Bumped); ok && now.State == page.Active && now.Epoch != b.Epoch {
		r.n.s.violated("fencing", "%s is in epoch %d, and its page gives programs epoch %d", r.n.name, b.Epoch, now.Epoch)
	}
}

// observe reads the page, on the loop.
func (r *seamRun) observe() (now page.Snapshot) {
	if run := r.Service(seamService).Runner; run != nil {
		now = run.Page.Last()
	}
	r.until.Store(int64(now.Deadline))
	if active := now.State == page.Active; r.active.Swap(active) != active && active {
		r.tenure.Add(1)
	}
	return now
}

func (r *seamRun) mayAct() bool { return r.active.Load() && int64(boottime.Now()) < r.until.Load() }

// keepService creates the service when the log has admitted this run, and recreates it on request.
func (r *seamRun) keepService() {
	var stop func()
	tend := time.NewTicker(500 * time.Millisecond)
	defer tend.Stop()
	for {
		run := r.Service(seamService).Runner
		select {
		case <-r.ctx.Done():
			return
		case <-tend.C:
			if run != nil {
				run.Tend(boottime.Now())
			}
		case <-r.reconcile:
			if run == nil {
				stop = r.startService()
			} else if r.recreate.Swap(false) {
				r.stopService(run, stop)
				stop = r.startService()
			}
		}
	}
}

func (r *seamRun) spec() cluster.ServiceSpec {
	s := cluster.ServiceSpec{Name: "db", Run: "active", Processes: []cluster.ProcessSpec{{Name: "app"}}, OnFailure: cluster.OnFailure{Then: "failover"},
		Volumes: []cluster.VolumeSpec{{Name: "data", Path: r.n.base + "/mnt", Backing: r.n.base + "/back", Mode: "sync", JournalSize: 16 << 20}}}
	if r.n.s.memory {
		s.Memories = []cluster.MemorySpec{{Name: seamRegion, Size: seamRegionSize, Checkpoint: "sync"}}
	}
	return s
}

// noGate is the kernel's gate of a service without addresses.
type noGate struct{}

func (noGate) Refresh(cluster.ServiceNo, cluster.Instant) error { return nil }
func (noGate) Close(cluster.ServiceNo) error                    { return nil }

// startService returns a function that ends the Runner and waits for it.
func (r *seamRun) startService() (stop func()) {
	n, programs := r.n, &seamPrograms{r: r}
	lower, running := func(*alarm.Kind, string) {}, func(cluster.ServiceNo) bool { return false }
	run, err := service.New(service.Config{No: seamService, Spec: r.spec(), Incarnation: r.inc, Supervisor: programs, World: service.World{
		Node: n.name, Log: r.log, Now: boottime.Now, Step: r.Step, StepNow: r.StepNow, Gate: noGate{}, Raise: r.raise, Clear: lower, IsStopped: running,
		OnLoop:    func(f func()) { _ = r.On(func(*decide.Core) { f() }) },
		Look:      func() {},
		Record:    func(string, state.Decision) {},
		MoveOf:    func(context.Context, cluster.ServiceNo, cluster.Epoch) *service.Move { return nil },
		ArrivedAt: func(string, cluster.Epoch) string { return "" },
	}})
	if err != nil {
		n.s.violated("service", "%v", err)
		return nil
	}
	r.atEnd(func() { run.Page.Close() })
	programs.runner = run
	dir := &member.Dir{Path: n.base + "-state", Identity: member.Identity{ClusterID: n.s.ca, Name: n.name, NodeID: n.id.String()}}
	replica := data.New(data.Config{World: data.World{Member: r, Dir: dir, Log: r.log, Raise: r.raise, Clear: lower, IsStopped: running},
		No: seamService, Service: run.Name, Spec: run.Spec, Page: run.Page.File(), Programs: programs, Launch: r.launch})
	run.UseData(replica)
	r.setService(dispatch.Service{Runner: run, Data: replica})
	replica.CatchUp()
	ctx, cancel := context.WithCancel(r.ctx)
	over := make(chan struct{})
	r.wg.Go(func() {
		defer close(over)
		if err := run.Run(ctx); err != nil {
			n.s.violated("service", "%v", err)
		}
	})
	_ = r.On(func(c *decide.Core) { dispatch.Resume(r, c, seamService, boottime.Now(), time.Now().UnixMilli()) })
	return func() { cancel(); <-over }
}

// stopService takes a Runner down under its lease, for a change of the spec.
func (r *seamRun) stopService(run *service.Runner, stop func()) {
	if done := run.OrderRest(); done != nil {
		<-done
	}
	_ = r.On(func(*decide.Core) {
		r.setService(dispatch.Service{Ending: run})
		run.ShutForGood()
	})
	stop()
	if e, ended := run.MadeAnew(); ended {
		_ = r.On(func(*decide.Core) { r.StepNow(e) })
	}
}

// launch starts a volume server for the Copy, on the simulated disk and network.
func (r *seamRun) launch(ctx context.Context, cfg server.Config) (*server.Server, server.Ready, error) {
	n := r.n
	if err := r.ctx.Err(); err != nil {
		return nil, server.Ready{}, err
	}
	p := &server.InProcess{Disk: func(fs disk.FS) disk.FS { return brittleDisk{fs, n} }, Degraded: n.s.hangUp}
	r.atEnd(p.Release)
	if cfg.Start.PKI = n.pki; cfg.Start.Memory != nil {
		cfg.Start.Memory.Images = filepath.Join(n.base+"-images", "db")
	}
	cfg.Events.Dial = func(m cluster.MemberNo, ch link.Channel) { n.s.connect(r, int(m)-1, ch) }
	deposed := cfg.Events.Deposed
	cfg.Events.Deposed = func(why string) {
		if !p.Fenced() && why != "its lease expired" && r.ctx.Err() == nil && r.mayAct() && r.hurt.Load() != r.tenure.Load() {
			n.s.violated("deposed", "the volume server of %s ends a tenure whose lease lasts: %s", n.name, why)
		}
		deposed(why)
	}
	ready, err := p.Launch(ctx, cfg)
	if err != nil {
		return nil, ready, err
	}
	r.server.Store(p)
	r.wg.Go(func() {
		<-p.Done()
		r.server.CompareAndSwap(p, nil)
	})
	return p.Server, ready, nil
}

// raise is the operator who reads the alarms. A replica that its disk has broken is replaced as soon as it is not in sync.
func (r *seamRun) raise(k *alarm.Kind, object string, words ...any) {
	n, text := r.n, fmt.Sprint(words...)
	fmt.Fprintln(&n.log, "alarm", k.Code, object, text)
	if k.Code != alarm.Volume.Code || !strings.Contains(text, replication.RebuildAdvice) || r.replacing.Swap(true) {
		return
	}
	r.Go(func(ctx context.Context) {
		defer r.replacing.Store(false)
		var f decide.Facts
		if r.On(func(*decide.Core) { f = r.facts }) != nil {
			return
		}
		switch self, replica := f.Self.Member, r.Service(seamService).Data; {
		case f.Holder.Member == self && f.InSync == cluster.SetOf(self):
			n.s.note("%s: only the copy that its disk has broken counts", n.name)
			n.s.lost.Store(true)
		case f.Holder.Member != self && f.Holder.Member != 0 && !f.InSync.Has(self) && replica != nil:
			n.s.note("%s: volume replace returns %v", n.name, replica.Replace(ctx, replica.Present(), replica.Tenure()))
		}
	})
}
