package decide

import (
	"fmt"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lease"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/plan"
)

const never = plan.Never

// view is this moment as this member sees it. It is good until the next call: it is made many times a second, and its memory is used again.
func (c *Core) view() *plan.View {
	v := &c.viewed
	*v = plan.View{Self: c.self, Up: c.now.Sub(c.started), Timing: c.timing, Group: &c.st.Group, Damping: 3, Members: v.Members[:0], Leaderless: c.isLeaderless()}
	if s := c.st.Compiled(); s != nil {
		v.Damping = s.MaxFailovers
	}
	for i := range c.st.Members {
		m := &c.st.Members[i]
		if m.Removed {
			continue
		}
		v.Members = append(v.Members, plan.Member{No: m.No, Name: m.Name, Role: m.Role, Inc: c.st.Group.Admission(m.No).Inc,
			Age: c.age(m.No), Own: c.own(m.No), Drained: m.Drained, Deaf: c.deaf(m.No), Fresh: c.fresh(m.No), Leaving: c.leaving(m.No)})
	}
	return v
}

func (c *Core) spec(v *service) *cluster.ServiceSpec {
	s, all := c.rec(v), c.st.Compiled()
	if s == nil || all == nil {
		return nil
	}
	if v.termsOf != all { // looked up once: the leader asks for each service many times a second
		v.terms, v.termsOf = all.Service(s.Name), all
	}
	return v.terms
}

// facts is everything that is known of one service; good until the next call for this service.
func (c *Core) facts(v *service) *plan.Service {
	s := c.rec(v)
	out := &v.facts
	if out.Reports == nil {
		out.Reports = map[cluster.MemberNo]plan.Report{}
	}
	clear(out.Reports)
	*out = plan.Service{No: s.No, Name: s.Name, Spec: c.spec(v), Lock: &s.Lock, Stopped: s.Stopped, Paused: s.PausedUntil > c.wall, Avoids: c.st.Avoids(s, c.wall),
		HeldWhy: s.HeldWhy, Reports: out.Reports}
	out.Approved, out.Approver = s.Approved()
	starts := c.startHistoryOf(s.Name)
	out.Untracked, out.StartFailed, out.Tried = c.untracked(), starts.failed, starts.tried
	out.Since, out.Interrupted = c.now.Sub(v.learned), c.wasInterrupted(v, s.Lock.Holder.Node)
	if v.failing != 0 {
		out.FailingFor = min(c.now.Sub(v.failing), out.Since)
	}
	within := 10 * time.Minute
	if all := c.st.Compiled(); all != nil {
		within = all.FailoversWithin
	}
	for _, at := range s.Moves {
		if c.wall-at < within.Milliseconds() {
			out.Moves++
		}
	}
	if out.Moves >= plan.RepeatedFailovers {
		out.FailedOn = c.st.NodesThatGaveUp(s.Name, c.wall-within.Milliseconds())
	}
	out.Searched = v.searched != 0 && c.now.Sub(v.searched) < within
	out.Reports[c.self] = c.ownReport(v)
	c.dataFacts(v, out)
	for i := range c.peers {
		p := &c.peers[i]
		if p.beat == nil || p.since == 0 || p.inc < c.st.Group.Admission(cluster.MemberNo(i)).Inc { // the last word of a run that is over says nothing of the present one
			continue
		}
		if r, ok := p.said[s.No]; ok {
			out.Reports[cluster.MemberNo(i)] = plan.Report{Ready: r.Ready, Unhealthy: r.Unhealthy, Serving: r.Serving, NoTicket: r.NoTicket, Epoch: r.Epoch, FenceDoubt: r.FenceDoubt, Replica: r.Replica,
				WasReady: r.WasReady, Unverified: r.Unverified, VerifyFailed: r.VerifyFailed, DiskStalled: r.DiskStalled, PingFails: r.PingFails}
		}
	}
	if r, ok := v.released[s.Lock.Epoch]; ok {
		out.Released, out.Target, out.Kind, out.Why, out.By = true, r.To, r.What, r.Why, r.By
		out.Displaced = r.Trigger == state.TriggerDisplacement
		out.Follows = c.followedMove(s, out)
	}
	rewindFacts(s.Rewind, out)
	out.Siblings = c.siblings(v)
	c.sideFacts(v, out)
	return out
}

// planEvery is how often the leader looks at every service while one of them may have to move, beside the moments at which something
// happens.
const planEvery = 10 * time.Millisecond

// planPace is planEvery, and more where a look at all services takes longer.
func (c *Core) planPace() time.Duration {
	return planEvery * time.Duration(1+len(c.svcs)/manyServices)
}

