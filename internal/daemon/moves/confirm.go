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
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/claim"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
)

const (
	confirmEvery = 50 * time.Millisecond
	rollbackOf   = "rollback of " // begins the reason of a rollback
	// alarmsWithin is how long the nodes may take to clear their alarms about a service that has recovered.
	alarmsWithin = 3 * time.Second
	// recoversWithin is how long a service may still be reported as failed after a rollback has repaired it.
	recoversWithin = 10 * time.Second
)

// Confirm waits until the services of a change serve clients, and returns notes on what it could not confirm. It rolls
// back as soon as a service fails, waits for the recovery, and returns an error that describes both.
//
// It outlives the request, because the operator may be connected through the failed service.
func (c *Change) Confirm(ctx context.Context, p api.Progress) (notes []string, _ error) {
	if c == nil {
		return nil, nil
	}
	if c.selectServices(); c.spec != nil && len(c.services) > 0 && p != nil {
		p(api.Step{Text: "waiting for " + commit.ServiceList(c.services) + " to be healthy with the new spec", State: api.StepMoved})
	}
	if err := c.confirm(context.WithoutCancel(ctx), p); err != nil {
		return nil, err
	}
	return append(c.caveats(ctx), c.awaitOthers(ctx)...), nil
}

// caveats lists what the success of a change does not prove.
func (c *Change) caveats(ctx context.Context) []string {
	notes := c.m.CheckNotes(ctx, c.services...)
	for _, name := range c.services {
		if c.Kind != KindApply && claim.ReplicatesItself(c.m.state().Compiled().Service(name)) {
			notes = append(notes, name+" replicates its own data, so hanode cannot confirm that its last writes reached the new node")
		}
		if s := c.m.state().ServiceByName(name); c.spec != nil && s != nil && (s.Stopped || s.Lock.Ticket.Elsewhere()) {
			event, remedy := "was stopped", fmt.Sprintf("run hanode spec revert %d", c.Version-1)
			if !s.Stopped { // each site numbers its own versions
				event, remedy = "moved to site "+s.Lock.Ticket.Other, "find the previous version with hanode spec log at that site, and run hanode spec revert there"
			}
			notes = append(notes, fmt.Sprintf("%s %s before it was confirmed to be healthy with the new spec. If it fails to start, %s", name, event, remedy))
		}
		if c.spec != nil && c.spec.restarts(name) {
			notes = append(notes, RestartLoss(c.spec.old.Service(name))...)
		}
	}
	return notes
}

// RestartLoss returns a warning if a restart in place can lose data that hanode does not store.
func RestartLoss(spec *cluster.ServiceSpec) []string {
	if !claim.ReplicatesItself(spec) {
		return nil
	}
	return []string{spec.Name + " replicates its own data. It restarts with only what it has saved to disk, and its standby may then copy that state"}
}

// selectServices finds the services that were serving clients, and that the change has affected.
func (c *Change) selectServices() {
	st := c.m.state()
	if c.Kind == KindApply {
		c.spec = c.newSpecChange(st)
	}
	c.services = nil
	for _, s := range st.Services {
		was, affected := c.Before[s.Name]
		switch {
		case !affected, c.Kind == KindDrain:
		case c.Kind == KindApply:
			affected = c.spec != nil && c.spec.affects(s.Name, was.Active)
		case c.Service != "":
			affected = uint64(s.Lock.Epoch) > was.Epoch
		default:
			affected = slices.ContainsFunc(st.Decisions, func(d state.Decision) bool {
				return d.Service == s.Name && d.Kind == c.Kind && d.OrderedBy == c.Who && uint64(d.EpochTo) > was.Epoch
			})
		}
		if affected {
			c.services = append(c.services, s.Name)
		}
	}
	for _, s := range st.Services {
		if _, served := c.Before[s.Name]; served && !slices.Contains(c.services, s.Name) && slices.Contains(c.services, c.leader(s.Name)) {
			c.services = append(c.services, s.Name)
		}
	}
}

