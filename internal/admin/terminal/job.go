package terminal

import (
	"context"
	"io"
	"maps"
	"net/url"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hanode/hanode/internal/admin/action"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

const (
	planTimeout = 30 * time.Second
	runTimeout  = 15 * time.Minute // as on the command line
	planAtOnce  = 4
	maxSteps    = 200
)

// job is an action on one object, or the same action on several services. It runs in the background while the dialog draws it.
type job struct {
	backend api.Backend
	zone    *time.Location
	action  action.Action

	mu    sync.Mutex
	tasks []task
	steps []api.Step // of the task that is running, or the last one
}

// task is the part of a job for one object.
type task struct {
	form    url.Values
	planned bool
	plan    *action.Result // nil if the action has no plan
	refusal *api.Error     // of the plan
	event   api.Event      // the latest event when the plan was made, if the daemon does not guard the plan

	ended  bool
	result *action.Result
	err    *api.Error
}

func newJob(b api.Backend, zone *time.Location, forms []url.Values) *job {
	j := &job{backend: b, zone: zone, action: actionOf(forms[0])}
	for _, f := range forms {
		j.tasks = append(j.tasks, task{form: maps.Clone(f)})
	}
	return j
}

// state returns a copy of the progress.
func (j *job) state() ([]task, []api.Step) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Clone(j.tasks), slices.Clone(j.steps)
}

func (j *job) set(i int, t task) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.tasks[i] = t
}

// plan asks for the plan of each task.
func (j *job) plan(ctx context.Context) {
	tasks, _ := j.state()
	var g errgroup.Group
	g.SetLimit(planAtOnce)
	for i, t := range tasks {
		g.Go(func() error {
			j.set(i, j.planTask(ctx, t.form))
			return nil
		})
	}
	_ = g.Wait() // each task has its own error
}

func (j *job) planTask(ctx context.Context, form url.Values) task {
	t := task{form: form, planned: true}
	if !j.action.HasPlan() {
		return t
	}
	ctx, cancel := context.WithTimeout(ctx, planTimeout)
	defer cancel()
	event, eventErr := j.latestEvent(ctx, form) // before the plan, so that nothing can happen unnoticed between the two
	out, err := j.action.Run(ctx, action.Call{Values: form, Backend: j.backend, Order: api.Order{Plan: true}, Zone: j.zone})
	t.plan, t.event = out, event
	switch {
	case err != nil:
		t.refusal = api.AsError(err)
	case out.Plan == nil && out.Volume == nil: // "b is already the leader"
		t.refusal, t.plan = &api.Error{What: "nothing to do", Why: out.Text}, nil
	case out.Plan != nil && len(out.Plan.Discard) > 0, out.Volume != nil && len(out.Volume.Discard) > 0:
		t.refusal = api.Refusal("this action could lose data that no other replica has", "", "to accept the loss, run the command with --discard SERVICE")
	case eventErr != nil && j.guardsByEvent(t):
		t.refusal = api.AsError(eventErr)
	}
	return t
}

// confirmed returns the form with what the operator accepts by confirming the plan.
func (t *task) confirmed() url.Values {
	form := maps.Clone(t.form)
	if t.plan != nil && t.plan.Plan != nil {
		action.Accept(form, t.plan.Plan)
		if r := t.plan.Plan.Rewind; r != nil { // "5m ago" would select a later point
			form.Set("when", r.When)
		}
	}
	return form
}

func (t *task) base() uint64 {
	if t.plan == nil || t.plan.Plan == nil {
		return 0
	}
	return t.plan.Plan.Base
}

// guardsByEvent reports whether the console has to detect a change since the plan.
// Plans of volumes have no base, nor do plans of force from older daemons.
func (j *job) guardsByEvent(t task) bool {
	return t.base() == 0 && j.action.Confirmation(t.form).Level > api.ConfirmNone
}

func (j *job) latestEvent(ctx context.Context, form url.Values) (latest api.Event, err error) {
	err = api.OpEvents.Call(ctx, j.backend, api.EventQuery{Limit: 1, Service: form.Get("service")}, func(e api.Event) error {
		latest = e
		return nil
	})
	return latest, err
}

func planChanged() *api.Error {
	return &api.Error{Code: api.CodeMoved, What: "nothing was changed", Why: "the state of the cluster has changed since this plan was made"}
}

// run carries out the tasks whose plan was not refused, one after the other. It stops at the first
// failure that is not a refusal, because the same fault would probably interrupt the other services too.
func (j *job) run(ctx context.Context, reason string) {
	tasks, _ := j.state()
	for i, t := range tasks {
		if t.refusal != nil {
			continue
		}
		out, err := j.runTask(ctx, t, reason, len(tasks) > 1)
		t.ended, t.result, t.err = true, out, api.AsError(err)
		j.set(i, t)
		if err != nil && t.err.Code != api.CodeRefused && t.err.Code != api.CodeMoved {
			return
		}
	}
}

func (j *job) runTask(ctx context.Context, t task, reason string, bulk bool) (*action.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, runTimeout)
	defer cancel()
	switch {
	case bulk: // the earlier tasks have changed the base, so a new plan must equal the one that was confirmed
		again := j.planTask(ctx, t.form)
		if again.refusal != nil {
			return nil, again.refusal
		}
		if !samePlan(t.plan, again.plan) {
			return nil, planChanged()
		}
		t = again
	case j.guardsByEvent(t):
		event, err := j.latestEvent(ctx, t.form)
		if err != nil {
			return nil, err
		}
		if event.Seq != t.event.Seq || event.Text != t.event.Text {
			return nil, planChanged()
		}
	}
	began := time.Now()
	j.mu.Lock()
	j.steps = nil
	j.mu.Unlock()
	return j.action.Run(ctx, action.Call{Values: t.confirmed(), Backend: j.backend, Order: api.Order{Reason: reason, Base: t.base()}, Zone: j.zone, Progress: func(s api.Step) {
		if s.AtMs == 0 {
			s.AtMs = api.Ms(time.Since(began))
		}
		j.mu.Lock()
		defer j.mu.Unlock()
		j.steps = append(j.steps[max(0, len(j.steps)-maxSteps+1):], s)
	}})
}

func samePlan(a, b *action.Result) bool {
	return a != nil && b != nil && a.Plan != nil && b.Plan != nil && a.Plan.Order == b.Plan.Order && a.Plan.Risk.None() == b.Plan.Risk.None()
}

// failed reports whether a task that has ended did not achieve its purpose.
func (t *task) failed() bool {
	return t.err != nil || t.result != nil && (t.result.Differs() || t.result.Unverified())
}

func errorText(e *api.Error) func(io.Writer, ui.Options) {
	return func(w io.Writer, o ui.Options) { ui.Error(w, e, o) }
}
