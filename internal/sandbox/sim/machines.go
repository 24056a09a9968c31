package sim

import (
	"math/rand/v2"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/decide"
)

// Machines are programs in the place of what is modelled of the nodes: they carry out what the cores of a node order, and tell them what comes of it. With them the time of
// a run is theirs. There are two nodes, a and b, and a witness, and one service with data.
//
// The faults and orders of a run follow from its seed alone. The rest does only as far as the goroutines of the machines come to their turns in the same order.
type Machines interface {
	// Wait lets time pass until then, or until a node has something to say to its core, which it returns; said is nil at the end.
	Wait(until time.Duration) (now time.Duration, node int, said decide.Event)
	// Start begins a run of a node's daemon, and End is its end without a word.
	Start(node int, inc cluster.Incarnation)
	End(node int)
	// Do carries out an order, at once.
	Do(node int, a decide.Action)
	// Link says whether the nodes reach each other.
	Link(up bool)
	// Fault lets something fail that only the machines know, for about so long, and says what. Heal ends that.
	Fault(rng *rand.Rand, d time.Duration) string
	Heal()
	// Check returns what must not be.
	Check() error
}

// OnLoop is what Machines.Wait returns to run a function on the loop of a node. It is never given to the core.
type OnLoop struct {
	decide.Event
	Run func(*decide.Core)
}

// ClockBegin is what the clocks of all members show as a run with machines begins.
const ClockBegin = cluster.Instant(time.Hour)

// heed gives the cores what the machines have to say before the next event is due. It says whether there was anything.
func (w *world) heed(until int64) bool {
	m := w.o.Machines
	if up := w.conn(0, 1); up != w.linked {
		w.linked = up
		m.Link(up)
	}
	if err := m.Check(); err != nil {
		w.fail("%v", err)
	}
	if len(w.queue) > 0 {
		until = min(until, w.queue[0].at)
	}
	now, node, said := m.Wait(time.Duration(until))
	if said == nil {
		return false
	}
	w.t = max(w.t, int64(now))
	h := w.hosts[node]
	h.call(func() {
		if on, ok := said.(OnLoop); ok {
			on.Run(h.core)
			return
		}
		if s, ok := said.(decide.Shut); ok {
			h.wasShut(s)
		}
		if a, ok := said.(decide.MadeAnew); ok && a.Err == nil {
			g := h.gate(a.Service)
			g.open, g.deadline, g.until = false, 0, min(g.until, w.t)
		}
		if w.o.Trace && worthHearing(said) {
			w.log(h, "is notified: %s", showEvent(said))
		}
		h.step(said)
	})
	return true
}

// wasShut follows the machine's word in what is known of the gate.
func (h *host) wasShut(s decide.Shut) {
	g := h.gate(s.Service)
	if s.Epoch != g.closeOf || g.open {
		return
	}
	g.closing, g.failed = 0, s.Err != nil
	if s.Err == nil {
		g.until = min(g.until, h.w.t)
	}
}

// command has a machine do what is ordered, and keeps account of the gate.
func (h *host) command(a decide.Action) {
	switch a := a.(type) {
	case decide.Extend:
		h.extend(a)
	case decide.Lower:
		if g := h.gate(a.Service); g.open && g.epoch == a.Epoch && a.Deadline < g.deadline {
			g.deadline, g.until = a.Deadline, h.real(a.Deadline)
		}
	case decide.Close:
		g := h.gate(a.Service)
		g.open, g.deadline, g.failed, g.closeOf, g.closing = false, 0, false, a.Epoch, 1
	case decide.OrderDone:
		h.w.log(h, "answers order %d: %v", a.ID, a.Err)
		delete(h.orders, a.ID)
	}
	h.w.o.Machines.Do(h.i, a)
}