func (c *Change) confirm(ctx context.Context, p api.Progress) error {
	undo, retry := c.undoMove, "fix the cause on the target node, then run the command again"
	switch c.Kind {
	case KindApply:
		undo, retry = c.undoSpec, fmt.Sprintf("correct the spec and apply it again. hanode spec show %d prints the version that failed", c.Version)
	case KindDrain:
		undo, retry = c.undoDrain, retry+". To drain "+c.Node+" regardless, add --allow-down"
	}
	var failed, undone []string
	e := &api.Error{Code: api.CodeFailed, What: c.String() + " failed", Do: retry}
	var undoErr, irreversible error
	var starts []failedStart
	defer func() { c.recordFailedStarts(ctx, starts) }()
	err := c.awaitServed(ctx, c.services, p, func(s *api.Service, why string) {
		if why == "" && len(failed) == 0 {
			why = c.m.whyNotServed(ctx, s)
		}
		if p != nil {
			p(api.Step{Text: s.Name + " is not healthy after the " + c.String(), State: "failed"})
		}
		if _, served := c.Before[s.Name]; !served {
			s.Note = why
			irreversible = cmp.Or(irreversible, endedOtherwise(s.Name, s.Active, s, nil))
			return
		}
		failed, e.Why = append(failed, s.Name), cmp.Or(e.Why, why)
		if s.Active != "" || c.m.policyStop(s.Name) != "" {
			t := c.m.env.Snapshot().Tenant(s.Name)
			starts = append(starts, failedStart{s.Name, cmp.Or(s.Active, t.Name()), why})
		}
		did, err := "", c.m.Ops.NoQuorum()
		if err == nil {
			did, err = undo(api.WithoutWaitForReady(ctx), s.Name)
		}
		if undoErr = cmp.Or(undoErr, err); did != "" && !slices.Contains(undone, did) {
			undone = append(undone, did)
		}
	})
	if len(failed) == 0 {
		return cmp.Or(irreversible, err)
	}
	result, explain := "Clients of "+commit.ServiceList(failed)+" are served again", "run hanode explain "+failed[0]
	if undoErr != nil {
		cause := api.AsError(undoErr)
		e.What += " and was not rolled back"
		result, e.Do = "A rollback is not possible: "+cmp.Or(cause.Why, cause.What), cmp.Or(cause.Do, explain)
	} else if err := c.awaitServed(ctx, c.services, p, nil); err != nil {
		cause := api.AsError(err)
		result, e.Do = "The rollback has not restored service: "+cmp.Or(cause.Why, cause.What), cmp.Or(cause.Do, explain)
	} else {
		e.What += " and was rolled back"
		c.m.awaitAlarms(ctx, failed)
	}
	e.Why = strings.Join(slices.Concat([]string{e.Why}, undone, []string{result}), ". ")
	return e
}

// awaitAlarms keeps a status that follows the command from contradicting its result.
func (m *Mover) awaitAlarms(ctx context.Context, recovered []string) {
	stale := func(a api.Alarm) bool { return a.Code == alarm.Down.Code && slices.Contains(recovered, a.Object) }
	for began := m.clock.Now(); m.since(began) < alarmsWithin; {
		st, err := m.env.Status(ctx, api.StatusQuery{})
		if err != nil || !slices.ContainsFunc(st.Alarms, stale) || m.clock.Sleep(ctx, 5*confirmEvery) != nil {
			return
		}
	}
}

