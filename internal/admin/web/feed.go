package web

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

// Cluster is one cluster that the console shows.
type Cluster struct {
	Key  string // in addresses
	Name string // until it says its own
	// As asks the cluster for a user with a role; "": for the console itself.
	As func(user, role string) api.Backend
	// User and Role are those of the pass by which it is reached: whoever has it is that operator. "": the session says who asks.
	User, Role string
	// Command is what stands before the arguments of a command that does the same: "hanode --pass alice.pass".
	Command string
}

// How a feed asks.
const (
	lively    = time.Second             // between two questions while somebody looks
	atOnce    = 250 * time.Millisecond  // ... and when something has just happened
	calm      = 5 * time.Second         // ... and while nobody does
	lookedFor = 5 * time.Second         // somebody looks who has asked so recently
	patience  = 3 * time.Second         // with one answer
	oldAfter  = 2500 * time.Millisecond // a status is old then, so that pages say so within 3 s
	maxEvents = 10000                   // that are kept of a cluster
	maxAsked  = 200                     // other answers that are kept
)

// feed has what a cluster has said last, as one role may see it.
type feed struct {
	*sharedFeed
	redacts bool
}

// seenBy returns the feed for a user. The console asks with its own role, so the daemon cannot redact the answers.
func (f *feed) seenBy(role string) *feed { return &feed{f.sharedFeed, !api.RoleOperate.Allows(role)} }

func visible[T any](f *feed, v T) T {
	if f.redacts {
		return api.Redact(v)
	}
	return v
}

// sharedFeed is the part of a feed that all browsers share.
type sharedFeed struct {
	Cluster
	orders  orders
	history history

	mu       sync.Mutex
	status   *api.Status
	got      time.Time // when that came
	failed   *api.Error
	events   []api.Event // the oldest first
	looked   time.Time
	wake     chan struct{} // holds one when somebody looks who did not before, or when something has happened
	news     chan struct{} // closed when there is something new
	answers  map[string]*answer
	unfollow func()         // ends the present stream of events
	work     sync.WaitGroup // questions that are asked in the background
}

func newFeed(c Cluster) *feed {
	return &feed{sharedFeed: &sharedFeed{Cluster: c, wake: make(chan struct{}, 1), news: make(chan struct{}), answers: map[string]*answer{}, unfollow: func() {}}}
}

// run asks until ctx ends.
func (f *feed) run(ctx context.Context) {
	f.work.Go(func() { f.follow(ctx) })
	for ctx.Err() == nil {
		asked := time.Now()
		f.poll(ctx)
		pause := calm
		if f.isLookedAt() {
			pause = lively
		}
		select {
		case <-time.After(max(atOnce, pause-time.Since(asked))):
		case <-f.wake:
			time.Sleep(atOnce - time.Since(asked)) // much may happen at once
		case <-ctx.Done():
		}
	}
	f.work.Wait()
	f.orders.wait()
}

func (f *feed) isLookedAt() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return time.Since(f.looked) < lookedFor
}

func (f *feed) poll(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	st, err := f.As("", "").Status(ctx, api.StatusQuery{})
	if err == nil {
		f.history.recordStatus(time.Now(), st)
		if hasSites(st) {
			f.work.Go(func() { _, _ = f.sites(context.WithoutCancel(ctx)) }) // for the plot; pages tell the error
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if err != nil {
		f.failed = api.AsError(err)
		f.unfollow() // a stream from a dead host stays open and silent
		if ctx.Err() != nil {
			f.failed = &api.Error{Code: api.CodeTimeout, What: "no response for " + ui.Span(patience)}
		}
	} else {
		f.status, f.got, f.failed = st, time.Now(), nil
	}
	f.changed()
}

// changed tells whoever waits for news. Called with mu held.
func (f *feed) changed() {
	close(f.news)
	f.news = make(chan struct{})
}

// follow keeps the newest events. After a broken stream it begins anew, so that a cluster that was made anew is not mixed with the old one.
func (f *feed) follow(ctx context.Context) {
	for ctx.Err() == nil {
		fresh := true
		stream, cancel := context.WithCancel(ctx)
		f.mu.Lock()
		f.unfollow = cancel
		f.mu.Unlock()
		// poll tells why a cluster does not answer.
		_ = api.OpEvents.Call(stream, f.As("", ""), api.EventQuery{Follow: true, Limit: maxEvents}, func(e api.Event) error {
			f.mu.Lock()
			defer f.mu.Unlock()
			if fresh {
				f.events, fresh = nil, false
			}
			if f.events = append(f.events, e); len(f.events) > maxEvents+maxEvents/10 { // seldom, so that it costs little
				f.events = append([]api.Event(nil), f.events[len(f.events)-maxEvents:]...)
			}
			for _, a := range f.answers {
				a.overtaken = true
			}
			if time.Since(f.looked) < lookedFor {
				f.rouse()
			}
			return nil
		})
		cancel()
		select {
		case <-time.After(patience):
		case <-ctx.Done():
		}
	}
}

// sight is what is known of a cluster at one moment.
type sight struct {
	Status *api.Status // nil: it has not answered yet
	Age    time.Duration
	Failed *api.Error // why it does not answer
	Old    bool       // too old to act on
	News   <-chan struct{}
}

// look is the present sight. Whoever looks keeps the feed lively.
func (f *feed) look() sight {
	f.mu.Lock()
	defer f.mu.Unlock()
	if time.Since(f.looked) > lookedFor {
		f.rouse()
	}
	f.looked = time.Now()
	return visible(f, f.sightLocked())
}

// lookAfresh is look for a page. A feed that nobody looked at asks seldom, so its status may be
// old although the cluster is well: the first visitor waits for the next one.
func (f *feed) lookAfresh(ctx context.Context) sight {
	rested := !f.isLookedAt()
	s := f.look()
	if !rested || s.Failed != nil || !s.Old && s.Age < lively {
		return s
	}
	select {
	case <-s.News:
	case <-time.After(oldAfter):
	case <-ctx.Done():
	}
	return f.look()
}

// lastEvent numbers the newest thing that has happened.
func (f *feed) lastEvent() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.events) == 0 {
		return 0
	}
	return f.events[len(f.events)-1].Seq
}

