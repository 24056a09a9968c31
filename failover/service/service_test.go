package service

import (
	"context"
	"log/slog"
	"net/netip"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/supervise"
	"github.com/hanode/hanode/failover/supervise/launch"
)

func TestAProcessKilledAtTheEndOfATenureDoesNotMakeTheStandbyUnwell(t *testing.T) {
	var told []decide.Health
	s := &Runner{No: 1, Name: "web", w: World{
		Now: func() cluster.Instant { return 1 }, Step: func(e decide.Event) { told = append(told, e.(decide.Health)) }, Log: slog.New(slog.DiscardHandler)}}
	s.terms.Store(&cluster.ServiceSpec{})
	gaveUp := func(role string) {
		s.onProcess(supervise.Event{Kind: supervise.GaveUp, Process: "echo", Role: role, Reason: "ended by SIGKILL", Then: "failover"})
	}
	s.noteUp() // the standby runs
	gaveUp(supervise.Active)
	if last := told[len(told)-1]; !last.Ready || last.Unhealthy || last.GaveUp != "" {
		t.Errorf("the late news of the old role's end: %+v", last)
	}
	gaveUp(supervise.Standby)
	if last := told[len(told)-1]; last.Ready || !last.Unhealthy || last.GaveUp == "" {
		t.Errorf("the standby's own end: %+v", last)
	}
	s.active.Store(true)
	s.noteUp()
	gaveUp(supervise.Active)
	if last := told[len(told)-1]; !last.Unhealthy {
		t.Errorf("the active's own end: %+v", last)
	}
}

// What a process says last is waited for, and the tenure may end meanwhile.
func TestTheEndOfATenureWhileAFailureIsBeingReportedDoesNotMakeTheStandbyUnwell(t *testing.T) {
	s := bare(t, new(started), func(decide.Event) {})
	s.active.Store(true)
	role := s.role()
	s.active.Store(false)
	s.noteUp()
	if s.noteFailureAs(role, "ended by SIGKILL", "failover"); s.WhyUnwell() != "" {
		t.Errorf("the standby is ill: %s", s.WhyUnwell())
	}
}

// The checks are judged twice a second for ever; the log is told once.
func TestThatAServiceIsReadyIsRecordedOnce(t *testing.T) {
	var recorded []state.Decision
	now := cluster.Instant(1e9)
	s := &Runner{No: 1, Name: "web", w: World{
		Now: func() cluster.Instant { return now }, Step: func(decide.Event) {}, Log: slog.New(slog.DiscardHandler),
		Record: func(_ string, d state.Decision) { recorded = append(recorded, d) }}}
	s.terms.Store(&cluster.ServiceSpec{})
	s.active.Store(true)
	s.openedAt, s.zero, s.health.up = now, now, true
	for range 3 {
		now += 5e8
		s.judgeChecks("checks ok")
	}
	if len(recorded) != 1 || recorded[0].Outcome != "done" || recorded[0].ReadyMs == 0 {
		t.Errorf("recorded %d times: %+v", len(recorded), recorded)
	}
	s.readyAt, now = 0, now+60e9 // the processes were restarted where they are
	s.judgeChecks("checks ok")
	if last := recorded[len(recorded)-1]; last.ReadyMs != recorded[0].ReadyMs {
		t.Errorf("a restart in place counts as a move of %d ms", last.ReadyMs)
	}
}

// Volumes and hooks may take seconds between the opening of the gate and the announcement.
func TestAnOutageEndsWhenTheAddressesAreTaken(t *testing.T) {
	for want, addresses := range map[int64][]netip.Addr{3000: {netip.MustParseAddr("10.0.0.50")}, 1000: nil} {
		var recorded state.Decision
		s := &Runner{Name: "web", Addresses: addresses, w: World{Record: func(_ string, d state.Decision) { recorded = d }}}
		s.terms.Store(&cluster.ServiceSpec{})
		s.zero, s.openedAt, s.claimedAt, s.readyAt = 1e9, 2e9, 4e9, 5e9
		s.RecordSteps()
		s.openedAt = 60e9 // the processes were restarted where they are
		s.RecordSteps()
		if recorded.OutageMs != want {
			t.Errorf("with the addresses %v the outage is %d ms, want %d", addresses, recorded.OutageMs, want)
		}
	}
}

// Policy changes at any moment: what a service is doing by the old one is done by the old one.
func TestHooksChangeWhileTheyRun(t *testing.T) {
	var ran []string
	s := &Runner{No: 1, Name: "web"}
	hook := func(name string) cluster.HookSpec {
		return cluster.HookSpec{Name: name, At: "before-stop", Exec: []string{name}, Timeout: time.Minute}
	}
	s.w = World{Now: func() cluster.Instant { return 1 }, Log: slog.New(slog.DiscardHandler), Clear: func(*alarm.Kind, string) {},
		run: func(_ context.Context, p launch.Program) error {
			ran = append(ran, p.Argv[0])
			s.setSpec(cluster.ServiceSpec{Hooks: []cluster.HookSpec{hook("new")}})
			return nil
		}}
	s.terms.Store(&cluster.ServiceSpec{Hooks: []cluster.HookSpec{hook("one"), hook("two")}})
	if err := s.runHooks(t.Context(), "before-stop", nil); err != nil {
		t.Fatal(err)
	}
	if len(ran) != 2 || ran[1] != "two" {
		t.Errorf("ran %q, want one and two", ran)
	}
	ran = nil
	if _ = s.runHooks(t.Context(), "before-stop", nil); len(ran) != 1 || ran[0] != "new" {
		t.Errorf("after the change it ran %q", ran)
	}
}

// started notes what is started of a service; nothing else is asked of it.
type started struct {
	Supervisor
	roles []string
}

func (p *started) Start(_ context.Context, role string, _ cluster.Epoch) error {
	p.roles = append(p.roles, role)
	return nil
}

func (p *started) Stop(context.Context) error { return nil }

func (p *started) Processes() []supervise.ProcessState { return nil }

// `hanode service clear` restarts a service wherever it had given up: there it may be a standby by now.
func TestARestartBeginsOnlyWhatBelongsOnAStandby(t *testing.T) {
	cold := []cluster.ProcessSpec{{Name: "p"}}
	hot := []cluster.ProcessSpec{{Name: "p", Standby: "hot"}}
	for _, x := range []struct {
		name    string
		procs   []cluster.ProcessSpec
		stopped bool
		starts  int
		hooks   int
	}{
		{"cold", cold, false, 0, 0},
		{"hot", hot, false, 1, 1},
		{"hot, stopped by order", hot, true, 0, 0},
	} {
		p, hooks := new(started), 0
		s := &Runner{No: 1, Name: "web", procs: p, w: World{Now: func() cluster.Instant { return 1 }, Step: func(decide.Event) {}, Log: slog.New(slog.DiscardHandler),
			OnLoop: func(func()) {}, Clear: func(*alarm.Kind, string) {}, IsStopped: func(cluster.ServiceNo) bool { return x.stopped },
			run: func(context.Context, launch.Program) error { hooks++; return nil }}}
		s.terms.Store(&cluster.ServiceSpec{Processes: x.procs, Hooks: []cluster.HookSpec{{Name: "mount", At: "before-start", Exec: []string{"mount"}, Timeout: time.Minute}}})
		s.restartProcesses(t.Context(), orderRestart{why: "an operator has cleared it", ordered: true})
		if len(p.roles) != x.starts || hooks != x.hooks {
			t.Errorf("%s: processes were started as %q and %d hooks ran, want %d and %d", x.name, p.roles, hooks, x.starts, x.hooks)
		}
	}
}