// manyServices is from how many on the leader does not look at all of them for each thing that happens to one.
const manyServices = 64

// soon is when the leader looks at every service after something has happened to one: at once, unless they are many.
func (c *Core) soon() cluster.Instant { return c.now.Add(c.planPace() - planEvery) }

// leadFor decides at once for one service to which something has happened.
func (c *Core) leadFor(v *service) {
	if len(c.svcs) < manyServices || c.related() {
		c.lead()
		return
	}
	view := c.view()
	c.neighbours(view)
	c.decide(view, v)
	c.collect(v)
}

// planAgain is when the leader must look again: in calm with the next beat, or when the holder that was silent for longest would count
// as silent; at once while something moves or nobody serves.
func (c *Core) planAgain() cluster.Instant {
	again := c.nextTurn(c.renewEvery())
	kick := c.timing.Kick
	if len(c.st.Group.Sets) > 1 {
		return c.now.Add(c.planPace())
	}
	for _, v := range c.svcs {
		s := c.rec(v)
		if s == nil || (s.Stopped && v.move == nil && !s.Rewind.Running()) || s.Lock.Ticket.Bars() && s.Lock.Holder.Node == 0 {
			continue
		}
		if spec := c.spec(v); spec != nil && spec.Run == "everywhere" { // it never has a holder
			continue
		}
		age := c.age(s.Lock.Holder.Node)
		if _, released := v.released[s.Lock.Epoch]; v.move != nil || released || s.Lock.Holder.Node == 0 || age >= kick {
			return c.now.Add(c.planPace())
		}
		again = min(again, c.now.Add(max(kick-age, time.Millisecond)))
	}
	return again
}

// lead decides for every service, collects promises, and proposes what they suffice for.
func (c *Core) lead() {
	if c.now >= c.nextPlan {
		view := c.view()
		c.neighbours(view)
		for _, v := range c.inOrder() {
			c.decide(view, v)
			c.coming(view, v)
		}
		c.settle(view)
		c.standAside(view)
		c.nextPlan = c.planAgain()
	}
	for _, v := range c.svcs {
		c.collect(v)
	}
}

func (c *Core) decide(view *plan.View, v *service) {
	if v.move != nil && v.move.prop {
		return
	}
	f := c.facts(v)
	f.AwaitTarget, f.AwaitHolder = c.awaitsTarget(view, v, f), c.awaitsHolder(view, v, f)
	d := view.Decide(f)
	v.verdict, v.data.awaited = d.Sentence, d.Awaited
	switch {
	case !d.Move, d.To.Node == c.self && d.To.Inc != c.cfg.Inc: // a Grant to this member's earlier run would be wasted
		v.move = nil
	case v.move != nil && v.move.coord.To == d.To && v.move.coord.Epoch == f.Lock.Epoch:
		v.move.coord.Ask(c.now, d.Ask)
	default:
		v.move = &move{coord: lease.Begin(c.now, f.Lock.Epoch, d.To, c.timing.TTL, d.Ask), verdict: d, zero: c.zero(v, f)}
		c.missed(v.move, f)
		if r, ok := v.released[f.Lock.Epoch]; ok {
			v.move.coord.Promises = []lock.Promise{{Node: f.Lock.Holder.Node, Inc: r.Inc}}
			if shut := r.zero.Add(r.Since); shut > v.move.zero {
				v.move.step(shut, state.StepReleased, "service stopped, lease released", c.st.MemberName(f.Lock.Holder.Node))
			}
		}
	}
}

// awaitsTarget reports whether the target of a move has been unable to take over for less than one TTL. After a Release, no lease
// delays the Grant, so even a short pause of the target or of the leader would otherwise send the service to another node.
func (c *Core) awaitsTarget(view *plan.View, v *service, f *plan.Service) bool {
	if view.ExcludesTarget(f) == "" {
		v.excluded = 0
		return false
	}
	if v.excluded == 0 {
		v.excluded = c.now
	}
	return c.now.Sub(v.excluded) < c.timing.TTL
}

// zero is the zero of the time line: when the order was given, or when the service was last served, as far as this member knows.
func (c *Core) zero(v *service, f *plan.Service) cluster.Instant {
	l := f.Lock
	r, gone := v.released[l.Epoch]
	last := c.now
	switch age := c.age(l.Holder.Node); {
	case l.Holder.Node == 0:
	case gone:
		last = r.zero
	case l.Holder.Node == c.self:
		last = max(v.lost, c.started)
	case age == never:
		last = c.started
	case age >= c.timing.Kick:
		last = c.now.Add(-age)
	case v.voter.Acked == l.Epoch && v.voter.LastAck != 0: // it is heard, and renews no more
		last = v.voter.LastAck
	case c.st.Group.Admission(l.Holder.Node).Inc == l.Holder.Inc: // it never learned of its epoch: nobody has served since the move before
		last = v.learned.Add(-c.sinceZero(c.rec(v)))
	default:
		last = v.learned
	}
	return max(last, v.wanted)
}

