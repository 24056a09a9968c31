package service

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/base/page"
	"github.com/hanode/hanode/internal/test/sysfault"
	"github.com/hanode/hanode/internal/test/tier"
)

// promoted notes in which epochs processes are promoted.
type promoted struct {
	started
	epochs []cluster.Epoch
}

func (p *promoted) Start(_ context.Context, _ string, e cluster.Epoch) error {
	p.epochs = append(p.epochs, e)
	return nil
}

// slowData takes its time to become writable.
type slowData struct {
	Data
	during func()
}

func (d slowData) Lead(context.Context, cluster.Epoch, func() bool) ([]state.Step, error) {
	d.during()
	return nil, nil
}

// bare is a service whose runner is called by the test itself.
func bare(t *testing.T, p Supervisor, told func(decide.Event)) *Runner {
	s := &Runner{No: 1, Name: "db", procs: p, queue: queue{orders: make(chan any, 2)}, w: World{Now: func() cluster.Instant { return 1 }, Step: told, Log: slog.New(slog.DiscardHandler),
		Record: func(string, state.Decision) {}, MoveOf: func(context.Context, cluster.ServiceNo, cluster.Epoch) *Move { return nil }, Clear: func(*alarm.Kind, string) {},
		IsStopped: func(cluster.ServiceNo) bool { return false }}}
	var err error
	if s.Page, err = page.Create("db"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Page.Close() })
	s.terms.Store(&cluster.ServiceSpec{Processes: []cluster.ProcessSpec{{Name: "p"}}})
	return s
}

func TestABumpWhileAServiceOpensDoesNotKeepItsProcessesFromStarting(t *testing.T) {
	p := new(promoted)
	s := bare(t, p, func(decide.Event) {})
	s.data = slowData{during: func() { s.Bump(decide.Bumped{Service: 1, Epoch: 2}) }}
	s.epoch.Store(1)
	s.grant.Store(1)
	s.active.Store(true)
	s.startTenure(t.Context(), orderOpen{epoch: 1, at: 1})
	if len(p.epochs) != 1 || p.epochs[0] != 2 {
		t.Errorf("started in %v, and no other order to do so will come", p.epochs)
	}
	s.grant.Store(3)
	s.epoch.Store(3)
	if s.startTenure(t.Context(), orderOpen{epoch: 2, at: 1}); len(p.epochs) != 1 {
		t.Errorf("started for a tenure that is over: %v", p.epochs)
	}
}

func TestAnOrderThatIsInLineAtTheEndOfAServiceIsAnswered(t *testing.T) {
	var told []decide.Event
	s := bare(t, new(started), func(e decide.Event) { told = append(told, e) })
	rest := orderRest{make(chan struct{})}
	s.orders = make(chan any, 3)
	for _, o := range []any{orderPrepare{epoch: 4, try: 2}, orderClose{epoch: 4}, rest} {
		if !s.takeOrder(o) {
			t.Fatalf("%T was not taken", o)
		}
	}
	if s.takeOrder(orderStandby{}) {
		t.Error("a full line takes more")
	}
	hangs := errors.New("a process outlives its kill")
	s.retire(hangs)
	<-rest.done
	if len(told) != 2 {
		t.Fatalf("%+v", told)
	}
	if d := told[0].(decide.Drained); d.Err == nil || d.Epoch != 4 || d.Try != 2 {
		t.Errorf("%+v", d)
	}
	if d := told[1].(decide.Shut); !errors.Is(d.Err, hangs) || d.Epoch != 4 {
		t.Errorf("%+v", d)
	}
	if s.takeOrder(orderStandby{}) {
		t.Error("an order is taken that nobody will carry out")
	}
}

// obedient processes do what they are told.
type obedient struct{ started }

func (*obedient) Freeze(context.Context) error { return nil }

func (*obedient) Kill(context.Context) error { return nil }

func (*obedient) Thaw() error { return nil }

func TestAGateThatDoesNotShutKeepsTheReleaseBackUntilItsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var told []decide.Shut
		s := bare(t, new(obedient), func(e decide.Event) {
			if e, ok := e.(decide.Shut); ok {
				told = append(told, e)
			}
		})
		began := time.Now()
		s.w.Now = func() cluster.Instant { return cluster.Instant(time.Since(began)) }
		s.w.OnLoop, s.w.IsStopped = func(func()) {}, func(cluster.ServiceNo) bool { return false }
		open := errors.New("nft: no memory")
		const lease = 50 * time.Millisecond
		s.endTenure(t.Context(), orderClose{epoch: 1, planned: true, gate: open, passes: cluster.Instant(lease)})
		if len(told) != 2 || !errors.Is(told[0].Err, open) || told[1].Err != nil {
			t.Fatalf("%+v", told)
		}
		if took := time.Since(began); took < lease {
			t.Errorf("everything was said to be shut after %v, and the gate was open for %v", took, lease)
		}
	})
}

