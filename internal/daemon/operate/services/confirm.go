package services

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/failover/forecast"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
)

const (
	// steadyFor is how long a service has to stay active if one observation proves nothing. A program without a check
	// is active as soon as it has started, even if it exits a moment later.
	steadyFor    = time.Second
	confirmEvery = 50 * time.Millisecond
)

// change is a planned operation that has been carried out, and that has succeeded only if its services serve clients.
type change struct {
	what     string   // "drain of a"
	services []string // only those that were running before
	retry    string   // the remedy after a rollback

	// undo rolls the change back for a service that has failed, and says what it did.
	undo func(ctx context.Context, service string) (string, error)
	// refine corrects this node's view of the services. It is nil if the heartbeats are evidence enough.
	refine func(ctx context.Context, st *api.Status, services []string)
	// failedOver describes a failover that already proves the failure of a service, or returns "". It may be nil.
	failedOver func(*api.Service) string
}

// confirm waits until the services of a change serve clients. It rolls back as soon as one fails, waits for the
// recovery, and returns an error that describes both.
//
// Handlers pass a context that outlives the request, because the operator may be connected through the failed service.
func (b *Handlers) confirm(ctx context.Context, c change, p api.Progress) error {
	var failed, undone []string
	e := &api.Error{Code: api.CodeFailed, What: c.what + " failed", Do: c.retry}
	var undoErr error
	err := b.awaitServed(ctx, c, p, func(s *api.Service, why string) {
		if failed = append(failed, s.Name); len(failed) == 1 {
			if e.Why = why; why == "" {
				e.Why = b.whyNotServed(ctx, s)
			}
		}
		if p != nil {
			p(api.Step{Text: s.Name + " is not healthy after the " + c.what, State: "failed"})
		}
		did, err := "", b.Commits.NoQuorum()
		if err == nil {
			did, err = c.undo(ctx, s.Name)
		}
		if undoErr = cmp.Or(undoErr, err); did != "" && !slices.Contains(undone, did) {
			undone = append(undone, did)
		}
	})
	if len(failed) == 0 {
		return err
	}
	result, explain := "Clients of "+commit.ServiceList(failed)+" are served again", "run hanode explain "+failed[0]
	switch {
	case undoErr != nil:
		cause := api.AsError(undoErr)
		e.What += " and was not rolled back"
		result, e.Do = "A rollback is not possible: "+cmp.Or(cause.Why, cause.What), cmp.Or(cause.Do, explain)
	case b.awaitServed(ctx, c, p, nil) != nil:
		result, e.Do = "The rollback has not restored service yet", explain
	default:
		e.What += " and was rolled back"
	}
	e.Why = strings.Join(slices.Concat([]string{e.Why}, undone, []string{result}), ". ")
	return e
}

// awaitServed waits until each service is active or has been passed to onFailure. If that is nil, it waits for failed
// services to recover.
func (b *Handlers) awaitServed(ctx context.Context, c change, p api.Progress, onFailure func(s *api.Service, why string)) error {
	pending, spec := slices.Clone(c.services), b.Cluster.Snapshot().State().Compiled()
	settled, activeSince := map[string]func(*api.Service) bool{}, map[string]time.Time{}
	var within time.Duration
	for _, name := range pending {
		patience := b.Reporter.Patience(name)
		if sv := spec.Service(name); sv != nil {
			for _, k := range sv.Checks {
				patience += k.Timeout
			}
		}
		settled[name], within = b.Mover.Settling(name, 0), max(within, patience)
	}
	resolved := func(s *api.Service) bool {
		switch {
		case s == nil, s.State == api.StateStopped && b.policyStop(s.Name) == "", s.State == api.StateAway: // a later command has taken over
			return true
		case s.State == api.StateActive:
			activeSince[s.Name] = cmp.Or(activeSince[s.Name], time.Now())
			sv := spec.Service(s.Name)
			return c.refine == nil && sv != nil && forecast.ProvesReadiness(sv) || time.Since(activeSince[s.Name]) >= steadyFor
		}
		delete(activeSince, s.Name)
		waitsForGroup := s.State == api.StateStarting && s.Active == ""
		if onFailure == nil || waitsForGroup {
			return false
		}
		why := ""
		if c.failedOver != nil {
			why = c.failedOver(s)
		}
		if why == "" && !settled[s.Name](s) {
			return false
		}
		onFailure(s, why)
		return true
	}
	for advanced, told := time.Now(), false; len(pending) > 0; time.Sleep(confirmEvery) {
		st, err := b.Reporter.Status(ctx, api.StatusQuery{Local: true})
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		if c.refine != nil {
			c.refine(ctx, st, pending)
		}
		before := len(pending)
		pending = slices.DeleteFunc(pending, func(name string) bool { return resolved(st.Service(name)) })
		switch waited := time.Since(advanced); {
		case len(pending) == 0:
			return nil
		case len(pending) < before: // the members of a group start one after the other
			advanced, told = time.Now(), false
		case waited > within:
			return &api.Error{Code: api.CodeTimeout, What: fmt.Sprintf("the %s is in effect, but was not confirmed within %s", c.what, within),
				Why: b.whyNotServed(ctx, st.Service(pending[0])), Do: "run hanode explain " + pending[0]}
		case waited > 2*steadyFor && !told:
			commit.TellStep(p, "waiting for %s to serve clients", commit.ServiceList(pending))
			told = true
		}
	}
	return nil
}

func (b *Handlers) whyNotServed(ctx context.Context, s *api.Service) string {
	note := cmp.Or(b.policyStop(s.Name), s.Note)
	if note == "" { // only its active node knows
		if st, err := b.Reporter.Status(ctx, api.StatusQuery{}); err == nil && st.Service(s.Name) != nil {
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
func (b *Handlers) policyStop(service string) string {
	c := b.Cluster.Snapshot()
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

// Baseline is the status before a change. It is empty if the caller does not wait for the result.
func (b *Handlers) Baseline(ctx context.Context, o api.Order) *api.Status {
	if !o.Plan && o.Via == "" && api.WantsConfirmation(ctx) {
		if st, err := b.Reporter.Status(ctx, api.StatusQuery{Local: true}); err == nil { // it fails only while the daemon stops
			return st
		}
	}
	return new(api.Status)
}
