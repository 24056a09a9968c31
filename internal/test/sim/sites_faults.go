package sim

import (
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
)

// nemesis lets places and lines fail, in bursts, with time between them for the ticket to arm.
func (p *pair) nemesis() {
	x := p.third
	if x.healed {
		return
	}
	x.res.Faults++
	d, w := x.between(100*time.Millisecond, 5*p.timeout), p.sites[x.rng.IntN(2)]
	switch x.rng.IntN(10) {
	case 0, 1:
		x.log(nil, "FAULT: %s loses its power for %v", siteNames[w.place.side], d)
		for _, h := range w.hosts {
			if !h.gone && (h.role == cluster.RoleNode || x.chance(2)) {
				w.crash(h, d+x.between(0, time.Second), !x.chance(4))
			}
		}
		if x.chance(3) {
			p.stopArbiter(x.between(0, d))
		}
	case 2:
		p.stopArbiter(d)
	case 3:
		p.stopArbiter(d / 20)
	case 4:
		p.dyingLine(w, d+p.timeout)
	case 5:
		p.spoil(endsAt(x.rng.IntN(3)), anywhere, d)
	case 6:
		p.spoil(endsAt(0), endsAt(1), 3*d)
	case 7:
		p.spoil(endsAt(w.place.side), endsAt(2), d)
	case 8:
		h := w.anyNode()
		p.spoil(func(end int) bool { return end == h.lineEnd() }, anywhere, d)
	case 9: // a node that speaks for its site from an old log
		w.anyNode().behind = w.t + int64(2*d)
	}
	if x.chance(3) {
		x.after(x.between(2*p.timeout, 10*p.timeout), p.nemesis)
	} else {
		x.after(x.between(0, 2*p.timeout), p.nemesis)
	}
}

func endsAt(place int) func(end int) bool { return func(end int) bool { return end/perSite == place } }

func anywhere(int) bool { return true }

func (p *pair) stopArbiter(d time.Duration) {
	p.third.log(nil, "FAULT: the arbiter is off for %v", d)
	p.arbiter.up = false
	p.third.after(d, p.startArbiter)
}

// dyingLine cuts a site off, and lets the last answers to it arrive much later.
func (p *pair) dyingLine(w *world, d time.Duration) {
	for i := range perSite {
		late := &p.lines[arbiterEnd][w.place.side*perSite+i].late
		*late++
		p.third.after(time.Second, func() { *late = max(0, *late-1) })
	}
	p.third.after(time.Second, func() { p.spoil(endsAt(w.place.side), anywhere, d) })
}

// hush keeps the news of a takeover at h from the other parties, now and then.
func (p *pair) hush(h *host) {
	x, d := p.third, 6*p.timeout
	if x.healed || x.chance(2) {
		return
	}
	x.res.Faults++
	if o := h.w.anyNode(); o != h && x.chance(2) {
		o.behind = x.t + int64(d)
		p.spoil(func(end int) bool { return end == h.lineEnd() }, anywhere, d)
	} else {
		p.spoil(endsAt(h.w.place.side), anywhere, d)
	}
	if x.chance(3) {
		p.stopArbiter(time.Second)
	}
}

// spoil cuts or delays the lines between two sets of their ends, in one direction or in both.
func (p *pair) spoil(a, b func(end int) bool, d time.Duration) {
	x := p.third
	if x.healed {
		return
	}
	late, way := x.chance(4), x.rng.IntN(6)
	for i := range parties {
		for j := range parties {
			if i/perSite == j/perSite || !(a(i) && b(j) && way != 0 || a(j) && b(i) && way != 1) {
				continue
			}
			faults := &p.lines[i][j].cut
			if late {
				faults = &p.lines[i][j].late
			}
			*faults++
			x.after(d, func() { *faults = max(0, *faults-1) })
		}
	}
	x.log(nil, "FAULT: lines are bad for %v (late: %v)", d, late)
}

// operator gives the orders about sites, at any node and by what that node knows.
func (p *pair) operator() {
	x := p.third
	x.after(x.between(0, time.Second), p.operator)
	w := p.sites[x.rng.IntN(2)]
	h := w.anyNode()
	if !h.up || h.paused || !h.core.Joined() {
		return
	}
	service := h.core.State().ServiceByName(shared)
	switch r := service.Lock.Ticket; {
	case h.core.State().ArbiterID() != p.arbiter.id:
		w.order(h, &state.Command{ArbiterSet: &state.Arbiter{ID: p.arbiter.id}})
	case r.Phase == ticket.Leaving && x.chance(8):
		h.changeTicket(r, ticket.TakeBack, ticket.Word{}, nil)
	case r.Phase == ticket.Leaving:
		h.changeTicket(r, ticket.Release, ticket.Word{Heir: "a"}, nil)
	case r.Phase == ticket.Away && r.Heir != "":
		h.changeTicket(r, ticket.Inherit, r.Word(), nil)
	case time.Duration(x.t)+declarationLasts > x.o.Faults:
	case x.chance(p.patience) && w.otherSite().off():
		p.declare(h, r)
	case x.chance(5) && (service.Stopped || service.Lock.Held):
		w.again(shared, "run")
		w.again(shared, "clear")
	case r.Phase == ticket.Here && x.chance(100):
		h.changeTicket(r, ticket.Give, ticket.Word{}, nil)
	case r.Elsewhere() && x.chance(300): // by an answer of the other site that is out of date
		h.changeTicket(r, ticket.Inherit, r.Word(), nil)
	case p.arbiter.id != "" && x.chance(1500):
		x.log(nil, "OPERATOR: a new arbiter")
		p.newArbiter()
	}
}

// off says whether no node of this site runs.
func (w *world) off() bool {
	return w.acting() == nil && !slices.ContainsFunc(w.hosts, func(h *host) bool { return h.up && h.role == cluster.RoleNode })
}

// declarationLasts is how long a declaration stays true. A vote that takes longer is not used.
const declarationLasts = 500 * time.Millisecond

// declare is a failover or a claim, on the true word that the other site is off.
func (p *pair) declare(h *host, r ticket.Record) {
	w := h.w
	until := w.t + int64(declarationLasts)
	w.otherSite().place.keptOff = until
	w.log(h, "OPERATOR: the other site is off; the arbiter runs: %v", p.arbiter.up)
	if r.Arbiter != p.arbiter.id || !p.arbiter.up || p.planted("declared-without-arbiter") {
		h.changeTicket(r, ticket.Declare, ticket.Word{}, nil)
		return
	}
	h.askVote(r, ticket.DeclaredVote, func(ticket.Answer) {
		if w.t < until {
			h.changeTicket(r, ticket.Declare, ticket.Word{}, nil)
		}
	})
}

// respecSite changes site_timeout at one site.
func (w *world) respecSite(h *host) {
	w.specs.spec.Services[0].SiteTimeout = w.place.timeout * time.Duration(1+w.rng.IntN(4)/3)
	w.order(h, w.specCommand(h.core.State().Spec.N))
}