// The plan and the deed ask one table.
func TestAChangeRestartsAServiceOnlyIfThePlanSaysSo(t *testing.T) {
	const base = "  process \"p\" {\n    start = [\"/bin/p\"]\n  }\n"
	parsed := func(text string) *cluster.Spec {
		s, ds := spec.Parse("test", []byte("service \"db\" {\n  nodes = [\"a\", \"b\"]\n"+text+"}\n"))
		if len(ds) > 0 {
			t.Fatalf("%s: %v", text, ds)
		}
		return s
	}
	q := "  process \"q\" {\n    start = [\"/bin/q\"]\n  }\n"
	for _, c := range []struct {
		old, next string
		want      Effect
	}{
		{base, base + "  priority = 7\n", TakesOver},
		{base, base + "  check \"c\" {\n    tcp = \"127.0.0.1:80\"\n  }\n", TakesOver},
		{base, strings.Replace(base, "/bin/p", "/bin/q", 1), RestartsProcesses},
		{base, base + q, RestartsProcesses},
		{base + q, q + base, RestartsProcesses},
		{base, base + "  on_failure {\n    restarts = 7\n  }\n", RestartsProcesses},
		{base, base + "  vip \"10.0.0.7/24\" {}\n", NeedsNewService},
		{base, base + "  volume \"v\" {\n    path = \"/srv/v\"\n  }\n", NeedsNewService},
	} {
		old, next := parsed(c.old), parsed(c.next)
		got := EffectOf(&old.Services[0], &next.Services[0], true)
		if stops := spec.Strictest(spec.Diff(old, next)) == spec.NeedsStop; got != c.want || stops != (got != TakesOver) {
			t.Errorf("from\n%sto\n%sis %d, want %d; the plan says that it needs a stop: %v", c.old, c.next, got, c.want, stops)
		}
	}
}

// absentData are those whose volume server cannot be started.
type absentData struct {
	Data
	asked chan struct{}
}

func (d absentData) Lead(ctx context.Context, _ cluster.Epoch, _ func() bool) ([]state.Step, error) {
	d.asked <- struct{}{}
	<-ctx.Done()
	return nil, errors.New("the header is of another volume")
}

func (absentData) Leads() bool { return false }

func (absentData) Drain(context.Context) error { return nil }

func (absentData) Undrain() {}

func TestAServiceThatWaitsForItsDataIsStoppedAtOnceAndWaitsAgainWhenThatIsGivenUp(t *testing.T) {
	var told []decide.Event
	s := bare(t, new(started), func(e decide.Event) { told = append(told, e) })
	d := absentData{asked: make(chan struct{})}
	s.data = d
	s.epoch.Store(1)
	s.grant.Store(1)
	s.active.Store(true)
	during := func(do func()) {
		t.Helper()
		done := make(chan struct{})
		go func() { defer close(done); do() }()
		select {
		case <-d.asked:
		case <-done:
			t.Fatal("it does not wait for its data")
		}
		if !s.takeOrder(orderPrepare{epoch: 1, stop: true}) {
			t.Fatal("it takes no order")
		}
		select {
		case <-done:
		case <-time.After(tier.Timeout(10 * time.Second)):
			t.Fatal("the order stands in line for as long as the data are waited for")
		}
		s.carryOut(t.Context(), <-s.orders)
		if d, ok := told[len(told)-1].(decide.Drained); !ok || d.Err != nil {
			t.Errorf("the answer is %+v", told[len(told)-1])
		}
	}
	during(func() { s.startTenure(t.Context(), orderOpen{epoch: 1, at: 1}) })
	during(func() { s.resumeTenure(t.Context(), orderRestore{epoch: 1}) })
	if why := s.WhyUnwell(); why != "" {
		t.Errorf("what was broken off counts as a failure: %s", why)
	}
}

func TestARunnerThatNeverRunsLeavesNoPageMapped(t *testing.T) {
	config := newRig(t, "cgroup").config
	config.Spec.Name, config.Incarnation, config.Supervise = "unused", 7, nil
	create := func() error { _, err := New(config); return err }
	wantError(t, sysfault.Fail(t, "memfd", create), "cannot create the deadline page")
	wantError(t, create(), "start is missing")

	config.Spec.Processes = nil
	s, err := New(config)
	must(t, err)
	if p := s.Page.Last(); p.Incarnation != 7 || p.State != page.Standby {
		t.Errorf("the initial page is %+v", p)
	}
	must(t, os.WriteFile(config.Group.SubPath("cgroup.freeze"), nil, 0o600))
	s.Discard()
	if mapped, err := os.ReadFile("/proc/self/maps"); err != nil || strings.Contains(string(mapped), "hanode-unused") {
		t.Errorf("the page is still mapped: %v", err)
	}
}
