package supervise

import (
	"slices"
	"sync"
	"time"
)

const (
	startsAtOnce = 8           // programs, of all services together
	longestTurn  = time.Second // a program that takes longer to begin keeps nobody else waiting
)

// turns bounds how many programs begin at the same time. The takeover of hundreds of services would otherwise keep the renewals of their leases from the processors.
var turns = queue{free: startsAtOnce}

// queue gives turns away: to the service of the highest priority first, then to who has waited for longest.
type queue struct {
	mu      sync.Mutex
	free    int
	waiting []*ticket // in the order in which they came
}

// ticket is a place in the queue.
type ticket struct {
	priority int
	turn     chan struct{} // closed when it is theirs
}

// take returns nil if there is a turn at once, else a place in the queue.
func (q *queue) take(priority int) *ticket {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.free > 0 {
		q.free--
		return nil
	}
	t := &ticket{priority, make(chan struct{})}
	q.waiting = append(q.waiting, t)
	return t
}

// leave gives up a place, or the turn that it has got meanwhile.
func (q *queue) leave(t *ticket) {
	q.mu.Lock()
	i := slices.Index(q.waiting, t)
	if i >= 0 {
		q.waiting = slices.Delete(q.waiting, i, i+1)
	}
	q.mu.Unlock()
	if i < 0 {
		q.giveBack()
	}
}

func (q *queue) giveBack() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.waiting) == 0 {
		q.free++
		return
	}
	next := 0
	for i, t := range q.waiting {
		if t.priority > q.waiting[next].priority {
			next = i
		}
	}
	close(q.waiting[next].turn)
	q.waiting = slices.Delete(q.waiting, next, next+1)
}

// myTurn says whether the program may begin now, with a turn that endTurn gives back. If not, spawn is called again when it may. The actor itself never waits:
// orders to stop or to kill reach it meanwhile.
func (p *proc) myTurn() bool {
	if p.called {
		p.called = false
		return true
	}
	if p.queued == nil {
		t := turns.take(p.s.cfg.Priority())
		if t == nil {
			return true
		}
		p.queued, p.waited = t, true
		p.wg.Go(func() {
			select {
			case <-t.turn:
				p.post(p.call)
			case <-p.quit:
			}
		})
	}
	p.restartAt = &decision{Restart: true}
	p.show(func(v *ProcessState) { v.State, v.Status = "starting", "waiting for other processes to start" })
	return false
}

// call has a process begin that had to wait, if that is still wanted.
func (p *proc) call() {
	p.queued, p.called = nil, true
	if p.want && p.run == nil && p.restartAt != nil && p.timers.restart == nil {
		p.spawn()
	}
	if p.called {
		p.called = false
		turns.giveBack()
	}
}

// endTurn returns what gives the turn back. It does so by itself when the program takes long.
func endTurn() func() {
	end := sync.OnceFunc(turns.giveBack)
	late := time.AfterFunc(longestTurn, end)
	return func() {
		late.Stop()
		end()
	}
}
