package service

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/supervise"
	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/base/cgroup"
)

// rig runs a real Runner in fake time, and records what it does to its node. Any call can be made to fail or hang.
type rig struct {
	*Runner
	t       *testing.T
	exit    func() error
	config  Config
	hasData bool

	stopped, barred, running, leads atomic.Bool

	lock     sync.Mutex
	calls    []string
	faults   map[string]error
	alarms   map[string]bool
	health   decide.Health
	recorded []string       // steps and events
	decision state.Decision // the last one
	move     *Move
	hookEnv  []string
}

const rigLease = time.Minute

var (
	errInjected = errors.New("injected fault")
	errHangs    = errors.New("the call lasts until its context ends")
)

// withRig runs a service with one process. features lists what else it has, including the moments of its hooks.
func withRig(t *testing.T, features string, test func(*rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, features)
		r.start()
		synctest.Wait()
		test(r)
	})
}

// newRig prepares a configuration, which the caller may change before start.
func newRig(t *testing.T, features string) *rig {
	r := &rig{t: t, faults: map[string]error{}, alarms: map[string]bool{}, hasData: strings.Contains(features, "data")}
	r.config = Config{No: 1, Spec: rigSpec(features), World: r.world()}
	if strings.Contains(features, "check") {
		t.Cleanup(launch.Simulate(r.probe))
	}
	if strings.Contains(features, "cgroup") {
		r.config.Group = simulatedGroup(t)
	}
	return r
}

func (r *rig) start() {
	var err error
	r.Runner, err = New(r.config)
	must(r.t, err)
	if r.hasData {
		r.UseData(rigData{r})
	}
	ctx, cancel := context.WithCancel(r.t.Context())
	done := make(chan error, 1)
	go func() { done <- r.Run(ctx) }()
	r.exit = sync.OnceValue(func() error { cancel(); return <-done })
	r.t.Cleanup(func() { r.exit(); r.Page.Close() })
}

// probe replaces the program of the check. It stays out of the trace.
func (r *rig) probe(context.Context, launch.Program) (_ launch.Result, err error) {
	r.locked(func() { err = r.faults["probe"] })
	return launch.Result{}, err
}

// change applies a modified copy of the latest spec.
func (r *rig) change(modify func(*cluster.ServiceSpec)) {
	r.t.Helper()
	next := *r.LatestSpec()
	next.Processes, next.Checks, next.Hooks = slices.Clone(next.Processes), slices.Clone(next.Checks), slices.Clone(next.Hooks)
	modify(&next)
	must(r.t, r.ChangeSpec(next))
}

func simulatedGroup(t *testing.T) *cgroup.Group {
	g, err := cgroup.Simulated(t.TempDir()).Group("db")
	must(t, err)
	t.Cleanup(func() { g.Close() })
	return g
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, phrase string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), phrase) {
		t.Errorf("the error is %v, want %q", err, phrase)
	}
}

func rigSpec(features string) cluster.ServiceSpec {
	s := cluster.ServiceSpec{Name: "db", Run: "active", OnFailure: cluster.OnFailure{Then: "failover"},
		Processes: []cluster.ProcessSpec{{Name: "p", StartTimeout: 10 * time.Second}}}
	for _, f := range strings.Fields(features) {
		switch f {
		case "data", "cgroup":
		case "fast":
			s.Detection = f
		case "check":
			s.Checks = []cluster.CheckSpec{{Name: "c", Kind: "exec", Argv: []string{"probe"}, From: []string{"active"},
				Every: time.Second, Timeout: time.Second, Failures: 1, Strict: true}}
		case "hot":
			s.Processes[0].Standby = f
		case "everywhere":
			s.Run, s.OnPartition = f, "stop"
		case "vip":
			s.VIPs = []cluster.VIPSpec{{Prefix: netip.MustParsePrefix("192.0.2.7/24")}}
		case "late":
			s.VIPs[0].Announce = "ready"
		case "disk":
			s.Fence, s.Disks = cluster.FenceRequired, []cluster.DiskSpec{{Path: "/srv/db"}}
		case "remote":
			s.Remotes = []cluster.RemoteSpec{{Site: "paris"}}
		case "may-fail":
			s.Hooks[len(s.Hooks)-1].MayFail = true
		default:
			s.Hooks = append(s.Hooks, cluster.HookSpec{Name: f, At: f, Exec: []string{f}, Timeout: time.Second})
		}
	}
	return s
}