// rouse has the cluster asked at once.
func (f *feed) rouse() {
	select {
	case f.wake <- struct{}{}:
	default:
	}
}

// glance is look for those who see many clusters at once: it wakes nobody.
func (f *feed) glance() sight {
	f.mu.Lock()
	defer f.mu.Unlock()
	return visible(f, f.sightLocked())
}

func (f *feed) sightLocked() sight {
	s := sight{Status: f.status, Failed: f.failed, News: f.news}
	if f.status != nil {
		s.Age = time.Since(f.got)
	}
	bound := oldAfter
	if time.Since(f.looked) > lookedFor {
		bound += calm
	}
	s.Old = f.status == nil || f.failed != nil || s.Age > bound
	if s.Old && f.status != nil { // the words say that it was so
		last := *f.status
		last.Source, last.AgeMs = api.SourceLastKnown, api.Ms(s.Age)
		s.Status = &last
	}
	return s
}

// newest are up to n events that pass, the newest first, and whether there are more.
func (f *feed) newest(n int, pass func(*api.Event) bool) (out []api.Event, more bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := len(f.events) - 1; i >= 0; i-- {
		e := visible(f, f.events[i]) // a search must not find hidden text either
		if !pass(&e) {
			continue
		}
		if len(out) == n {
			return out, true
		}
		out = append(out, e)
	}
	return out, false
}

// answer is what a cluster has said to another question than that for its status.
type answer struct {
	value     any // the last good one
	err       error
	at        time.Time
	coming    chan struct{} // closed when the next one has come; nil: none is asked for
	overtaken bool          // something has happened since it was asked for
}

// ask answers a question that pages have beside the status. An answer older than fresh is renewed
// in the background. The caller waits where there is none, or only one too old to be shown as true.
// Nobody waits for a cluster whose status is old: its pages are grey and show the last answer.
func ask[A any](ctx context.Context, f *feed, question string, fresh time.Duration, do func(context.Context, api.Backend) (A, error)) (A, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	a := f.answers[question]
	if a == nil {
		if len(f.answers) >= maxAsked {
			clear(f.answers)
		}
		a = &answer{}
		f.answers[question] = a
	}
	var none A
	if f.sightLocked().Old {
		if last, ok := a.value.(A); ok {
			return visible(f, last), nil
		}
		return none, api.Errorf(api.CodeUnreachable, "%s is not responding", f.Name)
	}
	tooOld := time.Since(a.at) > fresh+patience
	if a.coming == nil && (a.overtaken || time.Since(a.at) > fresh) {
		a.coming, a.overtaken = make(chan struct{}), false
		f.work.Go(func() {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), patience)
			defer cancel()
			v, err := do(ctx, f.As("", ""))
			f.mu.Lock()
			defer f.mu.Unlock()
			if err == nil {
				a.value = v
			}
			close(a.coming)
			a.err, a.at, a.coming = err, time.Now(), nil
		})
	}
	if coming := a.coming; tooOld {
		f.mu.Unlock()
		select {
		case <-coming:
		case <-ctx.Done():
		}
		f.mu.Lock()
	}
	if err := cmp.Or(ctx.Err(), a.err); err != nil {
		return none, err
	}
	return visible(f, a.value.(A)), nil
}

// forget drops all answers: an order has changed what they say.
func (f *feed) forget() {
	f.mu.Lock()
	defer f.mu.Unlock()
	clear(f.answers)
	f.rouse()
}
