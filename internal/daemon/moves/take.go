package moves

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/site"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/survey"
	"github.com/hanode/hanode/internal/daemon/tickets"
)

// These calls between sites are answered by Take and TakeGroup. The sites may run different versions, so the names
// and the JSON encoding of Released and RemoteOutcome must not change.
const (
	CallTake      = "site-take"
	CallTakeGroup = "site-take-group"
)

// Released is what the heir needs to take a service.
type Released struct {
	Word     ticket.Word
	Decision state.Decision
	Elapsed  time.Duration // on the decision's timeline
	Running  bool          // the service was running, so this move measures its outage
}

// RemoteOutcome is the result of a command that ran for the other site.
type RemoteOutcome struct {
	Out *api.Outcome
	Err *api.Error
}

// RemoteOutcomeOf prepares a result for the other site.
func RemoteOutcomeOf(out *api.Outcome, err error) RemoteOutcome {
	return RemoteOutcome{out, APIError(err)}
}

// APIError is an error as an operator gets it; nil stays nil.
func APIError(err error) (e *api.Error) {
	if err != nil && !errors.As(err, &e) {
		e = &api.Error{Code: api.CodeFailed, What: err.Error()}
	}
	return e
}

// SharedWith returns a service that this site shares with the site from, and refuses any other.
func (m *SiteMover) SharedWith(from, service string) (*snapshot.Shared, error) {
	if s := snapshot.SharedNamed(m.sites.SharedNow(), service); s != nil && s.Peer == from {
		return s, nil
	}
	why := fmt.Sprintf("%s does not share the service %s with %s", m.sites.Own(), service, from)
	return nil, &site.Refused{Why: why, Do: seeStatus}
}

// Take starts a service that the site from has released to this node.
func (m *SiteMover) Take(ctx context.Context, from string, q Released) (RemoteOutcome, error) {
	zero, d := m.clock.Now().Add(-q.Elapsed), &q.Decision
	if _, err := m.SharedWith(from, d.Service); err != nil {
		return RemoteOutcome{}, err
	}
	if err := m.inherit(ctx, tickets.Part{Order: m.takeOrder(d, zero), Node: m.self, Basis: tickets.Basis{Released: &q.Word}}); err != nil {
		return RemoteOutcome{}, err
	}
	out, _, err := m.allStarted(ctx, []*state.Decision{d}, zero, nil)
	if err == nil && q.Running {
		m.noteOutage(ctx, d.Service, d.To, out.ReadyMs)
	}
	return RemoteOutcomeOf(out, err), nil
}

// TakeGroup starts the members of a group that the site from has released.
func (m *SiteMover) TakeGroup(ctx context.Context, from string, takes []Released) (RemoteOutcome, error) {
	if len(takes) == 0 {
		return RemoteOutcome{}, &site.Refused{Why: "the request lists no services", Do: "run the same version at both sites"}
	}
	zero := m.clock.Now().Add(-takes[0].Elapsed)
	var parts []tickets.Part
	var s *snapshot.Shared
	for _, q := range takes {
		var err error
		if s, err = m.SharedWith(from, q.Decision.Service); err != nil {
			return RemoteOutcome{}, err
		}
		o := m.takeOrder(&q.Decision, zero)
		parts = append(parts, tickets.Part{Order: o, Node: q.Word.Heir, Basis: tickets.Basis{Released: &q.Word}})
	}
	if err := m.inherit(ctx, parts...); err != nil {
		return RemoteOutcome{}, err
	}
	out, err := m.AwaitTaken(ctx, s, parts, zero, nil)
	for _, q := range takes {
		if err == nil && q.Running {
			m.noteOutage(ctx, q.Decision.Service, q.Decision.To, out.ReadyMs)
		}
	}
	return RemoteOutcomeOf(out, err), nil
}

// standbyAnswersWithin bounds what a silent node adds to the outage of a move.
const standbyAnswersWithin = time.Second

// inherit takes released tickets. A second replica that has the last write is in sync from the start (T17).
func (m *SiteMover) inherit(ctx context.Context, parts ...tickets.Part) error {
	before := m.env.Snapshot() // the log ignores a standby that has restarted since then
	st := before.State()
	here := sync.OnceValue(func() survey.Views {
		ctx, cancel := m.clock.WithTimeout(ctx, standbyAnswersWithin)
		defer cancel()
		return m.sites.SurveyHere(ctx)
	})
	for i := range parts {
		p := &parts[i]
		spec := st.Compiled().Service(p.Service)
		_, last, lossless := p.Decision.Release()
		if !lossless || spec == nil || len(spec.Volumes) == 0 {
			continue
		}
		complete := func(node string) bool { return slices.Contains(here().NodesWith(m.sites.Own(), p.Service, last), node) }
		for _, node := range spec.Nodes {
			if n := st.MemberByName(node); n != nil && node != p.Node && before.Alive(n.No) && complete(node) && complete(p.Node) {
				p.Basis.Standby = ticket.Run{Node: n.No, Inc: st.Group.Admission(n.No).Inc}
				break
			}
		}
	}
	_, err := m.tickets.TakeAll(ctx, parts)
	return err
}

