package decide

import (
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lease"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/failover/plan"
)

// Errand is a round of questions about tickets to one party: another site, or the arbiter.
type Errand struct {
	Site      string // the site's name, or
	Arbiter   string // the arbiter's id
	Sent      cluster.Instant
	Questions []ticket.Question
}

// Answered brings the answers to an Errand of this run, in the order of its questions.
type Answered struct {
	Errand
	Answers []ticket.Answer
}

// Asked brings the questions of another site, for the news in them.
type Asked struct {
	Site      string
	Questions []ticket.Question
}

func (Answered) event() {}
func (Asked) event()    {}

// siteMove is the kind of the order that ends a tenure for a move to another site.
const siteMove = plan.KindSiteMove

// ticketRetry is the time before the same command about a ticket is proposed again.
const ticketRetry = 250 * time.Millisecond

// sites is what the core keeps of a service's ticket.
type sites struct {
	ticket.Agent
	proposed  map[ticket.Op]proposal
	replica   SiteReplica
	replicaAt cluster.Instant // 0: never reported
	advanced  cluster.Instant // the latest Draining
}

// proposal is the last command of one kind.
type proposal struct {
	ticket.Command
	at cluster.Instant
}

var noTicket ticket.Record

// ticketOf is the record of a service's ticket, to be read only.
func (c *Core) ticketOf(v *service) *ticket.Record {
	if s := c.rec(v); s != nil {
		return &s.Lock.Ticket
	}
	return &noTicket
}

// runsTicket says whether this member takes part in a service's ticket.
func (c *Core) runsTicket(v *service) bool {
	return c.joined && c.cfg.Role == cluster.RoleNode && c.ticketOf(v).Phase != ticket.None
}

// ticketed finds a service in whose ticket this member takes part.
func (c *Core) ticketed(name string) *service {
	if s := c.st.ServiceByName(name); s != nil && c.runsTicket(c.find(s.No)) {
		return c.find(s.No)
	}
	return nil
}

// Agent is what this run knows of a service's ticket beside the log.
func (c *Core) Agent(service string) (ticket.Agent, bool) {
	if v := c.ticketed(service); v != nil {
		return v.sites.Agent, true
	}
	return ticket.Agent{}, false
}

// MayBeFollowed says whether this site may serve a service while the other site may have a replica of it (T14).
func (c *Core) MayBeFollowed(s *state.Service) bool {
	var agent ticket.Agent
	if v := c.find(s.No); c.runsTicket(v) {
		agent = v.sites.Agent
	}
	return c.st.Confirmed(s) && agent.MayBeFollowed(c.now, &s.Lock.Ticket)
}

// Errands are the questions to put now. The caller asks every ticket.AskEvery, and after a change.
func (c *Core) Errands(now cluster.Instant) (out []Errand) {
	add := func(site, arbiter string, v *service, q ticket.Question) {
		q.Service = c.name(v)
		if _, _, _, quorum := c.Quorum(); !quorum && (site != "" || !c.servesGroup(v)) || c.yieldsTicket(v) {
			q.Want = ticket.News // a node that can do nothing does not keep the ticket at its site
		}
		for i := range out {
			if out[i].Site == site && out[i].Arbiter == arbiter {
				out[i].Questions = append(out[i].Questions, q)
				return
			}
		}
		out = append(out, Errand{Site: site, Arbiter: arbiter, Sent: now, Questions: []ticket.Question{q}})
	}
	for _, v := range c.svcs {
		if !c.runsTicket(v) {
			continue
		}
		r := c.ticketOf(v)
		add(r.Other, "", v, v.sites.AskSite(r))
		if r.Arbiter != "" && r.Arbiter == c.st.ArbiterID() {
			add("", r.Arbiter, v, v.sites.AskArbiter(r, c.spec(v).TicketTime()))
		}
	}
	return out
}

