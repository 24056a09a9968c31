package moves

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/agent"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/forecast"
	"github.com/hanode/hanode/failover/remedy"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
)

const (
	// BriefStart is how long the node that runs a move waits for the start. See ConfirmMoves for the longer wait.
	BriefStart = 300 * time.Millisecond
	// timelineWithin is how long a finished move waits for its times to appear in the log.
	timelineWithin = 2 * time.Second
)

// Arrival is the expected end of a move within the site.
type Arrival struct {
	Service  string
	To       string        // "": any node
	Before   cluster.Epoch // the last epoch before the move
	Epoch    cluster.Epoch // the new one, if it is known
	Began    time.Time
	Starting time.Duration // how long to wait for a service that is starting; 0: as long as it takes
}

// AwaitArrival waits until the target serves, and the move's timeline is in the log. It is an error if the service ends
// up on another node, or on none. It is no error if the service is still starting.
func (m *Mover) AwaitArrival(ctx context.Context, a Arrival, p api.Progress) (*api.Outcome, error) {
	out := &api.Outcome{Service: a.Service, Epoch: uint64(a.Epoch), OutageMs: api.NotKnown, ReadyMs: api.NotKnown}
	var last *state.Decision
	logged := func() bool {
		d := a.describe(m.env.Snapshot().State(), out)
		last = cmp.Or(d, last)
		return d != nil && (d.OutageMs != 0 || d.Outcome != "")
	}
	m.awaitTimeline(ctx, logged)
	w := m.watch(a.Service)
	w.starting, w.proves = a.Starting, a.Starting == 0
	ended, err := m.settle(ctx, a.Service, w, p)
	if err != nil {
		return nil, commit.NotYet(err, out.Decision)
	}
	if logged(); ended.State == api.StateActive { // the time at which it became ready follows in a moment
		m.awaitTimeline(ctx, func() bool { return logged() && out.ReadyMs >= 0 })
	} else if ended.State == api.StateStarting && ended.Active == out.To && out.ReadyMs >= 0 {
		ended.State = api.StateActive // it became ready after the last status
	}
	out.TookMs = api.Ms(m.since(a.Began))
	out.Next = []string{"hanode explain " + a.Service}
	switch to := cmp.Or(a.To, ended.Active); {
	case to != "" && ended.Active == to && ended.State == api.StateStarting:
		out.Text = fmt.Sprintf("%s has moved to %s, epoch %d, and is still starting", a.Service, out.To, out.Epoch)
		out.Next = []string{"hanode wait " + a.Service + " --for active"}
	case ended.Active != to || ended.State != api.StateActive:
		return nil, endedOtherwise(a.Service, to, ended, last)
	default:
		out.Text = fmt.Sprintf("%s is active on %s, epoch %d", a.Service, out.To, out.Epoch)
	}
	return out, nil
}

// describe fills out with what the log has about the move, and returns its decision, or nil.
func (a *Arrival) describe(st *state.State, out *api.Outcome) *state.Decision {
	s := st.ServiceByName(a.Service)
	if s == nil || s.Lock.Epoch <= a.Before {
		return nil
	}
	if spec := st.Compiled().Service(a.Service); spec != nil {
		out.NoVIP = len(spec.VIPs) == 0
	}
	d := st.Decision(s.LastMove)
	if d != nil {
		out.Decision, out.From, out.To, out.Epoch = api.DecisionID(d.ID), d.From, d.To, uint64(d.EpochTo)
		out.OutageMs, out.ReadyMs = api.MillisOr(d.OutageMs), api.MillisOr(d.ReadyMs)
	}
	return d
}

func (m *Mover) awaitTimeline(ctx context.Context, done func() bool) {
	ctx, cancel := m.clock.WithTimeout(ctx, timelineWithin)
	defer cancel()
	m.env.Await(ctx, done)
}

// endedOtherwise explains why a service is not ready on the target of a finished move.
func endedOtherwise(service, to string, now *api.Service, last *state.Decision) error {
	if to == "" {
		return withoutActiveNode(service, now, last)
	}
	e := &api.Error{Code: api.CodeFailed, What: fmt.Sprintf("%s is not ready on %s", service, to),
		Why: now.Note, Do: "hanode explain " + service}
	if now.Active != "" && now.Active != to {
		e.What = fmt.Sprintf("%s failed to start on %s and is now on %s", service, to, now.Active)
	}
	if last != nil && last.To != to {
		e.Why, e.Decision = last.Sentence, api.DecisionID(last.ID)
	}
	return e
}

// withoutActiveNode explains a move without a chosen target, after which no node runs the service.
func withoutActiveNode(service string, now *api.Service, last *state.Decision) error {
	e := &api.Error{Code: api.CodeFailed, What: service + " is not running",
		Why: cmp.Or(now.Note, "it has no active node"), Do: "hanode explain " + service}
	if last != nil {
		e.Decision = api.DecisionID(last.ID)
	}
	if now.State == api.StateHeld {
		e.Why = "it has no active node, and has reached its failover limit"
		e.Do = "check hanode status, then run hanode service clear " + service
	}
	return e
}

