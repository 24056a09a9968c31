package sim

import (
	"fmt"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/failover/decide"
)

// The lines join up to three nodes of each site, and the arbiter.
const (
	perSite    = 3
	arbiterEnd = 2 * perSite
	parties    = arbiterEnd + 1
)

// arbiter is the process at the third place.
type arbiter struct {
	*host
	id       string // "": the sites have none
	register *ticket.Register
}

// SitePlants are mistakes that a run of two sites can be given. Each must lead to two active sites.
func SitePlants() []string {
	return []string{"vote-does-not-wait", "time-from-receipt", "arbiter-forgets", "nonce-outlives-start",
		"declared-without-arbiter", "back-without-contact", "ack-without-log", "manual-without-ack"}
}

func (p *pair) planted(name string) bool { return p.third.o.Plant == name }

// newArbiter puts an arbiter with an empty disk in the place of the old one.
func (p *pair) newArbiter() {
	x := &p.arbiter
	x.id, x.register, x.up = fmt.Sprint("x", p.third.t), new(ticket.Register), false
	p.startArbiter()
}

func (p *pair) startArbiter() {
	x := &p.arbiter
	if x.up || x.id == "" {
		return
	}
	kept, random := x.register.Kept, p.third.rng.Uint64()
	if p.planted("arbiter-forgets") {
		kept = ticket.Kept{}
	}
	if p.planted("nonce-outlives-start") {
		random = x.register.Nonce
	}
	x.reboot()
	x.up, x.register = true, ticket.OpenRegister(kept, x.now(), random)
	p.third.log(x.host, "starts")
}

// heldOff puts a start off while a declaration about this host's place has to stay true.
func (h *host) heldOff(start func()) bool {
	w := h.w
	if w.place == nil || w.t >= w.place.keptOff {
		return false
	}
	w.after(time.Duration(w.place.keptOff-w.t), start)
	return true
}

func (h *host) lineEnd() int { return h.w.place.side*perSite + h.i }

func (p *pair) calmLines() {
	delay := p.third.between(time.Millisecond, 100*time.Millisecond)
	for i := range p.lines {
		for j := range p.lines[i] {
			p.lines[i][j] = link{delay: delay}
		}
	}
}

// travel carries a message over a line. Unlike a connection, it may outlive the run it was meant for.
func (p *pair) travel(from, to *host, arrive func()) {
	x, l := p.third, &p.lines[from.lineEnd()][to.lineEnd()]
	switch {
	case l.cut > 0:
	case l.late > 0:
		x.after(x.between(0, 3*p.timeout), arrive)
		if x.chance(4) {
			x.after(x.between(0, 10*p.timeout), arrive)
		}
	default:
		x.after(l.delay+x.between(0, 5*time.Millisecond), arrive)
	}
}

// errands is a round of each node, as internal/tickets runs it.
func (w *world) errands() {
	w.after(min(w.coarser(ticket.AskEvery), ticket.Silence*2/3), w.errands)
	for _, h := range w.hosts {
		if !h.up || h.paused {
			continue
		}
		for _, e := range h.core.Errands(h.now()) {
			if e.Site == "" {
				h.askArbiter(e, h.seizeIfDue)
			} else {
				h.askSite(e, w.otherSite().anyNode())
			}
		}
	}
}

func (w *world) anyNode() *host {
	return w.hosts[w.rng.IntN(len(w.specs.spec.Services[0].Nodes))]
}

// answer brings an answer to the run that asked.
func (h *host) answer(from *host, life uint32, e decide.Errand, a ticket.Answer, then func(ticket.Answer)) {
	p := h.w.place
	p.travel(from, h, func() {
		if h.life != life {
			return
		}
		h.call(func() {
			if p.planted("time-from-receipt") {
				e.Sent = h.now()
			}
			h.step(decide.Answered{Errand: e, Answers: []ticket.Answer{a}})
			if then != nil && h.life == life && !h.paused {
				then(a)
			}
		})
	})
}

