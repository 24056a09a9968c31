package sim

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/internal/daemon/tickets"
)

// commandWithin is how long an operator waits for a command.
const commandWithin = 10 * time.Second

var byOperator = tickets.Order{Service: shared, Who: "operator"}

// operator runs the commands about sites, on any node and by what that node knows.
func (p *pair) operator() {
	x := p.third
	x.after(x.between(0, time.Second), p.operator)
	w := p.sites[x.rng.IntN(2)]
	h := w.anyNode()
	if !h.up || h.paused || !h.core.Joined() {
		return
	}
	service, d := h.core.State().ServiceByName(shared), h.daemon.(*daemon)
	switch r := service.Lock.Ticket; {
	case h.core.State().ArbiterID() != p.arbiter.id:
		w.order(h, &state.Command{ArbiterSet: &state.Arbiter{ID: p.arbiter.id}})
	case p.unattended:
	case r.Phase == ticket.Leaving && x.chance(16): // the site cancels the move
		d.command("take back", func(ctx context.Context) error {
			back := &state.Ticket{Service: shared, Command: ticket.Command{Op: ticket.TakeBack, Rev: r.Rev}}
			_, err := d.Commit(ctx, &state.Command{Who: byOperator.Who, Ticket: back})
			return err
		})
	case r.Phase == ticket.Away && r.Heir != "" && x.chance(10): // a site failover of a service that no site owns
		d.take(released)
	case time.Duration(x.t)+commandWithin > x.o.Faults:
	case x.chance(p.patience) && w.otherSite().off() && d.proposed == nil:
		d.declare(r)
	case x.chance(5) && anyService(h.core.State(), func(s *state.Service) bool { return s.Stopped || s.Lock.Held }):
		for _, s := range w.specs.spec.Services {
			w.again(s.Name, "run")
			w.again(s.Name, "clear")
		}
	case r.Phase == ticket.Here && (x.chance(30) || p.restless && x.chance(3)):
		d.siteSwitchover()
	case r.Phase == ticket.Here && p.restless && x.chance(10):
		d.switchover()
	case r.Elsewhere() && x.chance(300): // with an answer of the other site that is out of date
		d.take(released)
	case r.Elsewhere() && x.chance(100):
		d.take(nil)
	case p.arbiter.id != "" && x.chance(1500):
		x.log(nil, "OPERATOR: a new arbiter")
		p.newArbiter()
	}
}

// command runs an operator's command as a task of the daemon.
func (d *daemon) command(name string, f func(context.Context) error) {
	d.run(func() {
		ctx, cancel := d.WithTimeout(d.ctx, commandWithin)
		defer cancel()
		d.h.w.log(d.h, "OPERATOR: %s", name)
		d.h.w.log(d.h, "OPERATOR: %s returns %v", name, f(ctx))
	})
}

func (d *daemon) take(basis func(ticket.Record) tickets.Basis) {
	parts := d.parts(d.h.name, basis)
	d.command("take", func(ctx context.Context) error {
		_, err := d.keeper.TakeAll(ctx, parts)
		return err
	})
}

// off says whether no node of this site runs.
func (w *world) off() bool {
	return w.acting() == nil && !slices.ContainsFunc(w.hosts, func(h *host) bool { return h.up && h.role == cluster.RoleNode })
}

// declare is a failover or a claim, on the true declaration that the other site is off. What was declared
// off may start again as soon as the command is proposed, which is before the log accepts it.
func (d *daemon) declare(r ticket.Record) {
	p := d.h.w.place()
	b := tickets.Basis{SiteOff: true, ArbiterOff: r.Arbiter != p.arbiter.id || !p.arbiter.up}
	off := []*place{d.h.w.otherSite().place()}
	if !p.arbiter.up {
		off = append(off, p.third.place())
	}
	hold := func(n int) {
		for _, at := range off {
			at.keptOff += n
		}
	}
	hold(1)
	d.proposed = sync.OnceFunc(func() { hold(-1) })
	d.command("declare", func(ctx context.Context) (err error) {
		declared := func(ticket.Record) tickets.Basis { return b }
		if !anyService(d.h.core.State(), func(s *state.Service) bool { return s.Lock.Ticket.Elsewhere() }) {
			_, err = d.keeper.ClaimAll(ctx, d.parts("", declared))
		} else {
			_, err = d.keeper.TakeAll(ctx, d.parts(d.h.name, declared))
		}
		d.proposed()
		d.proposed = nil
		return err
	})
}