// missed begins the time line of a move away from a member that has gone silent.
func (c *Core) missed(m *move, f *plan.Service) {
	t, n := c.timing, f.Lock.Holder.Node
	if age := c.age(n); m.verdict.Kind != "failover" || f.Released || age < t.Kick || m.zero != c.now.Add(-age) {
		return
	}
	name, me := c.st.MemberName(n), c.st.MemberName(c.self)
	m.step(m.zero, state.StepLastSeen, "last heartbeat from "+name, me)
	m.step(m.zero.Add(t.Kick), state.StepUnreachable, fmt.Sprintf("%d heartbeats missed, %s is unreachable", t.Kick/t.Renew, name), me)
}

func (m *move) step(now cluster.Instant, kind state.StepKind, what, who string) {
	if len(m.steps) < 16 {
		m.steps = append(m.steps, state.Step{Us: now.Sub(m.zero).Microseconds(), Kind: kind, What: what, Who: who})
	}
}

// collect asks for the promises that are due and proposes the Grant that they suffice for.
func (c *Core) collect(v *service) {
	m := v.move
	if m == nil || m.prop {
		return
	}
	for _, n := range m.coord.Due(c.now, c.cfg.Retry) {
		if n == c.self {
			if p := c.promise(v, m.coord.Epoch); p != nil {
				c.onPromise(c.self, p)
			}
			if v.move != m {
				return
			}
			continue
		}
		c.do(Send{n, &PromiseReq{Service: v.no, Epoch: m.coord.Epoch}})
	}
	c.grant(v, m)
}

func (c *Core) onPromise(from cluster.MemberNo, p *Promise) {
	v := c.find(p.Service)
	if v != nil && v.closer != nil && v.closer.Epoch == p.Epoch {
		if p.Yes {
			v.closer.Promise(lock.Promise{Node: from, Inc: p.Inc})
		} else {
			v.closer.Later(c.now, from, p.Epoch, p.In)
		}
	}
	if v == nil || v.move == nil || v.move.prop || v.move.coord.Epoch != p.Epoch {
		return
	}
	if !p.Yes {
		v.move.coord.Later(c.now, from, p.Epoch, p.In)
		return
	}
	v.move.step(c.now, state.StepPromise, "agreed not to renew the lease of "+c.st.MemberName(c.rec(v).Lock.Holder.Node), c.st.MemberName(from))
	v.move.coord.Promise(lock.Promise{Node: from, Inc: p.Inc})
	c.grant(v, v.move)
}

// grant proposes the Grant if the promises suffice.
func (c *Core) grant(v *service, m *move) {
	s := c.rec(v)
	g, ok := m.coord.Ready(&s.Lock, &c.st.Group)
	if !ok {
		return
	}
	if g.To.Node == 0 {
		c.vacate(v, m, g)
		return
	}
	if c.awaitsFence(v, g) {
		m.coord.Proposed = false
		return
	}
	from := c.failedHolder(v)
	if reports, all := c.afterPowerLoss(v); all && s.Lock.Data {
		g.Reports = reports
	}
	m.prop = true
	d := m.verdict
	m.step(c.now, state.StepQuorum, "safe to grant the next epoch", c.st.MemberName(c.self))
	dec := &state.Decision{Kind: d.Kind, Service: s.Name, From: c.st.MemberName(s.Lock.Holder.Node), To: c.st.MemberName(d.To.Node), EpochFrom: s.Lock.Epoch,
		OrderedBy: d.By, Sentence: d.Sentence, WhyNot: d.WhyNot, Seen: c.seen(v), Steps: m.steps, Policy: c.policy(), Lost: c.lostBy(v, g)}
	cause := state.CauseOther
	if d.GaveUp {
		cause = state.CauseGaveUp
	}
	dec.NoteGrant(cause, c.timing.TTL)
	if len(g.Reports) > 0 {
		dec.NoteCacheLost()
	}
	if r, ok := v.released[s.Lock.Epoch]; ok {
		if dec.Reason = r.Reason; r.MissingPage && dec.From != dec.To {
			dec.NoteMissingPage()
		}
		dec.NoteTrigger(r.Trigger)
		if f := c.facts(v).Follows; f != nil && dec.From != dec.To {
			dec.Reason = f.Reason
			if c.applyThatJoined(s, c.st.ServiceByName(f.Service)) != nil {
				dec.Sentence = fmt.Sprintf("%s took over from %s after a spec change, because %s requires %s", dec.To, dec.From, s.Name, f.Service)
			}
		}
	}
	if dec.Kind == "start" && s.Lock.Data && isForked(c.st, s) {
		dec.Sentence = fmt.Sprintf("%s started %s from its own replica after an operator recovered or restored the cluster", dec.To, s.Name)
	}
	cmd := &state.Command{Who: d.By, Grant: &state.Grant{Grant: g, Service: v.no, Automatic: d.Automatic}, Decision: dec}
	c.propose(cmd, func(c *Core, o state.Outcome, err error) {
		if v.move == m {
			v.move = nil
		}
		if err != nil || o.Err() != nil {
			return
		}
		c.tellGranted(v, m, g, o)
		c.tryFence(v, from, g.To, o.Epoch)
	})
}