func (r *rig) world() World {
	began := time.Now().Add(-time.Hour)
	return World{Node: "a", Log: slog.New(slog.DiscardHandler), Step: r.step, StepNow: r.step,
		Gate: rigHost{r}, Addresses: rigHost{r}, Residue: rigHost{r},
		Now:         func() cluster.Instant { return cluster.Instant(time.Since(began)) },
		Env:         func(*cluster.ServiceSpec) []string { return nil },
		Supervise:   func(supervise.Config) Supervisor { return rigProcesses{r} },
		OnLoop:      func(f func()) { f() },
		Look:        func() { r.call("guard") },
		Sever:       func([]netip.Addr) (int, error) { return 0, r.call("sever") },
		TellClients: func(*Runner) { r.call("reset-clients") },
		IsStopped:   func(cluster.ServiceNo) bool { return r.stopped.Load() },
		Barred:      func(cluster.ServiceNo) string { return map[bool]string{true: "isolated"}[r.barred.Load()] },
		MoveOf:      func(context.Context, cluster.ServiceNo, cluster.Epoch) *Move { return r.move },
		ArrivedAt:   func(string, cluster.Epoch) string { return "lyon" },
		Raise:       func(k *alarm.Kind, _ string, _ ...any) { r.locked(func() { r.alarms[k.Code] = true }) },
		Clear:       func(k *alarm.Kind, _ string) { r.locked(func() { delete(r.alarms, k.Code) }) },
		Event:       func(e state.Event) { r.locked(func() { r.recorded = append(r.recorded, e.Text) }) },
		Record: func(_ string, d state.Decision) {
			r.locked(func() { r.decision = d })
			for _, s := range d.Steps {
				r.locked(func() { r.recorded = append(r.recorded, s.What) })
			}
		},
		run: func(ctx context.Context, p launch.Program) error {
			r.locked(func() { r.hookEnv = p.Env })
			return r.slowCall(ctx, p.Argv[0])
		},
	}
}

func (r *rig) locked(f func()) {
	r.lock.Lock()
	defer r.lock.Unlock()
	f()
}

func (r *rig) call(name string) (err error) {
	r.locked(func() { r.calls, err = append(r.calls, name), r.faults[name] })
	return err
}

func (r *rig) slowCall(ctx context.Context, name string) error {
	if err := r.call(name); err != errHangs {
		return err
	}
	<-ctx.Done()
	return errors.New("interrupted")
}

// step records the replies to the core in capitals.
func (r *rig) step(e decide.Event) {
	reply := func(name string, err error) {
		if err != nil {
			name = "NOT-" + name
		}
		r.call(name)
	}
	switch e := e.(type) {
	case decide.Health:
		r.locked(func() { r.health = e })
	case decide.Drained:
		reply("DRAINED", e.Err)
	case decide.Shut:
		reply("SHUT", e.Err)
	case decide.Lapsed:
		reply("LAPSED", nil)
	}
}

// inject sets the result of the calls with these names.
func (r *rig) inject(names string, err error) {
	for _, name := range strings.Fields(names) {
		r.locked(func() { r.faults[name] = err })
	}
}

// trace waits until the Runner is idle, and returns its calls since the last trace.
func (r *rig) trace() (calls string) {
	synctest.Wait()
	r.locked(func() { calls, r.calls = strings.Join(r.calls, " "), nil })
	return calls
}

func (r *rig) want(calls string) {
	r.t.Helper()
	if got := r.trace(); got != calls {
		r.t.Errorf("wrong calls\n got: %s\nwant: %s", got, calls)
	}
}

// wantHealth checks the last report to the core: "ready", "unready", or "failed" and what is to follow.
func (r *rig) wantHealth(want string) {
	r.t.Helper()
	synctest.Wait()
	r.lock.Lock()
	defer r.lock.Unlock()
	got := "unready"
	if r.health.Ready {
		got = "ready"
	} else if r.health.Unhealthy {
		got = strings.TrimSpace("failed " + r.health.Then)
	}
	if got != want {
		r.t.Errorf("the health is %q, want %q: %+v", got, want, r.health)
	}
}

func (r *rig) wantAlarm(k *alarm.Kind, active bool) {
	r.t.Helper()
	synctest.Wait()
	r.lock.Lock()
	defer r.lock.Unlock()
	if r.alarms[k.Code] != active {
		r.t.Errorf("the alarms are %v, want %s to be %v", r.alarms, k.Code, active)
	}
}