func (h *host) askArbiter(e decide.Errand, then func(ticket.Answer)) {
	p, life := h.w.place, h.life
	x, q := &p.arbiter, e.Questions[0]
	p.travel(h, x.host, func() {
		if !x.up || x.id != e.Arbiter {
			return
		}
		if p.planted("vote-does-not-wait") {
			x.register.Until = min(x.register.Until, x.register.LastAck.Add(p.timeout*9/10))
		}
		a := x.register.Answer(x.now(), q)
		if q.Want >= ticket.Vote {
			p.third.log(x.host, "answers %+v with %+v", q, a)
		}
		h.answer(x.host, life, e, a, then)
	})
}

func (h *host) askSite(e decide.Errand, o *host) {
	p, life, q := h.w.place, h.life, e.Questions[0]
	yes := decide.Acknowledged(q, ticket.Answer{}, state.Outcome{Result: lock.Accepted})
	if q.Want == ticket.Ack && h.up {
		if r := h.ticket(); p.planted("back-without-contact") && r.Sure == 0 || p.planted("manual-without-ack") && r.Mode == ticket.Disarming {
			h.answer(h, life, e, yes, nil)
		}
	}
	p.travel(h, o, func() {
		o.call(func() {
			if o.step(decide.Asked{Site: siteNames[p.side], Questions: e.Questions}); !o.up || !o.core.Joined() {
				return
			}
			switch a, cmd := o.core.Reply(siteNames[p.side], q); {
			case cmd == nil:
				h.answer(o, life, e, a, nil)
			case p.planted("ack-without-log"):
				h.answer(o, life, e, yes, nil)
			default:
				o.w.propose(o, cmd.Encode(), nil, func(out state.Outcome, err error) {
					if err == nil {
						a = decide.Acknowledged(q, a, out)
					}
					h.answer(o, life, e, a, nil)
				})
			}
		})
	})
}

// ticket is the record as this host's log has it.
func (h *host) ticket() ticket.Record { return h.core.State().ServiceByName(shared).Lock.Ticket }

// changeTicket proposes a command that rests on r. A new term begins on this host.
func (h *host) changeTicket(r ticket.Record, op ticket.Op, word ticket.Word, done func(state.Outcome, error)) {
	self := ticket.Run{Node: no(h.i), Inc: h.inc}
	c := &state.Command{Who: "operator", Ticket: &state.Ticket{Service: shared, Command: ticket.Command{Op: op, Rev: r.Rev, Word: word, By: self, Node: self}}}
	h.w.propose(h, c.Encode(), nil, done)
	if op == ticket.Declare || op == ticket.Seize {
		h.w.place.hush(h)
	}
}

// askVote calls voted if the arbiter gives its vote.
func (h *host) askVote(r ticket.Record, want ticket.Want, voted func(ticket.Answer)) {
	q := r.Question(want)
	q.Service = shared
	h.askArbiter(decide.Errand{Arbiter: r.Arbiter, Sent: h.now(), Questions: []ticket.Question{q}}, func(a ticket.Answer) {
		if a.Yes {
			voted(a)
		}
	})
}

// seizeIfDue is the automatic takeover. It is sometimes slow, or given up after the vote.
func (h *host) seizeIfDue(a ticket.Answer) {
	if !a.Due {
		return
	}
	w, r := h.w, h.ticket()
	h.askVote(r, ticket.Vote, func(vote ticket.Answer) {
		// A copy from the beginning of time may lack the writes up to this moment, and no later ones.
		const drift = 2 * cluster.DriftPercent
		stated := ticket.PossibleLoss(time.Duration(w.t), vote.Silent*(100-drift)/100)
		delay := []time.Duration{0, 0, time.Second, 20 * time.Second}[w.rng.IntN(4)]
		h.later(w.between(0, delay+1), func() {
			written := time.Duration(w.otherSite().place.lastWrite)
			h.changeTicket(r, ticket.Seize, ticket.Word{}, func(o state.Outcome, err error) {
				if err == nil && o.Err() == nil && written > stated && w.o.Plant == "" {
					w.fail("the stated loss ends at %v, and the old site took a write at %v", stated, written)
				}
			})
		})
	})
}
