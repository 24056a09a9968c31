package agent

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/remedy"
)

const (
	lookEvery = 50 * time.Millisecond  // between two looks at role and life
	fastEvery = 50 * time.Millisecond  // until the first success, at most
	fastExec  = 250 * time.Millisecond // the same for programs, which are dearer
	fastFor   = 60 * time.Second       // how long that goes on in one life

	// The first two of those intervals are divided by these, so that a quick start is not measured as much longer than it was.
	firstParts, secondParts = 10, 5
)

// conditions decide whether a check runs. Its judge starts again when they change.
type conditions struct {
	role   string
	life   uint64
	paused bool
	inRole bool // the check runs in this role
}

// loop runs one check. All fields belong to its goroutine, except that watch calls moved.
type loop struct {
	spec  cluster.CheckSpec
	d     *Deps
	probe prober
	tell  func(Status)
	judge Judge
	look  chan struct{} // role or life may have changed

	judged atomic.Pointer[conditions] // under which the judge started; nil before the first start

	here   bool            // the check runs in this role, and is not paused
	began  cluster.Instant // of this role and life
	next   cluster.Instant // when the next run is due
	grid   cluster.Instant // a past due time, from which the next ones are counted
	cancel context.CancelFunc
	done   chan Result // of the run under way
}

func newLoop(spec cluster.CheckSpec, d *Deps, p prober, tell func(Status)) *loop {
	own := *d
	own.place = new(place)
	return &loop{spec: spec, d: &own, probe: p, tell: tell, judge: NewJudge(spec), done: make(chan Result, 1), look: make(chan struct{}, 1)}
}

func (l *loop) run(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	defer l.leave()
	l.begin()
	for {
		if l.moved() {
			l.drop()
			l.begin()
		}
		timer.Reset(l.wait(ctx))
		select {
		case <-ctx.Done():
			return
		case <-l.look:
		case r := <-l.done:
			l.cancel()
			l.cancel = nil
			if ctx.Err() != nil {
				return // the run was cut short by our end, not by a failure
			}
			if !l.moved() {
				l.result(r)
			}
		case <-timer.C:
			if l.judge.Tick(l.d.Now()) {
				l.changed()
			}
		}
	}
}

// moved says that role or life are others than those of the judge, or that the check was paused or is run again.
func (l *loop) moved() bool {
	judged := l.judged.Load()
	return judged == nil || *judged != l.conditions()
}

func (l *loop) conditions() conditions {
	role := l.d.Role()
	return conditions{role: role, life: l.d.Life(), paused: l.d.Paused(l.spec.Name), inRole: remedy.RunsAs(l.d.Service(), &l.spec, role)}
}

// begin starts a new role or life.
func (l *loop) begin() {
	now := l.d.Now()
	c := l.conditions()
	l.judged.Store(&c)
	l.here = c.inRole && !c.paused
	l.began, l.next, l.grid = now, now, now
	if l.judge.Reset(now) {
		l.changed()
	}
}

// wait starts a run if one is due and returns how long nothing else is.
func (l *loop) wait(ctx context.Context) time.Duration {
	const long = time.Hour
	now := l.d.Now()
	d := long
	if due := l.judge.Due(); due != 0 {
		d = min(d, due.Sub(now))
	}
	if l.here && l.cancel == nil {
		if l.next <= now {
			l.start(ctx, now)
		} else {
			d = min(d, l.next.Sub(now))
		}
	}
	return max(d, 0)
}

// start starts a run. The next one is due a whole number of intervals after this one was; what was missed is left out.
func (l *loop) start(ctx context.Context, now cluster.Instant) {
	var c context.Context
	c, l.cancel = context.WithCancel(ctx)
	l.grid = l.next
	go func() { l.done <- l.probe(c, &l.spec, l.d) }()
	l.schedule(now)
}

func (l *loop) schedule(now cluster.Instant) {
	every := l.every(now)
	l.next = l.grid.Add(every * (now.Sub(l.grid)/every + 1))
}

func (l *loop) every(now cluster.Instant) time.Duration {
	if st := l.judge.Status(); st.LastOK != 0 || st.NotRun && st.State != StateFailed || now.Sub(l.began) >= fastFor {
		return l.spec.Every
	}
	fast := fastEvery
	if runsProgram(l.spec) {
		fast = fastExec
	}
	switch since := now.Sub(l.began); {
	case l.spec.Every < fast:
		return l.spec.Every
	case since < fast:
		return fast / firstParts
	case since < 2*fast:
		return fast / secondParts
	}
	return fast
}

func (l *loop) result(r Result) {
	now := l.d.Now()
	if l.judge.Result(now, r) {
		l.changed()
	}
	l.schedule(now) // after the first success at the pace of the spec, and without a run at once after a long one
}

func (l *loop) changed() {
	st := l.judge.Status()
	l.d.Log.Debug("check", "check", st.Name, "state", string(st.State), "output", st.Output, "took", st.Took, "role", l.judged.Load().role)
	l.tell(st)
}

// leave ends the run under way, and lets its cgroup go, which sweep removes.
func (l *loop) leave() {
	l.drop()
	if g := l.d.place.group; g != nil {
		g.Close()
	}
}

// drop ends the run under way, if there is one, and forgets its result.
func (l *loop) drop() {
	if l.cancel != nil {
		l.cancel()
		<-l.done
		l.cancel = nil
	}
}