// unruly is the nemesis of a run with machines. Each deed draws from numbers of its own, so that it does not depend on what the machines have done.
func (w *world) unruly() {
	if w.healed {
		return
	}
	was := w.rng
	w.deeds++
	w.rng = rand.New(rand.NewPCG(w.o.Seed, w.deeds))
	defer func() { w.rng = was }()
	w.res.Faults++
	h, o, d := w.hosts[w.rng.IntN(3)], w.hosts[w.rng.IntN(3)], w.span()
	switch w.rng.IntN(14) {
	case 0, 1, 2:
		w.log(nil, "FAULT: the next deadline is written late")
		w.tardy = true
	case 3:
		w.log(h, "FAULT: cut from %s for %v", o.name, d)
		w.cut(h, o, d)
		w.cut(o, h, d)
	case 4:
		w.isolate(h, d)
	case 5:
		h.pause(d)
	case 6:
		w.crash(h, d, false)
	case 7:
		w.impair(h, o, d)
	case 8:
		if w.chance(2) {
			w.witnessAway(d)
		}
	case 9:
		d = min(d, 400*time.Millisecond)
		w.log(h, "FAULT: it receives no log entries for %v", d)
		h.behind = w.t + int64(d)
	default:
		if what := w.o.Machines.Fault(w.rng, d); what != "" {
			w.log(nil, "FAULT: %s", what)
		}
	}
	if w.chance(4) && w.leader() != nil {
		if st := w.leader().core.State(); len(st.Services) > 0 {
			w.switchover(&st.Services[0])
		}
	}
	w.after(w.between(50*time.Millisecond, 2500*time.Millisecond), w.unruly)
}

// bumps lets the active need a Bump, again and again: a voter promises its epoch away, as when a leader had asked and then given up. In every other one the standby's
// log has the next epoch long before the active's does, and in the others the active's comes first.
func (w *world) bumps() {
	if w.healed {
		return
	}
	next := 200 * time.Millisecond
	defer func() { w.after(next, w.bumps) }()
	l := w.leader()
	if l == nil || len(l.core.State().Services) == 0 {
		return
	}
	s := &l.core.State().Services[0]
	a := int(s.Lock.Holder.Node) - 1
	if a < 0 || !w.hosts[a].gate(s.No).open {
		return
	}
	was := w.rng
	w.asked++
	w.rng = rand.New(rand.NewPCG(w.o.Seed, w.asked<<32))
	defer func() { w.rng = was }()
	active, standby, x := w.hosts[a], w.hosts[1-a], w.hosts[2]
	asks := standby
	if w.chance(4) {
		x, asks = standby, x
	}
	d := s.Lock.TTLMax*102/100 + 60*time.Millisecond
	next = d + w.between(50*time.Millisecond, 400*time.Millisecond)
	w.log(x, "FAULT: it promises epoch %d of the active away in %v", s.Lock.Epoch, d)
	w.cut(active, x, d)
	late, by := standby, w.between(50*time.Millisecond, 400*time.Millisecond)
	if w.asked%2 == 0 { // no longer than its lease lasts
		late, by = active, w.between(s.Lock.TTL/5, s.Lock.TTL*3/4)
	}
	w.after(d-50*time.Millisecond, func() {
		if w.healed {
			return
		}
		if late.raft.mine { // whoever leads has everything first
			w.candidate(w.hosts[2], true)
		}
		late.behind = w.t + int64(50*time.Millisecond+by)
	})
	service, e := s.No, s.Lock.Epoch
	for i := range time.Duration(4) {
		w.after(d-i*10*time.Millisecond, func() {
			x.post(decide.Received{From: no(asks.i), Frame: &decide.PromiseReq{Service: service, Epoch: e}})
		})
	}
}

// stumbles stops a daemon for a moment between any two of its steps.
func (w *world) stumbles(h *host) bool {
	if w.o.Machines == nil || w.healed || !w.chance(1000) {
		return false
	}
	h.pause(w.between(time.Millisecond, 60*time.Millisecond))
	return true
}

// splitsBump pauses a daemon after it has written a Bump to the page, so that the volume server reads the new epoch before it is told of it.
func (w *world) splitsBump(h *host, done decide.Action) bool {
	if _, ok := done.(decide.Bumped); !ok || w.o.Machines == nil || w.healed || !w.chance(3) {
		return false
	}
	h.pause(30 * time.Millisecond) // longer than the time between two writes
	return true
}

// holdUp stops a daemon between its decision to extend a lease and the writing of the deadline, until the earlier one has just passed.
func (w *world) holdUp(h *host, a decide.Action) bool {
	e, ok := a.(decide.Extend)
	if !w.tardy || w.healed || !ok || e.First {
		return false
	}
	g := h.gate(e.Service)
	if !g.open || e.Deadline <= g.deadline {
		return false
	}
	w.tardy = false
	h.pause(time.Duration(h.real(g.deadline)-w.t) + w.between(0, max(e.Deadline.Sub(g.deadline), time.Millisecond)))
	return true
}