func (r *rig) wantRecorded(texts ...string) {
	r.t.Helper()
	synctest.Wait()
	r.lock.Lock()
	defer r.lock.Unlock()
	for _, text := range texts {
		if !slices.ContainsFunc(r.recorded, func(s string) bool { return strings.Contains(s, text) }) {
			r.t.Errorf("the log has no %q in %q", text, r.recorded)
		}
	}
}

func (r *rig) lease() decide.Extend {
	return decide.Extend{Service: 1, Epoch: 1, Deadline: r.w.Now().Add(rigLease), TTL: rigLease}
}

// promote begins a tenure. The trace begins again with it.
func (r *rig) promote() {
	r.trace()
	r.BeginTenure(decide.Begin{Service: 1, Epoch: 1})
	r.Extend(r.lease())
}

// serve makes the service active, and discards the trace.
func (r *rig) serve() {
	r.t.Helper()
	r.promote()
	r.wantHealth("ready")
	r.trace()
}

type rigHost struct{ r *rig }

func (h rigHost) Refresh(cluster.ServiceNo, cluster.Instant) error { return h.r.call("open-gate") }
func (h rigHost) Close(cluster.ServiceNo) error                    { return h.r.call("close-gate") }
func (h rigHost) Drop(cluster.ServiceNo) error                     { return h.r.call("drop-vip") }

func (h rigHost) Claim(cluster.ServiceNo) (map[netip.Prefix]string, error) {
	return map[netip.Prefix]string{h.r.Spec().VIPs[0].Prefix: "eth0"}, h.r.call("claim-vip")
}

func (h rigHost) Acquire(ctx context.Context, _ *cluster.ServiceSpec, _ *cgroup.Group) error {
	return h.r.slowCall(ctx, "mount")
}

func (h rigHost) Release(string) {
	if h.r.Spec().RequiresFence() {
		h.r.call("unmount")
	}
}

type rigProcesses struct{ r *rig }

func (p rigProcesses) change(ctx context.Context, call string, running bool) error {
	err := p.r.slowCall(ctx, call)
	if err == nil {
		p.r.running.Store(running)
	}
	return err
}

func (p rigProcesses) Start(ctx context.Context, role string, _ cluster.Epoch) error {
	return p.change(ctx, "start-"+role, true)
}

func (p rigProcesses) Run(ctx context.Context) error               { <-ctx.Done(); return p.r.call("exit") }
func (p rigProcesses) Demote(context.Context, cluster.Epoch) error { return p.r.call("demote") }
func (p rigProcesses) Stop(ctx context.Context) error              { return p.change(ctx, "stop", false) }
func (p rigProcesses) StopHung(ctx context.Context) error          { return p.change(ctx, "stop-hung", false) }
func (p rigProcesses) Kill(ctx context.Context) error              { return p.change(ctx, "kill", false) }
func (p rigProcesses) Freeze(ctx context.Context) error            { return p.r.slowCall(ctx, "freeze") }
func (p rigProcesses) ResetRestarts(context.Context)               { p.r.call("reset-restarts") }
func (p rigProcesses) Thaw() error                                 { return p.r.call("thaw") }

func (p rigProcesses) Processes() []supervise.ProcessState {
	if p.r.running.Load() {
		return []supervise.ProcessState{{State: "running"}}
	}
	return []supervise.ProcessState{{State: "stopped"}}
}

type rigData struct{ r *rig }

func (d rigData) Run(ctx context.Context)     { <-ctx.Done(); d.r.call("close-data") }
func (d rigData) Ready(context.Context) error { return d.r.call("await-data") }
func (d rigData) Leads() bool                 { return d.r.leads.Load() }
func (d rigData) Drain(context.Context) error { return d.r.call("flush") }
func (d rigData) Sync(context.Context) error  { return d.r.call("sync") }
func (d rigData) Undrain()                    { d.r.call("resume-data") }
func (d rigData) Gone(context.Context) error  { return d.r.call("await-exit") }
func (d rigData) SpecChanged()                { d.r.call("respec-data") }

func (d rigData) Fence(context.Context, string) error {
	time.Sleep(time.Millisecond) // a concurrent kill comes first in the trace
	return d.r.call("fence-data")
}

func (d rigData) Lead(ctx context.Context, _ cluster.Epoch, _ func() bool) ([]state.Step, error) {
	err := d.r.slowCall(ctx, "promote-data")
	d.r.leads.Store(err == nil)
	return []state.Step{{What: "volumes writable"}}, err
}
