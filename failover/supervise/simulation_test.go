package supervise

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/failover/supervise/unit"
	"github.com/hanode/hanode/internal/base/boottime"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/base/page"
	"github.com/hanode/hanode/internal/base/rt"
)

// fakeCgroup is a cgroup made of plain files.
type fakeCgroup struct {
	*cgroup.Group
	t *testing.T
}

func newFakeCgroup(t *testing.T, root *cgroup.Root, name string) fakeCgroup {
	group, err := root.Group(name)
	must(t, errors.Join(err, group.Close()))
	g := fakeCgroup{group, t}
	g.write("cgroup.kill", "")
	g.write("run/cgroup.freeze", "")
	return g
}

func (g fakeCgroup) write(file, text string) {
	must(g.t, os.WriteFile(filepath.Join(g.Path(), file), []byte(text), 0o600))
}

func (g fakeCgroup) populate(n int) { g.write("cgroup.events", fmt.Sprint("populated ", n)) }

// damage makes every access to a file fail.
func (g fakeCgroup) damage(file string) {
	path := filepath.Join(g.Path(), file)
	must(g.t, errors.Join(os.RemoveAll(path), os.Mkdir(path, 0o700)))
}

func (g fakeCgroup) expect(file, want string) {
	g.t.Helper()
	if got, _ := os.ReadFile(filepath.Join(g.Path(), file)); string(got) != want {
		g.t.Errorf("%s of %s is %q, want %q", file, filepath.Base(g.Path()), got, want)
	}
}

// fakeUnit starts and ends only when the test says so.
type fakeUnit struct {
	fakeCgroup
	started           chan error
	restarted         chan int // 0 when the unit is down, and then its pid
	exited            chan unit.End
	allowErr, stopErr error

	page                         atomic.Value
	allowed, stopped, terminated atomic.Bool
	verified                     atomic.Bool
}

func (u *fakeUnit) Allow(page string) error {
	u.page.Store(page)
	u.allowed.Store(true)
	return u.allowErr
}

func (u *fakeUnit) Forbid() error                            { u.allowed.Store(false); return nil }
func (u *fakeUnit) Start() error                             { return <-u.started }
func (u *fakeUnit) Stop(context.Context) error               { u.stopped.Store(true); return u.stopErr }
func (u *fakeUnit) Terminate() error                         { u.terminated.Store(true); return nil }
func (u *fakeUnit) Main() int                                { return 42 }
func (u *fakeUnit) Run() string                              { return "0a" }
func (u *fakeUnit) Fault() unit.Fault                        { return unit.Fault{Why: "no drop-in"} }
func (u *fakeUnit) Excuses(lastOK cluster.Instant) bool      { return lastOK == 1 }
func (u *fakeUnit) Keep(ctx context.Context, _ *slog.Logger) { u.verified.Store(true); <-ctx.Done() }

func (u *fakeUnit) Wait(down func(), up func(int)) unit.End {
	for {
		select {
		case end := <-u.exited:
			return end
		case pid := <-u.restarted:
			if pid == 0 {
				down()
			} else {
				up(pid)
			}
		}
	}
}

// simulation is a supervisor of fake units in simulated time. It allows one restart, after a second.
type simulation struct {
	*Supervisor
	t              *testing.T
	service, slice fakeCgroup
	fakes          []*fakeUnit
	delivered      chan Event
	log            strings.Builder
	shutDown       context.CancelFunc
	result         <-chan error // of Run
}

// simulate calls f with a supervisor that does not run yet, and its first unit. The processes are p0, p1 and so on.
func simulate(t *testing.T, processes int, f func(*testing.T, *simulation, *fakeUnit)) {
	synctest.Test(t, func(t *testing.T) {
		checkResources(t)
		t.Cleanup(boottime.Simulate(func() cluster.Instant { return cluster.Instant(time.Now().UnixNano()) }))
		t.Cleanup(launch.Simulate(func(context.Context, launch.Program) (launch.Result, error) {
			return launch.Result{Output: []byte("from the journal")}, nil
		}))
		root := cgroup.Simulated(t.TempDir())
		s := &simulation{t: t, service: newFakeCgroup(t, root, "svc"), slice: newFakeCgroup(t, root, "slice")}
		s.delivered = make(chan Event, 100)
		replace(t, &unitsUsable, func() error { return nil })
		replace(t, &openSlice, func(string) (*cgroup.Group, error) { return s.slice.Group, nil })
		replace(t, &takeUnit, func(_ context.Context, c unit.Claim, limits unit.Limits) (*unit.Unit, error) {
			if limits != (unit.Limits{Start: time.Minute, Stop: 30 * time.Second}) {
				t.Errorf("the default limits are %+v", limits)
			}
			u := &fakeUnit{fakeCgroup: newFakeCgroup(t, root, c.Unit),
				started: make(chan error), restarted: make(chan int), exited: make(chan unit.End)}
			s.fakes = append(s.fakes, u)
			return &unit.Unit{Group: u.Group}, nil
		})
		lease, err := page.Create("svc")
		must(t, err)
		t.Cleanup(func() { lease.Close() })
		lease.Set(7, rt.Now().Add(24*time.Hour), page.Active)
		cfg := Config{Service: "svc", Group: s.service.Group, Page: lease.File(), Events: func(e Event) { s.delivered <- e },
			OnFailure: cluster.OnFailure{Restarts: 1, Backoff: time.Second}, Log: slog.New(slog.NewTextHandler(&s.log, nil))}
		for i := range processes {
			name := fmt.Sprint("p", i)
			cfg.Specs = append(cfg.Specs, cluster.ProcessSpec{Name: name, Systemd: name + ".service"})
		}
		s.Supervisor, err = New(cfg)
		must(t, err)
		for i, p := range s.procs {
			p.unit = s.fakes[i]
		}
		f(t, s, s.fakes[0])
	})
}

// run runs the supervisor until shutDown or the end of the test.
func (s *simulation) run() {
	ctx, cancel := context.WithCancel(s.t.Context())
	s.shutDown, s.result = cancel, async(func() error { return s.Run(ctx) })
	synctest.Wait()
	s.t.Cleanup(func() {
		synctest.Wait()
		for _, u := range s.fakes {
			u.populate(0)
			close(u.started)
			close(u.exited)
		}
		<-s.ended
	})
}

// begin calls an operation in the background, and lets it get as far as it can.
func (s *simulation) begin(operation func(context.Context) error) <-chan error {
	defer synctest.Wait()
	return async(func() error { return operation(s.t.Context()) })
}

func (s *simulation) activate(ctx context.Context) error { return s.Start(ctx, Active, 7) }

// serve runs the supervisor, starts all units and discards the events.
func (s *simulation) serve() {
	s.run()
	result := s.begin(s.activate)
	for _, u := range s.fakes {
		u.started <- nil
	}
	must(s.t, <-result)
	for synctest.Wait(); len(s.delivered) > 0; {
		<-s.delivered
	}
}

// expect checks the state of the first process and the events since the last call, and returns the last event.
func (s *simulation) expect(state string, events ...EventKind) (last Event) {
	s.t.Helper()
	var got []EventKind
	for synctest.Wait(); len(s.delivered) > 0; got = append(got, last.Kind) {
		last = <-s.delivered
	}
	if p := s.Processes()[0]; p.State != state || !slices.Equal(got, events) {
		s.t.Fatalf("the process is %+v after %q, want %s after %q", p, got, state, events)
	}
	return last
}