// Reply is this site's answer to a question of another one. If there is a command, the caller
// commits it and passes the outcome to Acknowledged.
func (c *Core) Reply(site string, q ticket.Question) (ticket.Answer, *state.Command) {
	var r ticket.Record
	if s := c.st.ServiceByName(q.Service); s != nil {
		if r = s.Lock.Ticket; r.Other != site && !r.NeverShared() {
			return ticket.Answer{}, nil // a service of the same name, which is not shared with that site, or no longer
		}
	}
	// A site that was deposed before the service was deleted must not serve it.
	if last := c.st.DeletedTicket(q.Service); last.Other == site && last.Deposes(q.Word) {
		return ticket.Answer{Phase: ticket.Released, Word: ticket.Word{Term: last.Term, Arbiter: last.Arbiter}}, nil
	}
	a, cmd := r.Answer(q, ticket.Run(c.me()))
	a.Unable = c.WhyNoTakeover(q.Service)
	if v := c.ticketed(q.Service); v != nil {
		a.Members, a.CannotUseVote = c.group(v).agreement.Members(), c.cannotUseVote(v)
	}
	if cmd.Op == ticket.Nothing {
		return a, nil
	}
	return a, &state.Command{Who: "policy", Ticket: &state.Ticket{Service: q.Service, Command: cmd}}
}

// Acknowledged is the answer to q after the command of Reply was committed.
func Acknowledged(q ticket.Question, a ticket.Answer, o state.Outcome) ticket.Answer {
	switch o.Result {
	case lock.Accepted:
		return ticket.Answer{Yes: true, Phase: ticket.Away, Word: q.Word, Members: a.Members}
	case lock.Unknown: // the log has no such service, or only one of its own
		return ticket.Answer{Yes: true, Phase: ticket.None}
	}
	return a
}

func (c *Core) onAsked(e Asked) {
	for _, q := range e.Questions {
		if v := c.ticketed(q.Service); v != nil && q.Holds && c.ticketOf(v).Other == e.Site {
			c.proposeTicket(v, v.sites.HearHolder(c.ticketOf(v), q.Word, q.Waits), "")
			c.keepToTicket(v)
		}
	}
}

func (c *Core) onAnswered(e Answered) {
	if len(e.Answers) != len(e.Questions) {
		return
	}
	for i, q := range e.Questions {
		v := c.ticketed(q.Service)
		if v == nil {
			continue
		}
		switch r := c.ticketOf(v); {
		case e.Site == r.Other:
			c.group(v).agreement.Hear(e.Sent, e.Answers[i])
			c.proposeTicket(v, v.sites.FromSite(c.now, r, q, e.Answers[i]), "")
		case e.Site == "" && e.Arbiter == r.Arbiter:
			c.proposeTicket(v, v.sites.FromArbiter(c.now, e.Sent, r, q, e.Answers[i]), "")
		}
		c.keepToTicket(v)
		c.tellFacts(v)
		c.extend(v)
	}
}

func (c *Core) proposeTicket(v *service, cmd ticket.Command, reason string) {
	last := v.sites.proposed[cmd.Op]
	if cmd.Op == ticket.Nothing || last.Command == cmd && c.now.Sub(last.at) < ticketRetry {
		return
	}
	if v.sites.proposed == nil {
		v.sites.proposed = map[ticket.Op]proposal{}
	}
	v.sites.proposed[cmd.Op] = proposal{cmd, c.now}
	c.propose(&state.Command{Reason: reason, Ticket: &state.Ticket{Service: c.name(v), Command: cmd}}, nil)
}

