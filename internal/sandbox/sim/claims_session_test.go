package sim

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// bubbleEpoch is the time at which every synctest bubble starts.
var bubbleEpoch = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

// A session runs real handlers against a deployment, in a synctest bubble whose clock follows the simulated one. No
// goroutine outlives it, so the deployment can be checkpointed between sessions.
//
// Goroutines and the simulator take turns. Goroutines only read the deployment. Their effects are queued, and applied in
// sorted order when all of them are blocked, so the result does not depend on the Go scheduler.
type session struct {
	d   *deployment
	ctx context.Context

	mu      sync.Mutex // guards the rest, and the deployment
	nodes   map[*machine]*apiNode
	effects []effect
	waiters []waiter
}

type effect struct {
	key   string
	apply func()
}

type waiter struct {
	ready func() bool
	wake  chan struct{}
}

// quantum is how long the simulator runs between two turns of the goroutines.
const quantum = 50 * time.Millisecond

// inSession calls f in a new session. A violation of the protocol is passed on as a panic.
func (d *deployment) inSession(t *testing.T, f func(*session)) {
	var broke *violation
	synctest.Test(t, func(*testing.T) {
		time.Sleep(time.Duration(d.sites[0].t))
		ctx, cancel := context.WithCancel(context.Background())
		d.session = &session{d: d, ctx: ctx, nodes: map[*machine]*apiNode{}}
		defer func() {
			if r := recover(); r != nil {
				v, ok := r.(violation)
				if broke = &v; !ok {
					panic(r)
				}
			}
			cancel()
			time.Sleep(time.Hour)
		}()
		f(d.session)
	})
	if broke != nil {
		panic(*broke)
	}
}

func (s *session) locked(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

// yield lets the goroutines run until they all wait for time to pass.
func (s *session) yield() {
	for busy := true; busy; {
		synctest.Wait()
		s.locked(func() {
			effects := s.effects
			s.effects, busy = nil, false
			slices.SortStableFunc(effects, func(a, b effect) int { return cmp.Compare(a.key, b.key) })
			for _, e := range effects {
				e.apply()
			}
			s.waiters = slices.DeleteFunc(s.waiters, func(w waiter) bool {
				ready := w.ready()
				if ready {
					busy = true
					close(w.wake)
				}
				return ready
			})
		})
	}
}

// runFor lets simulated time pass.
func (s *session) runFor(d time.Duration) {
	for step := quantum; d > 0; d -= step {
		s.locked(func() {
			if len(s.nodes) == 0 && len(s.d.sites) == 1 {
				step = d
			}
			for _, c := range s.d.sites {
				c.run(c.t + int64(step))
			}
			for _, m := range s.d.machines {
				if n := s.nodes[m]; n != nil && n.life != m.life {
					n.cancel()
					delete(s.nodes, m)
				}
				if len(s.d.sites) > 1 && m.isLiveNode() {
					s.nodeLocked(m) // its tickets need it
				}
			}
		})
		time.Sleep(step)
		s.yield()
	}
}

// runUntil lets time pass until done returns true, and reports whether that happened within the limit.
func (s *session) runUntil(limit time.Duration, done func() bool) bool {
	for ; limit > 0 && !done(); limit -= machineTick {
		s.runFor(machineTick)
	}
	return done()
}

// request runs an operator's request on a node, and lets time pass until it returns.
func request[A any](s *session, on *machine, f func(context.Context, *apiNode) (A, error)) (answer A, err error) {
	n, done := s.node(on), make(chan struct{})
	go func() {
		defer close(done)
		ctx, cancel := context.WithTimeout(n.ctx, 20*time.Second)
		defer cancel()
		answer, err = f(ctx, n)
	}()
	for s.yield(); !closed(done); {
		s.runFor(quantum)
	}
	return answer, err
}

func (s *session) node(m *machine) (n *apiNode) {
	s.locked(func() { n = s.nodeLocked(m) })
	return n
}

func (s *session) nodeLocked(m *machine) *apiNode {
	if s.nodes[m] == nil {
		s.nodes[m] = newAPINode(s, m)
	}
	return s.nodes[m]
}

// read calls f, unless the daemon has stopped.
func (n *apiNode) read(f func()) {
	n.s.locked(func() {
		if n.running() {
			f()
		}
	})
}

func (n *apiNode) running() bool { return n.ctx.Err() == nil && n.m.life == n.life }

// when returns a channel that is closed once ready returns true.
func (n *apiNode) when(ready func() bool) <-chan struct{} {
	wake := make(chan struct{})
	n.s.locked(func() { n.s.waiters = append(n.s.waiters, waiter{func() bool { return n.running() && ready() }, wake}) })
	return wake
}

func (n *apiNode) await(ctx context.Context, c <-chan struct{}) error {
	select {
	case <-c:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-n.ctx.Done():
		return n.ctx.Err()
	}
}

// change applies an effect, and waits for that.
func (n *apiNode) change(key string, f func()) error {
	n.read(func() {
		n.s.effects = append(n.s.effects, effect{n.m.name + key, func() {
			if n.running() {
				f()
			}
		}})
	})
	return n.await(n.ctx, n.when(func() bool { return true }))
}