// awaitServed waits until each service serves clients or has been passed to onFailure. If that is nil, it waits for
// failed services to recover, and returns an error if one fails again.
func (c *Change) awaitServed(ctx context.Context, services []string, p api.Progress, onFailure func(s *api.Service, why string)) error {
	m, pending := c.m, slices.Clone(services)
	watches := map[string]*settling{}
	var within time.Duration
	for _, name := range pending {
		patience := m.env.Patience(name)
		if sv := m.state().Compiled().Service(name); sv != nil {
			for _, k := range sv.Checks {
				patience += k.Timeout
			}
		}
		watches[name], within = m.watch(name), max(within, patience)
		if _, ran := c.Before[name]; ran && c.spec != nil { // its last results may be from the old spec
			watches[name].tested = false
		}
	}
	began, earlier := m.clock.Now(), m.state()
	var relapse error
	resolved := func(s *api.Service) bool {
		if s == nil || s.State == api.StateStopped && m.policyStop(s.Name) == "" || s.State == api.StateAway {
			return true // a later command has taken over
		}
		waitsForGroup := s.State == api.StateStarting && s.Active == ""
		if waitsForGroup {
			return false
		}
		w := watches[s.Name]
		settled := w.over(s, m.clock.Now())
		if s.State == api.StateActive {
			return w.served.Holds()
		}
		if onFailure == nil {
			if why := c.failedAgain(ctx, s, earlier, settled && m.since(began) > recoversWithin); why != "" {
				relapse = &api.Error{Code: api.CodeFailed, What: s.Name + " has failed again", Why: why, Do: "run hanode explain " + s.Name}
			}
			return false
		}
		why := c.failoverSince(s)
		if why == "" && !settled {
			return false
		}
		onFailure(s, why)
		return true
	}
	for advanced, told := m.clock.Now(), false; len(pending) > 0; {
		st, err := m.env.Status(ctx, api.StatusQuery{Local: true})
		if err != nil {
			return err
		}
		if c.spec != nil {
			c.askNodes(ctx, st, pending)
		}
		before := slices.Clone(pending)
		pending = slices.DeleteFunc(pending, func(name string) bool { return !c.hasYetToFollow(st, name, before) && resolved(st.Service(name)) })
		switch waited := m.since(advanced); {
		case relapse != nil:
			return relapse
		case len(pending) == 0:
			return nil
		case len(pending) < len(before): // the members of a group start one after the other
			advanced, told = m.clock.Now(), false
		case waited > within:
			return &api.Error{Code: api.CodeTimeout, What: fmt.Sprintf("the %s is in effect, but was not confirmed within %s", c, within),
				Why: m.whyNotServed(ctx, st.Service(pending[0])), Do: "run hanode explain " + pending[0]}
		case waited > 2*claim.SteadyFor && !told:
			commit.TellStep(p, "waiting for %s to serve clients", commit.ServiceList(pending))
			told = true
		}
		if m.clock.Sleep(ctx, confirmEvery) != nil {
			return api.Errorf(api.CodeTimeout, "the health of %s has not been confirmed yet; see hanode status", commit.ServiceList(pending))
		}
	}
	return nil
}

// failedAgain says why a service has failed since its rollback, or returns "" while it may still recover.
func (c *Change) failedAgain(ctx context.Context, s *api.Service, atRollback *state.State, settled bool) string {
	if !slices.Contains(c.services, s.Name) { // see awaitOthers
		return ""
	}
	failovers := 0
	for _, d := range c.m.state().Decisions {
		if d.Service == s.Name && d.ServiceFailed() && atRollback.Decision(d.ID) == nil {
			if failovers++; failovers > 1 { // the cause of the first may predate the rollback
				return fmt.Sprintf("%s was not healthy on %s: %s", s.Name, d.From, d.Reason)
			}
		}
	}
	if !settled {
		return ""
	}
	if s.State == api.StateFailed && s.Active != "" { // the state of an earlier failure lasts throughout a slow start
		report := c.m.reportOf(ctx, s.Active)
		if report == nil || report.Service(s.Name) == nil {
			return ""
		}
		there := report.Service(s.Name)
		exited := slices.ContainsFunc(there.Processes, func(p api.Process) bool { return p.State == "failed" })
		mayBeStarting := c.spec != nil || s.Outlook == api.OutlookFailsEverywhere
		if there.Recovering || mayBeStarting && !exited {
			return ""
		}
	}
	return c.m.whyNotServed(ctx, s)
}

func summary(e *api.Error) string { return strings.TrimSuffix(e.What+": "+e.Why, ": ") }

func (m *Mover) whyNotServed(ctx context.Context, s *api.Service) string {
	note := cmp.Or(m.policyStop(s.Name), s.Note)
	if note == "" { // only its active node knows
		if st, err := m.env.Status(ctx, api.StatusQuery{}); err == nil && st.Service(s.Name) != nil {
			note = st.Service(s.Name).Note
		}
	}
	where := ""
	if s.Active != "" && s.Outlook != api.OutlookFailsEverywhere {
		where = " on " + s.Active
	}
	return strings.TrimSuffix(fmt.Sprintf("%s was not healthy%s: %s", s.Name, where, note), ": ")
}

// policyStop says why on_failure has stopped a service. It is "" if the service runs, or if an operator stopped it.
func (m *Mover) policyStop(service string) string {
	c := m.env.Snapshot()
	if !c.Tenant(service).Stopped {
		return ""
	}
	for _, d := range slices.Backward(c.State().Decisions) {
		if d.Service == service && d.Kind == "stop" {
			if d.OrderedBy == "policy" {
				return d.Sentence
			}
			break
		}
	}
	return ""
}