// tellGranted pushes the news on the lease channel: followers learn the commit index late.
func (c *Core) tellGranted(v *service, m *move, g lock.Grant, o state.Outcome) {
	f := &Granted{Service: v.no, Epoch: o.Epoch, To: g.To, TTL: g.TTL, Index: o.Index, Since: c.now.Sub(m.zero), VoterSets: c.st.Group.C()}
	f.TicketRev = o.TicketRev
	if s := c.rec(v); s != nil && s.Lock.Epoch == o.Epoch && s.Lock.Data {
		f.Gen, f.Standbys = s.Lock.Gen, s.Lock.InSync.Without(g.To.Node)
	}
	if !o.Rewinding { // a node must not be promoted before its own log has the rewind (R2)
		c.sendAll(f)
		c.onGranted(f)
	}
	if o.Decision != 0 {
		step := state.Step{Us: c.now.Sub(m.zero).Microseconds(), Kind: state.StepGrant, What: fmt.Sprintf("epoch %d granted to %s", o.Epoch, c.st.MemberName(g.To.Node)), Who: c.st.MemberName(c.self),
			Detail: fmt.Sprintf("log index %d", o.Index)}
		c.tell(&state.Command{Decision: &state.Decision{ID: o.Decision, Steps: []state.Step{step}}})
	}
}

// sendAll sends a frame to all other members.
func (c *Core) sendAll(f Frame) {
	for i := range c.st.Members {
		if m := &c.st.Members[i]; !m.Removed && m.No != c.self {
			c.do(Send{m.No, f})
		}
	}
}

// What only people read must not keep Grants waiting: of that few commands are on their way at a time.
const (
	tellsAtOnce = 4
	mostTales   = 4 * cluster.MaxServices // what is beyond is left out
)

// tell proposes a command that nothing depends on.
func (c *Core) tell(cmd *state.Command) {
	if c.telling >= tellsAtOnce {
		if len(c.tales) < mostTales {
			c.tales = append(c.tales, cmd)
		}
		return
	}
	c.telling++
	c.propose(cmd, func(c *Core, _ state.Outcome, _ error) {
		c.telling--
		if len(c.tales) > 0 {
			next := c.tales[0]
			c.tales = c.tales[1:]
			c.tell(next)
		}
	})
}

func (c *Core) policy() string {
	t := c.timing
	return fmt.Sprintf("profile %s: %d missed heartbeats, lease %d ms (spec v%d)", t.Profile, t.Kick/t.Renew, t.TTL.Milliseconds(), c.st.Spec.N)
}

func (c *Core) dropMoves() {
	for _, v := range c.svcs {
		v.move, v.closer, v.verdict, v.data.awaited, v.excluded, v.unserved = nil, nil, "", 0, 0, 0
	}
	c.settling, c.indirectSince = false, 0
}

// closeEpoch collects promises for the epoch of a holder that is over and will not be followed by another one (its service is stopped, held or paused):
// nobody else can say that it does not count under an older voter set.
func (c *Core) closeEpoch(view *plan.View, v *service) {
	l := &c.rec(v).Lock
	over := c.st.Group.Admission(l.Holder.Node).Inc != l.Holder.Inc
	if l.Holder.Node == 0 || l.Confirmed >= c.st.Group.C() || v.move != nil || !(over || view.Silent(l.Holder.Node)) {
		v.closer = nil
		return
	}
	ask := c.st.Group.Voters()
	if over {
		ask = ask.With(l.Holder.Node)
	} else {
		ask = ask.Without(l.Holder.Node)
	}
	if v.closer == nil || v.closer.Epoch != l.Epoch {
		b := lease.Begin(c.now, l.Epoch, lock.Holder{}, 0, ask)
		v.closer = &b
	}
	v.closer.Promises = slices.DeleteFunc(v.closer.Promises, func(p lock.Promise) bool { return c.st.Group.Admission(p.Node).Inc != p.Inc })
	v.closer.Ask(c.now, ask)
	for _, n := range v.closer.Due(c.now, 5*c.cfg.Retry) {
		if n != c.self {
			c.do(Send{n, &PromiseReq{Service: v.no, Epoch: l.Epoch}})
		} else if p := c.promise(v, l.Epoch); p != nil {
			c.onPromise(c.self, p)
		}
	}
}

