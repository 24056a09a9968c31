package sim

import (
	"context"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster/ticket"
)

// This file is the Scheduler for the packages tickets and moves. Each of their goroutines is a coroutine. It runs
// only inside an event of the simulation, until it blocks, so the seed decides every interleaving.

// task is a coroutine. It runs one function after another, because a new stack is expensive.
type task struct {
	resume func() (struct{}, bool)
	yield  func(struct{}) bool
	end    func()

	f     func()
	owner *daemon         // nil while it is idle
	waits uint64          // counts the waits that have ended, so that a late wake-up is ignored
	on    <-chan struct{} // the channel that it waits for
	ctx   context.Context // of that wait
}

// timeout is a context that ends by simulated time. Only Err reports that.
type timeout struct {
	context.Context
	w        *world
	deadline int64
}

func (c *timeout) Err() error {
	if c.w.t >= c.deadline {
		return context.DeadlineExceeded
	}
	return c.Context.Err()
}

func deadlineOf(ctx context.Context) int64 {
	if c, ok := ctx.(*timeout); ok {
		return c.deadline
	}
	return math.MaxInt64
}

// WithTimeout measures by the host's clock. In a coarse world short timers are late.
func (d *daemon) WithTimeout(ctx context.Context, after time.Duration) (context.Context, context.CancelFunc) {
	w := d.h.w
	if w.coarse() {
		after = max(after, ticket.Silence*2/3)
	}
	c := &timeout{Context: ctx, w: w, deadline: min(d.h.real(d.h.now().Add(after)), deadlineOf(ctx))}
	return c, func() { c.deadline = 0 }
}

// WithCancel returns a context whose cancellation ends the waits of other tasks.
func (d *daemon) WithCancel(ctx context.Context) (context.Context, context.CancelFunc) {
	c := &timeout{Context: ctx, w: d.h.w, deadline: deadlineOf(ctx)}
	return c, func() {
		c.deadline = 0
		for _, t := range d.tasks {
			if t.ctx != nil && t.ctx.Err() != nil {
				d.h.w.after(0, d.wakerOf(t))
			}
		}
	}
}

func (d *daemon) Sleep(ctx context.Context, duration time.Duration) error {
	sleeping, cancel := d.WithTimeout(ctx, duration)
	defer cancel()
	_ = d.Wait(sleeping, nil) // always an error
	return d.err(ctx)
}

func (d *daemon) Wall() time.Time { return time.UnixMilli(d.h.wall()) }

func (d *daemon) Go(f func()) { d.later(0, func() { d.run(f) }) }

func (d *daemon) Wait(ctx context.Context, done <-chan struct{}) error {
	for t := d.current; !closed(done); t.on = nil {
		if err := d.err(ctx); err != nil {
			return err
		}
		t.on = done
		_ = d.block(ctx) // the next turn of the loop reports it
	}
	return nil
}

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// err is the error of ctx. After a crash every context has ended.
func (d *daemon) err(ctx context.Context) error {
	if d.stopped {
		return context.Canceled
	}
	return ctx.Err()
}

// later runs f after a delay, unless the daemon has stopped. A pause delays it further.
func (d *daemon) later(delay time.Duration, f func()) {
	if !d.stopped {
		d.h.later(delay, f)
	}
}

// run runs f as a task until it blocks or returns.
func (d *daemon) run(f func()) {
	p := d.h.w.place()
	if len(p.idle) == 0 {
		t := new(task)
		t.resume, t.end = iter.Pull(func(yield func(struct{}) bool) {
			for t.yield = yield; ; {
				t.f()
				if t.f = nil; !yield(struct{}{}) {
					return
				}
			}
		})
		p.tasks, p.idle = append(p.tasks, t), append(p.idle, t)
	}
	t := p.idle[len(p.idle)-1]
	p.idle = p.idle[:len(p.idle)-1]
	t.f, t.owner = f, d
	d.tasks = append(d.tasks, t)
	d.resume(t)
}

func (d *daemon) resume(t *task) {
	t.waits++
	d.current = t
	t.resume()
	d.current = nil
	if p := d.h.w.place(); t.f == nil {
		t.waits++
		t.owner, p.idle = nil, append(p.idle, t)
		d.tasks = slices.DeleteFunc(d.tasks, func(o *task) bool { return o == t })
	}
	d.wakeReady()
}

// wakeReady schedules the tasks whose channels have been closed.
func (d *daemon) wakeReady() {
	for _, t := range d.tasks {
		if t.on != nil && closed(t.on) {
			t.on = nil
			d.h.w.after(0, d.wakerOf(t))
		}
	}
}

// waker returns a function that ends the next block of the current task. Only an event may call it.
func (d *daemon) waker() func() { return d.wakerOf(d.current) }

func (d *daemon) wakerOf(t *task) (wake func()) {
	waits := t.waits
	return func() {
		switch {
		case d.stopped || t.waits != waits:
		case d.h.paused:
			d.h.call(wake)
		default:
			d.resume(t)
		}
	}
}

// block suspends the current task until its waker is called or ctx ends.
func (d *daemon) block(ctx context.Context) error {
	if w, at := d.h.w, deadlineOf(ctx); at != math.MaxInt64 {
		w.after(time.Duration(at-w.t), d.waker())
	}
	t := d.current
	t.ctx = ctx
	t.yield(struct{}{})
	t.ctx = nil
	return d.err(ctx)
}

// stop ends the daemon. Its tasks run to their ends, and nothing that they do has an effect.
func (d *daemon) stop() {
	d.stopped, d.ctx.deadline = true, 0
	d.h.w.after(0, d.finish) // the caller may be one of the tasks
}

func (d *daemon) finish() {
	for len(d.tasks) > 0 {
		d.resume(d.tasks[0])
	}
}

// endTasks frees all coroutines at the end of a run.
func (p *pair) endTasks() {
	for _, t := range p.tasks {
		if d := t.owner; d != nil {
			d.stopped, d.ctx.deadline, d.current = true, 0, t
		}
		t.end()
	}
}
