package sim

import (
	"context"
	"fmt"
	"slices"
	"time"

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
	id       string           // "": the sites have none
	register *ticket.Register // of the shared service
	front    *ticket.Register // of the front end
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
	x.id, x.register, x.front, x.up = fmt.Sprint("x", p.third.t), new(ticket.Register), new(ticket.Register), false
	p.startArbiter()
}

func (p *pair) startArbiter() {
	x := &p.arbiter
	if x.up || x.id == "" || x.heldOff(p.startArbiter) {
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
	x.front = ticket.OpenRegister(x.front.Kept, x.now(), random)
	p.third.log(x.host, "starts")
}

func (h *host) lineEnd() int { return h.w.place().side*perSite + h.i }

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
	case l.late > 0 && !x.chance(3): // just before the caller gives up
		x.after(x.between(2*time.Second, 3*time.Second), arrive)
	case l.late > 0:
		x.after(x.between(0, 3*p.timeout), arrive)
		if x.chance(4) {
			x.after(x.between(0, 10*p.timeout), arrive)
		}
	default:
		x.after(l.delay+x.between(0, 5*time.Millisecond), arrive)
	}
}

func (w *world) nodes() []*host { return w.hosts[:len(w.specs.spec.Services[0].Nodes)] }

func (w *world) anyNode() *host { return w.hosts[w.rng.IntN(len(w.nodes()))] }

func (w *world) nodeNamed(name string) *host {
	return w.hosts[slices.IndexFunc(w.hosts, func(h *host) bool { return h.name == name })]
}

// ticket is the record as this host's log has it.
func (h *host) ticket() ticket.Record { return h.core.State().ServiceByName(shared).Lock.Ticket }

func (d *daemon) Linked() bool { return true }

// Connected lists the nodes of the other site. To save events, a coarse world has one connection at a time.
func (d *daemon) Connected(string) []string {
	other := d.h.w.otherSite()
	if other.coarse() {
		return []string{other.anyNode().name}
	}
	return other.specs.spec.Services[0].Nodes
}

// call sends a request, and waits for the first reply. serve runs when the request arrives at to.
func call[T any](ctx context.Context, d *daemon, to *host, serve func(reply func(T))) (none T, _ error) {
	if err := d.err(ctx); err != nil {
		return none, err
	}
	p, wake := d.h.w.place(), d.waker()
	var got T
	p.travel(d.h, to, func() {
		serve(func(a T) {
			p.travel(to, d.h, func() { got = a; wake() })
		})
	})
	if err := d.block(ctx); err != nil {
		return none, err
	}
	return got, nil
}

// AskSite takes questions to the Keeper of a node of the other site.
func (d *daemon) AskSite(ctx context.Context, _, node string, questions []ticket.Question) ([]ticket.Answer, error) {
	h, q := d.h, questions[0]
	p, other := h.w.place(), h.w.otherSite()
	if q.Want == ticket.Ack && !d.stopped {
		if r := h.ticket(); p.planted("back-without-contact") && r.Sure == 0 || p.planted("manual-without-ack") && r.Mode == ticket.Disarming {
			return []ticket.Answer{decide.Acknowledged(q, ticket.Answer{}, state.Outcome{Result: lock.Accepted})}, nil
		}
	}
	to := other.anyNode()
	if node != "" {
		to = other.nodeNamed(node)
	}
	return call(ctx, d, to, func(reply func([]ticket.Answer)) {
		to.call(func() {
			there, _ := to.daemon.(*daemon)
			there.run(func() {
				if answers, err := there.keeper.Answer(there.ctx, siteNames[p.side], questions); err == nil && !there.stopped {
					reply(answers)
				}
			})
		})
	})
}

// Ask takes questions to the arbiter.
func (d *daemon) Ask(ctx context.Context, id string, questions []ticket.Question) ([]ticket.Answer, error) {
	p := d.h.w.place()
	x, q := &p.arbiter, questions[0]
	if q.Want == ticket.DeclaredVote && p.planted("declared-without-arbiter") {
		return []ticket.Answer{{Yes: true}}, nil
	}
	return call(ctx, d, x.host, func(reply func([]ticket.Answer)) {
		if !x.up || x.id != id {
			return
		}
		if p.planted("vote-does-not-wait") {
			x.register.Until = min(x.register.Until, x.register.LastAck.Add(p.timeout*9/10))
		}
		var answers []ticket.Answer
		for _, q := range questions {
			register := x.register
			if q.Service == frontEnd {
				register = x.front
			}
			a := register.Answer(x.now(), q)
			if q.Want >= ticket.Vote {
				p.third.log(x.host, "answers %+v with %+v", q, a)
			}
			if q.Want == ticket.Vote && !a.Yes {
				p.res.VotesRefused++
			}
			answers = append(answers, a)
		}
		reply(answers)
	})
}