// settle ends the joint phase of a change of voters as soon as it may end.
func (c *Core) settle(view *plan.View) {
	sets := c.st.Group.Sets
	if len(sets) < 2 || c.settling {
		return
	}
	for _, v := range c.svcs {
		c.closeEpoch(view, v)
	}
	cmd := &state.Settle{C: c.st.Group.C()}
	var services []*lock.Service
	closed := map[*lock.Service][]lock.Promise{}
	for _, v := range c.svcs {
		s := c.rec(v)
		services = append(services, &s.Lock)
		var p []lock.Promise
		if r, ok := v.released[s.Lock.Epoch]; ok && r.Inc == c.st.Group.Admission(s.Lock.Holder.Node).Inc {
			p = []lock.Promise{{Node: s.Lock.Holder.Node, Inc: r.Inc}}
		} else if v.closer != nil && v.closer.Epoch == s.Lock.Epoch {
			p = append(p, v.closer.Promises...)
		}
		if len(p) > 0 {
			closed[&s.Lock] = p
			cmd.Closed = append(cmd.Closed, state.Closed{Service: v.no, Epoch: s.Lock.Epoch, Promises: p})
		}
	}
	trial := c.st.Group.Clone()
	if trial.Settle(cmd.C, services, closed) != lock.Accepted {
		return
	}
	c.settling = true
	c.propose(&state.Command{Settle: cmd}, func(c *Core, _ state.Outcome, _ error) { c.settling = false })
}

// deafFor is for how long a member must have heard nothing of another one before that counts. Twice the time after which a member is silent: one that was stopped for a
// moment says with its first beat that it has heard nobody lately.
func (c *Core) deafFor() time.Duration { return 2 * c.timing.Kick }

// deaf says whether a member that is heard hears no majority of the voters itself, as far as its last beat tells.
func (c *Core) deaf(n cluster.MemberNo) bool {
	if n == c.self {
		return c.now.Sub(max(c.quorumAt, c.started)) >= c.deafFor()
	}
	return c.peers[n].beat != nil && !c.st.Group.Majority(c.hears(n))
}

// freshFor is for how long what is known of a member's new run may not be all: its first beat says that it has heard nobody, and nothing of its services. The next ones
// come soon, unless some are lost or the machine is busy.
const freshFor = 2 * time.Second

// fresh says whether a member's present run began a moment ago.
func (c *Core) fresh(n cluster.MemberNo) bool {
	if n == c.self {
		return !c.joined || c.now.Sub(c.joinedAt) < freshFor
	}
	p := &c.peers[n]
	return p.beat != nil && (c.now.Sub(p.run) < freshFor || c.Alive(n) && p.inc < c.st.Group.Admission(n).Inc)
}

// hears are the members that a member has heard of late, itself included, as far as its last beat tells.
func (c *Core) hears(n cluster.MemberNo) cluster.MemberSet {
	set, within := cluster.SetOf(n), c.deafFor()
	if n == c.self {
		for o := range c.peers {
			if c.own(cluster.MemberNo(o)) < within {
				set = set.With(cluster.MemberNo(o))
			}
		}
		return set
	}
	if b := c.peers[n].beat; b != nil {
		for _, h := range b.Heard {
			if time.Duration(h.Ms)*time.Millisecond < within {
				set = set.With(h.No)
			}
		}
	}
	return set
}

// hearsNobody is for how long a member that is heard has heard nobody itself, as its beats tell.
func (c *Core) hearsNobody(n cluster.MemberNo) time.Duration {
	p := &c.peers[n]
	if p.since == 0 || p.beat == nil {
		return 0
	}
	nobody := c.now.Sub(max(p.since, p.run)) // one that was started a moment ago cannot have heard anybody yet
	for _, h := range p.beat.Heard {
		nobody = min(nobody, c.now.Sub(p.at)+time.Duration(h.Ms)*time.Millisecond)
	}
	return nobody
}

// Alive says whether this member has heard another one of late.
func (c *Core) Alive(n cluster.MemberNo) bool { return c.own(n) < c.timing.Kick }