// takeOrder continues the other site's decision at this site.
func (m *SiteMover) takeOrder(d *state.Decision, zero time.Time) tickets.Order {
	m.addStep(d, zero, "taken over by "+d.To)
	return tickets.Order{Service: d.Service, Who: d.OrderedBy, Reason: d.Reason, Decision: d}
}

func (m *SiteMover) addStep(d *state.Decision, zero time.Time, what string) {
	d.Steps = append(d.Steps, state.Step{Us: m.since(zero).Microseconds(), Kind: state.StepOther, What: what, Who: m.self})
}

// AwaitTaken waits until the services whose tickets this site has taken run. The outcome is that of s, or of its
// group, and counts its times from zero.
func (m *SiteMover) AwaitTaken(ctx context.Context, s *snapshot.Shared, parts []tickets.Part, zero time.Time,
	p api.Progress) (out *api.Outcome, err error) {
	var taken []*state.Decision
	for _, part := range parts {
		taken = append(taken, part.Decision)
	}
	staysStopped := func(d *state.Decision) bool {
		return m.env.Snapshot().Tenant(d.Service).Stopped && m.policyStop(d.Service) == ""
	}
	if starting := slices.DeleteFunc(slices.Clone(taken), staysStopped); len(starting) > 0 {
		taken = starting
	}
	out, ids, err := m.allStarted(ctx, taken, zero, p)
	if err != nil {
		return nil, err
	}
	if s.Group != "" {
		out.Service, out.Decisions, out.Decision, out.Epoch = s.Name, ids, m.sites.LastSiteMove(s.Name), 0
		out.Text = fmt.Sprintf("%s is active at %s, ready after %s",
			survey.Subject(s), out.To, human.Duration(out.ReadyMs.D()))
		out.Next = []string{seeStatus, "hanode explain " + s.Name}
	}
	return out, nil
}

// allStarted waits until the services that this site has taken serve clients. It returns the outcome of the last one,
// and the decisions of all. The time that the proof takes does not count as outage.
func (m *SiteMover) allStarted(ctx context.Context, taken []*state.Decision, zero time.Time,
	p api.Progress) (out *api.Outcome, ids []string, err error) {
	watches := make([]*settling, len(taken))
	for i, d := range taken {
		commit.TellStep(p, "starting %s at %s", d.Service, d.To)
		watches[i] = m.watch(d.Service)
		watches[i].proves = false
		if _, err = m.started(ctx, d, watches[i], zero); err != nil {
			return nil, nil, err
		}
	}
	for i, d := range taken {
		watches[i].proves = true
		if out, err = m.started(ctx, d, watches[i], zero); err != nil {
			return nil, nil, err
		}
		ids = append(ids, out.Decision)
	}
	return out, ids, nil
}

func (m *SiteMover) started(ctx context.Context, d *state.Decision, w *settling, zero time.Time) (*api.Outcome, error) {
	now, err := m.settle(ctx, d.Service, w, nil)
	if err != nil && !errors.As(err, new(*api.Error)) { // CodeFailed would make the other site roll the move back
		err = &api.Error{Code: api.CodeTimeout, What: err.Error(), Why: d.Service + " may still be starting at " + d.To, Do: seeStatus}
	}
	if err != nil {
		return nil, err
	}
	if declared := d.Kind == "site-claim" || d.Kind == "site-failover"; declared && now.State != api.StateActive {
		return nil, &api.Error{Code: api.CodeFailed, Why: now.Note, What: fmt.Sprintf("%s now owns %s, but the service is not running", d.To, d.Service),
			Do: "hanode status " + d.Service + " shows the next step"}
	}
	if now.State != api.StateActive {
		return nil, &api.Error{Code: api.CodeFailed, Why: now.Note,
			What: fmt.Sprintf("%s has moved to %s but is not running there", d.Service, d.To),
			Do: fmt.Sprintf("on %s, run hanode explain %s. To move the service back, run hanode site switchover %[2]s",
				m.self, d.Service)}
	}
	took := api.Ms(w.active.Sub(zero))
	return &api.Outcome{Service: d.Service, From: d.From, To: d.To, Epoch: now.Epoch,
		OutageMs: api.NotKnown, ReadyMs: took, TookMs: took, Decision: m.sites.LastSiteMove(d.Service),
		Text: fmt.Sprintf("%s is active on %s at %s, ready after %s",
			d.Service, now.Active, d.To, human.Duration(took.D())),
		Next: []string{seeStatus, "hanode explain " + d.Service}}, nil
}

// noteOutage adds to the decision of a planned move how long the service was down. Both sites record it, for the
// forecast of the next move.
func (m *SiteMover) noteOutage(ctx context.Context, service, to string, outage api.Millis) {
	var id uint64
	for _, d := range slices.Backward(m.env.Snapshot().State().Decisions) {
		planned := d.Kind == "site-switchover" || d.Kind == "site-failback"
		if planned && d.Service == service && d.To == to && d.Outcome == "done" {
			id = d.ID
			break
		}
	}
	if id == 0 || outage <= 0 {
		return
	}
	ctx, cancel := m.clock.WithTimeout(ctx, time.Second)
	defer cancel()
	d := &state.Decision{ID: id, OutageMs: max(1, outage.D().Milliseconds())}
	if _, err := m.env.Commit(ctx, &state.Command{Who: "policy", Decision: d}); err != nil {
		m.log.Warn("cannot record the outage of a site switchover", "service", service, "err", err)
	}
}
