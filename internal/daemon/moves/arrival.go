package moves

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
)

const (
	// BriefStart is how long the node that runs a move waits for the start. See UntilReady for the longer wait.
	BriefStart = 300 * time.Millisecond
	// timelineWithin is how long a finished move waits for its times to appear in the log.
	timelineWithin = 2 * time.Second
	// readyWithin bounds UntilReady. It is below the default --timeout of the commands.
	readyWithin = 10 * time.Minute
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
	ended, err := m.Settled(ctx, a.Service, a.Starting, p)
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

// endedOtherwise explains why a service is not running on the target of a finished move.
func endedOtherwise(service, to string, now *api.Service, last *state.Decision) error {
	if to == "" {
		return withoutActiveNode(service, now, last)
	}
	e := &api.Error{Code: api.CodeFailed, What: fmt.Sprintf("%s is not running on %s", service, to),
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

// Settling returns a function that takes successive states of a service, and reports when Settled would return.
func (m *Mover) Settling(service string, starting time.Duration) func(*api.Service) bool {
	now := m.env.Snapshot()
	st := now.State()
	w := settling{vacancy: vacantLasts + 2*st.Timing().TTL, starting: starting}
	if s := st.ServiceByName(service); s != nil {
		spec, holder := st.Compiled().Service(service), s.Lock.Holder.Node
		if spec != nil && holder != 0 && holder != now.Self() && !now.Alive(holder) {
			w.vacancy += spec.ColdStartWait // the cluster waits for that node
		}
	}
	return func(s *api.Service) bool { return w.over(s, m.clock.Now()) }
}

// Settled waits until a service runs, has failed for a while, or has been starting for the given time (0: no limit).
func (m *Mover) Settled(ctx context.Context, service string, starting time.Duration, p api.Progress) (*api.Service, error) {
	settled := m.Settling(service, starting)
	var out *api.Service
	err := m.env.UntilService(ctx, service, p, func(s *api.Service) bool {
		out = s
		return settled(s)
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

// UntilReady waits until the services that have moved are ready, and returns the outcome of the last one.
//
// A service that is still starting when its start_timeout or readyWithin has passed is not an error: the move is done,
// and scripts follow it with "hanode wait". Only the node that took the command waits, so that several services start
// in parallel.
func (m *Mover) UntilReady(ctx context.Context, o api.Order, began time.Time, p api.Progress,
	moved ...*api.Outcome) (last *api.Outcome, err error) {
	if o.Plan || o.Via != "" || !api.WaitsUntilReady(ctx) {
		return moved[len(moved)-1], nil
	}
	if untimed := p; p != nil {
		p = func(s api.Step) {
			s.AtMs = api.Ms(m.since(began))
			untimed(s)
		}
	}
	reported := false
	for _, last = range moved {
		if last.ReadyMs >= 0 || last.Epoch == 0 {
			continue
		}
		if p != nil && !reported {
			text := fmt.Sprintf("%s has moved to %s; waiting until it is ready", last.Service, last.To)
			if len(moved) > 1 {
				text = fmt.Sprintf("%d services have moved; waiting until they are ready", len(moved))
			}
			p(api.Step{N: 2, Of: 2, Text: text, State: api.StepMoved})
			reported = true
		}
		epoch := cluster.Epoch(last.Epoch)
		a := Arrival{Service: last.Service, To: last.To, Before: epoch - 1, Epoch: epoch, Began: began}
		// UntilService fails after Patience, so the wait for a slow start has to end first.
		a.Starting = max(min(readyWithin-m.since(began), m.env.Patience(a.Service)-30*time.Second), BriefStart)
		if last, err = m.AwaitArrival(ctx, a, p); err != nil {
			return nil, err
		}
	}
	return last, nil
}