// watch returns the judge of a service that is about to start. Every wait of this package uses it.
func (m *Mover) watch(service string) *settling {
	now := m.env.Snapshot()
	st := now.State()
	w := &settling{vacancy: vacantLasts + 2*st.Timing().TTL, proves: true}
	if s := st.ServiceByName(service); s != nil {
		spec, holder := st.Compiled().Service(service), s.Lock.Holder.Node
		if spec != nil && holder != 0 && holder != now.Self() && !now.Alive(holder) {
			w.vacancy += spec.ColdStartWait // the cluster waits for that node
		}
		if spec != nil {
			running := *spec
			running.Checks = slices.DeleteFunc(slices.Clone(spec.Checks), m.isPaused(s))
			w.tested = forecast.ProvesReadiness(&running)
		}
	}
	return w
}

// settle waits until w has a result, and returns the last status of the service.
func (m *Mover) settle(ctx context.Context, service string, w *settling, p api.Progress) (*api.Service, error) {
	var out *api.Service
	err := m.env.UntilService(ctx, service, p, func(s *api.Service) bool {
		out = s
		return w.over(s, m.clock.Now())
	})
	if err == nil && out == nil {
		return nil, api.NoService(service) // it was deleted meanwhile
	}
	if err == nil && out.State == api.StateFailed && out.Note == "" { // only its active node knows why
		if all, e := m.env.Status(ctx, api.StatusQuery{}); e == nil && all.Service(service) != nil {
			out = all.Service(service)
		}
	}
	return out, err
}

// Served waits for a service that an operation has started, where there is no earlier state to return to. It returns
// an error unless the service serves clients. A failure that is reported during grace may predate the operation.
func (m *Mover) Served(ctx context.Context, service, operation string, grace time.Duration, p api.Progress) (*api.Service, error) {
	w := m.watch(service)
	w.grace, w.vacancy = grace, w.vacancy+grace
	now, err := m.settle(ctx, service, w, p)
	if err == nil && !w.served.Holds() {
		err = &api.Error{Code: api.CodeFailed, Why: now.Note, Do: "hanode explain " + service,
			What: fmt.Sprintf("%s is not running after the %s (state: %s)", service, operation, now.State)}
	}
	return now, err
}

// isPaused returns a test for the checks of a service that an operator has paused.
func (m *Mover) isPaused(s *state.Service) func(cluster.CheckSpec) bool {
	return func(k cluster.CheckSpec) bool {
		return slices.ContainsFunc(s.Paused, func(p state.CheckPause) bool { return p.Check == k.Name && p.Until > m.clock.Now().UnixMilli() })
	}
}

// PausedChecks returns a warning for each paused check of the services.
func (m *Mover) PausedChecks(services ...string) (warnings []string) {
	st := m.state()
	for _, name := range services {
		s, spec := st.ServiceByName(name), st.Compiled().Service(name)
		if s == nil || spec == nil {
			continue
		}
		for _, k := range spec.Checks {
			if m.isPaused(s)(k) {
				warnings = append(warnings, fmt.Sprintf("the check %s of %s is paused, so it cannot confirm that clients are served", k.Name, name))
			}
		}
	}
	return warnings
}

// CheckNotes returns a warning for each check of the services that is paused, cannot run, or has never passed.
func (m *Mover) CheckNotes(ctx context.Context, services ...string) []string {
	notes, reports := m.PausedChecks(services...), map[string]*api.Status{}
	for _, name := range services {
		spec, holder := m.state().Compiled().Service(name), m.env.Snapshot().Tenant(name)
		if spec == nil || len(spec.Checks) == 0 {
			continue
		}
		for _, node := range spec.Nodes {
			if node != holder.Name() && !holder.Everywhere {
				continue
			}
			if _, asked := reports[node]; !asked {
				reports[node] = m.reportOf(ctx, node)
			}
			for _, note := range checkNotes(reports[node], spec) {
				if !slices.Contains(notes, note) {
					notes = append(notes, note)
				}
			}
		}
	}
	return notes
}

func checkNotes(report *api.Status, spec *cluster.ServiceSpec) (notes []string) {
	service := spec.Name
	if report == nil || report.Service(service) == nil {
		return nil
	}
	for _, k := range report.Service(service).Checks {
		i := slices.IndexFunc(spec.Checks, func(c cluster.CheckSpec) bool { return c.Name == k.Name && slices.Contains(c.From, "active") })
		if i < 0 {
			continue // the result is from the node's time as a standby
		}
		for _, a := range report.Alarms {
			switch {
			case a.Object != service+"/"+k.Name:
			case a.Code == alarm.CheckNotRun.Code && agent.State(k.State) == agent.StateUnknown:
				notes = append(notes, fmt.Sprintf("the check %s of %s cannot run, so it cannot confirm that clients are served", k.Name, service))
			case a.Code == alarm.CheckFailed.Code && remedy.TestsNetwork(spec, &spec.Checks[i]):
				notes = append(notes, fmt.Sprintf("the check %s of %s is failing, so some clients may not be served", k.Name, service))
			case a.Code == alarm.CheckFailed.Code && agent.State(k.State) == agent.StateFailed:
				notes = append(notes, fmt.Sprintf("the changed check %s of %s has never passed, so the next start may fail", k.Name, service))
			}
		}
	}
	return notes
}

// reportOf returns the local status of a node, or nil.
func (m *Mover) reportOf(ctx context.Context, node string) *api.Status {
	if node != m.self {
		return m.Ops.StatusOf(ctx, node)
	}
	st, _ := m.env.Status(ctx, api.StatusQuery{Local: true}) // nil after an error
	return st
}

// WithNotes appends notes to the text of an outcome.
func WithNotes(text string, notes ...string) string {
	return strings.Join(append([]string{text}, notes...), ". Note: ")
}
