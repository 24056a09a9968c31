package web

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanode/hanode/internal/api"
)

// Bounds of the orders of one cluster.
const (
	orderTime  = 15 * time.Minute // as in a shell: above a service's longest usual start
	maxRunning = 8
	keptOrders = 20
	keptSteps  = 200
	shownFor   = 2 * time.Minute // an order that has ended stands on every page for so long
)

// running is an order that was given, and what has become of it. The console holds its request: a page that is closed takes nothing back.
type running struct {
	No           int
	Title        string
	Who, Reason  string
	Command      string
	Began, Ended time.Time
	Steps        []api.Step
	Outcome      *result
	Based        bool   // it was submitted with the state of its plan
	Again        string // the address of its dialog
	Failed       *api.Error

	Parts int          // of a bulk action: the number of services
	halt  *atomic.Bool // of a bulk action: set it to cancel the rest
}

// Finished is the number of steps that are done.
func (r *running) Finished() int {
	if r.Parts > 0 && len(r.Steps) > 0 {
		return r.Steps[len(r.Steps)-1].N
	}
	return len(r.Steps)
}

// Done says whether it has ended.
func (r *running) Done() bool { return !r.Ended.IsZero() }

type orders struct {
	mu   sync.Mutex
	ctx  context.Context
	last int
	all  []*running // the oldest first
	work sync.WaitGroup
}

func (o *orders) begin(ctx context.Context) { o.ctx = ctx }
func (o *orders) wait()                     { o.work.Wait() }

// give carries an order out; told is called at its end, before any page shows the result.
func (o *orders) give(r running, do func(context.Context, api.Progress) (*result, error), told func(running)) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	open := 0
	for _, x := range o.all {
		if !x.Done() {
			open++
		}
	}
	if open >= maxRunning {
		return 0, api.Refusal("action refused", fmt.Sprintf("this console is already running %d actions on this cluster", open), "wait for one of them to finish")
	}
	o.last++
	r.No, r.Began = o.last, time.Now()
	one := &r
	if o.all = append(o.all, one); len(o.all) > keptOrders {
		i := slices.IndexFunc(o.all, (*running).Done)
		o.all = slices.Delete(o.all, i, i+1)
	}
	o.work.Go(func() {
		ctx, cancel := context.WithTimeout(o.ctx, orderTime*time.Duration(max(1, r.Parts)))
		defer cancel()
		out, err := do(ctx, func(s api.Step) {
			o.mu.Lock()
			defer o.mu.Unlock()
			s.AtMs = api.Ms(time.Since(one.Began)) // most steps come without a time
			if one.Steps = append(one.Steps, s); len(one.Steps) > keptSteps {
				one.Steps = one.Steps[1:]
			}
		})
		o.mu.Lock()
		end := *one
		o.mu.Unlock()
		end.Outcome, end.Failed, end.Ended = out, api.AsError(err), time.Now()
		told(end)
		o.mu.Lock()
		defer o.mu.Unlock()
		one.Outcome, one.Failed, one.Ended = end.Outcome, end.Failed, end.Ended
	})
	return r.No, nil
}

// find is a copy of an order, nil if it is not kept.
func (o *orders) find(no int) *running {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, r := range o.all {
		if r.No == no {
			one := *r
			one.Steps = slices.Clone(r.Steps)
			return &one
		}
	}
	return nil
}

// recent are those that run, and the last one if it has just ended, the newest first.
func (o *orders) recent() (out []*running) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for i := len(o.all) - 1; i >= 0; i-- {
		if r := *o.all[i]; !r.Done() || time.Since(r.Ended) < shownFor && len(out) == 0 {
			r.Steps = slices.Clone(r.Steps)
			out = append(out, &r)
		}
	}
	return out
}