// keepToTicket ends a tenure that the ticket allows no longer (T4, T8).
func (c *Core) keepToTicket(v *service) {
	switch r := c.ticketOf(v); {
	case r.Phase == ticket.None || !v.holder.Renews():
	case !r.Holds() || v.sites.Rival > r.Term:
		c.end(v, r.Other+" has taken over the service", false)
	case c.lostSibling(v) != "":
		c.end(v, r.Other+" has taken over "+c.lostSibling(v)+", which is in the same group", false)
	case c.now >= c.ticketDeadline(v) && c.yieldsTicket(v):
		c.end(v, "this site cannot fail over without a leader, so it leaves the service to "+r.Other, false)
	case c.now >= c.ticketDeadline(v):
		c.end(v, "neither the arbiter nor "+r.Other+" responded within site_timeout", false)
	case v.holder.Epoch < ticket.InTerm(v.holder.Epoch, r.Term): // T3
		c.end(v, "it needs a higher epoch than any used at site "+r.Other, false)
	}
}

// followTicket reacts to what the log says of the ticket.
func (c *Core) followTicket(v *service) {
	r := c.ticketOf(v)
	v.sites.Follow(r)
	if !c.runsTicket(v) {
		return
	}
	if v.sites.Started == 0 {
		v.sites.Started = c.now
	}
	c.tendTicket(v)
	if r.Phase == ticket.Leaving && v.holder.Phase == lease.Serving {
		c.tendOrder(v)
	}
}

// tendTicket does what is due about a service's ticket.
func (c *Core) tendTicket(v *service) {
	if !c.runsTicket(v) {
		return
	}
	c.keepToTicket(v)
	if _, _, _, quorum := c.Quorum(); !quorum {
		return
	}
	c.vouch(v)
	s, spec := c.rec(v), c.spec(v)
	r, holder := &s.Lock.Ticket, s.Lock.Holder.Node
	c.proposeTicket(v, v.sites.Tend(c.now, r, ticket.Situation{
		Automatic: spec.SiteFailover == "automatic" && !c.groupResting(v),
		Time:      spec.TicketTime(),
		MaxLoss:   spec.MaxLoss,
		Arbiter:   c.st.ArbiterID(),
		OneSite:   spec.OtherSite() != r.Other,
		Gates:     c.gates(v),
		Served:    c.groupStopping(v) || c.peers[holder].said[v.no].Serving,
	}), "")
}

// gates is the latest deadline that a gate of a serving node may have; 0: it does not serve.
func (c *Core) gates(v *service) cluster.Instant {
	if v.deadline == 0 {
		return 0
	}
	return max(v.deadline, v.pushed)
}

// vouch confirms the new run of another node: the site was never off as a whole (T5).
func (c *Core) vouch(v *service) {
	r := c.ticketOf(v)
	if !r.Sure.Has(c.self) {
		return
	}
	for i := range c.st.Members {
		m := &c.st.Members[i]
		run := ticket.Run{Node: m.No, Inc: c.st.Group.Admission(m.No).Inc}
		if !m.Removed && m.Role == cluster.RoleNode && run.Inc != 0 && !r.Sure.Has(m.No) {
			c.proposeTicket(v, ticket.Command{Op: ticket.Vouch, Rev: r.Rev, By: v.sites.Self, Node: run}, "")
			return
		}
	}
}

// leaveSite stops the service in good order for a move to the other site. After a stop that
// failed, the log is asked to give the move up.
func (c *Core) leaveSite(v *service, s *state.Service) {
	if last := v.sites.proposed[ticket.TakeBack]; last.Rev == s.Lock.Ticket.Rev {
		c.proposeTicket(v, last.Command, "it could not be stopped gracefully")
		return
	}
	if !c.stopsLater(v) {
		c.moveAway(v, &Order{Service: v.no, What: siteMove, By: s.SiteMove.By, Reason: s.SiteMove.Reason})
	}
}

// vacate proposes the end of an epoch that no other follows at this site.
func (c *Core) vacate(v *service, m *move, g lock.Grant) {
	m.prop = true
	cmd := &state.Vacate{Service: v.no, Vacate: lock.Vacate{Epoch: g.Epoch, Promises: g.Promises}}
	c.propose(&state.Command{Vacate: cmd}, func(*Core, state.Outcome, error) {
		if v.move == m {
			v.move = nil
		}
	})
}
