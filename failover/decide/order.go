package decide

import (
	"errors"
	"fmt"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lease"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/failover/plan"
	"github.com/hanode/hanode/failover/remedy"
)

// onOrder begins a planned move, or refuses it.
func (c *Core) onOrder(o *Order) {
	v := c.find(o.Service)
	deny := func(err error) { c.do(OrderDone{Service: o.Service, ID: o.ID, Err: err}) }
	switch {
	case v == nil:
		deny(fmt.Errorf("no such service"))
		return
	case v.releasing != nil && v.releasing.What == "restart":
		deny(fmt.Errorf("%s: %w", c.name(v), ErrMadeAnew))
		return
	case v.holder.Phase != lease.Serving:
		deny(fmt.Errorf("%s is not active on this node", c.name(v)))
		return
	case v.order != nil || v.closing:
		deny(fmt.Errorf("%s is already being moved", c.name(v)))
		return
	}
	view := c.view()
	c.neighbours(view)
	to, refusal := view.Switchover(c.facts(v), o.To)
	if refusal != nil {
		deny(refusal)
		return
	}
	o.to = to.No
	c.moveAway(v, o)
}

// moveAway begins to give the service up.
func (c *Core) moveAway(v *service, o *Order) {
	o.at, o.failed = c.now, v.startFailed
	v.order, v.drained = o, 0
	s := c.rec(v)
	if s.Lock.Sticky {
		o.stickyAt = c.now
		// The active stops relying on it as it proposes its end, and needs fresh acknowledgements for that.
		c.unstick(v)
	}
	c.prepare(v)
}

func (c *Core) prepare(v *service) {
	v.askAgain = 0
	what := v.order.What
	c.do(Prepare{Service: v.no, Epoch: v.holder.Epoch, Try: v.tries, Stop: what == "stop" || what == plan.KindRewind || what == state.KindShutdown,
		Sync: what == state.KindShutdown})
}

// prepareEvery is how often a service is asked to make itself ready while it is being made anew.
const prepareEvery = 50 * time.Millisecond

// of says whether an epoch is one of the present tenure's: of its Grant, or of a Bump since.
func (v *service) of(e cluster.Epoch) bool { return v.grant <= e && e <= v.holder.Epoch }

func (c *Core) onDrained(e Drained) {
	v := c.find(e.Service)
	if v == nil || v.order == nil || v.drained != 0 || !v.of(e.Epoch) || e.Try != v.tries || v.holder.Phase != lease.Serving {
		return
	}
	switch {
	case errors.Is(e.Err, ErrMadeAnew):
		v.askAgain = c.now.Add(prepareEvery)
		return
	case v.stopsForShutdown():
		v.drained, v.order.flush.failed = c.now, e.Err != nil
		return
	case e.Err != nil:
		c.abort(v, e.Err)
		return
	}
	v.drained, v.order.behind = c.now, e.Behind
	c.goOn(v)
}

// rejoinsWithin is how long a replica that has every write may take to join the in-sync set again.
const rejoinsWithin = time.Second

// Draining reports that a drain is still sending the last writes to the other site, and has advanced.
// Patience counts from the latest such report.
type Draining struct{ Service cluster.ServiceNo }

func (Draining) event() {}

func (c *Core) onDraining(e Draining) {
	if v := c.find(e.Service); v != nil {
		v.sites.advanced = c.now
	}
}

// goOn passes the point from which the gates are shut: everything is prepared, and the target can still take over.
func (c *Core) goOn(v *service) {
	o := v.order
	s := c.rec(v)
	if v.drained == 0 || s.Lock.Sticky {
		return
	}
	if o.to != 0 {
		// The end of the sticky state can remove the target from the in-sync set for a moment.
		if o.stickyAt != 0 && s.Lock.Data && !s.Lock.InSync.Has(o.to) && c.now.Sub(o.stickyAt) < rejoinsWithin {
			return
		}
		if err := c.mayRelease(v, o); err != nil {
			c.abort(v, err)
			return
		}
		// A Grant to a node that has just failed would leave no running replica in sync, and an automatic failback is not urgent.
		if o.What == "failback" && o.ID == 0 && s.Lock.Data && c.peers[o.to].heard <= o.at {
			return
		}
	}
	if !v.holder.Fence() {
		return
	}
	v.closing, v.closeOf, v.closedAt, v.deadline, v.lost = true, v.holder.Epoch, c.now, 0, o.at
	v.releasing = &Release{Service: v.no, Epoch: v.holder.Epoch, Inc: c.cfg.Inc, To: o.to, What: clip(o.What, 20), By: clip(o.By, 100), Trigger: o.Trigger,
		MissingPage: v.missingPage, Reason: clip(o.Reason, 300), Why: clip(o.Reason, 300), Flushed: true, Behind: o.behind}
	c.do(Close{Service: v.no, Epoch: v.holder.Epoch, Why: o.What + " requested by " + o.By, Planned: true})
	if o.to != 0 && o.to != c.self {
		c.recordFailedStart(v, s, o)
	}
}

// abort ends a planned move before its Release: the service goes on here.
func (c *Core) abort(v *service, err error) {
	o := v.order
	v.order, v.drained = nil, 0
	v.tries++
	if o.ID == 0 {
		v.rests = c.now.Add(moveAgain)
	}
	if r := c.ticketOf(v); o.What == siteMove {
		c.proposeTicket(v, ticket.Command{Op: ticket.TakeBack, Rev: r.Rev}, err.Error())
	}
	c.abortRewind(v, o, err)
	c.do(Restore{Service: v.no, Epoch: v.holder.Epoch})
	c.do(OrderDone{Service: v.no, ID: o.ID, Err: err})
	d := &state.Decision{Kind: o.What, Service: c.name(v), From: c.st.MemberName(c.self), To: c.st.MemberName(o.to), EpochFrom: v.holder.Epoch, EpochTo: v.holder.Epoch,
		OrderedBy: o.By, Reason: o.Reason, Outcome: "restored", Sentence: fmt.Sprintf("the %s of %s was aborted, and the service stays on %s: %v",
			o.What, c.name(v), c.st.MemberName(c.self), err)}
	c.propose(&state.Command{Who: o.By, Reason: o.Reason, Decision: d}, nil)
}

// moveAgain is how long a service goes on where it is after it could not be given away: each try stops its processes.
const moveAgain = 10 * time.Second

// How long a planned move may take until its Release, beyond what the spec allows the service's programs, of which up to half a minute is for what is in flight on its
// volumes; and for how long a service that is ready to go waits for the end of the state in which nobody else may take it.
const (
	orderSlack  = time.Minute
	unstickWait = 5 * time.Second
)

// Patience is how long a move of a service, or its stop, may be prepared: what the spec allows its programs, and some more. A node answers each order: this is for one whose
// answer hangs. starting: the programs may have to become ready first.
func Patience(s *cluster.ServiceSpec, starting bool) time.Duration {
	d := orderSlack
	if s == nil {
		return d
	}
	for i := range s.Processes {
		d += s.Processes[i].StopTimeout
		if starting {
			d += s.Processes[i].StartTimeout
		}
	}
	if s.Replication != nil {
		d += cluster.HandoverCheckpoint + cluster.HandoverDrain
	}
	for i := range s.Hooks {
		if s.Hooks[i].At == "before-stop" {
			d += s.Hooks[i].Timeout
		}
	}
	return d
}

// overdue ends a move that takes too long. A service that has failed meanwhile would be lost with it: its tenure ends, and the next one can take it.
func (c *Core) overdue(v *service) {
	o := v.order
	if v.gaveUp == "" || o.What == "stop" {
		c.abort(v, fmt.Errorf("the service was not ready to move within %s", c.now.Sub(o.at).Round(time.Second)))
		return
	}
	c.failOver(v, v.gaveUp+"; it could not be stopped gracefully", c.successor(v))
}

// successor is who can take a service at once that cannot go on here; nil: nobody, or nobody may.
func (c *Core) successor(v *service) *plan.Member {
	if f := c.facts(v); f.Spec != nil && !f.Lock.Held && !f.Paused && (!f.Lock.Sticky || c.mayUnstick(v)) {
		return c.view().Successor(f)
	}
	return nil
}

// failOver ends a tenure without any preparation; to is who is to have the next one, if it is known.
// If the failover needs approval, the Release names nobody, so that the leader waits for it.
func (c *Core) failOver(v *service, why string, to *plan.Member) {
	c.end(v, why, false)
	if to != nil {
		v.data.yielded = v.grant
	}
	if v.releasing != nil && to != nil && !c.view().NeedsApproval(c.facts(v)) {
		v.releasing.To, v.releasing.What, v.releasing.By = to.No, "failover", "policy"
	}
}

// onMadeAnew has a service granted once more to this node: it was not given up, and nobody else is to take it.
func (c *Core) onMadeAnew(e MadeAnew) {
	v := c.find(e.Service)
	if v == nil || !v.holder.Renews() {
		return // its tenure had ended already
	}
	const why = "its spec changed"
	if e.Err != nil {
		c.end(v, why+", and "+e.Err.Error(), false)
		return
	}
	c.dropOrder(v, fmt.Errorf("%s: %w", c.name(v), ErrMadeAnew))
	v.holder.Fence()
	v.deadline, v.lost, v.holder.Sticky = 0, e.Since, false
	v.releasing = &Release{Service: v.no, Epoch: v.holder.Epoch, Inc: c.cfg.Inc, To: c.self, What: "restart", By: "policy", Why: why, Flushed: e.Flushed}
	v.holder.Shut()
	v.voter.Release(v.holder.Epoch)
	c.sendRelease(v)
}

// lookEvery is how often the active asks itself whether it should leave, beside the moment at which something fails.
const lookEvery = 50 * time.Millisecond

func (c *Core) tendOrder(v *service) {
	if v.stopsForShutdown() {
		return
	}
	if o := v.order; o != nil {
		if s := c.rec(v); s != nil && s.Lock.Sticky {
			o.stickyAt = c.now
			c.unstick(v) // until it has worked
		}
		if c.goOn(v); v.order != o || v.closing {
			return
		}
		switch {
		case v.drained == 0 && c.now.Sub(max(o.at, v.sites.advanced)) > Patience(c.spec(v), v.gaveUp == ""):
			c.overdue(v)
		case v.askAgain != 0 && c.now >= v.askAgain:
			c.prepare(v)
		case v.drained != 0 && c.now.Sub(v.drained) > unstickWait && o.What == "stop": // it must not run again, and no other node needs it
			if c.end(v, o.Reason, false); v.releasing != nil {
				v.releasing.What, v.releasing.By, v.releasing.Trigger, v.releasing.Flushed = o.What, clip(o.By, 100), o.Trigger, true
			}
		case v.drained != 0 && c.now.Sub(v.drained) > unstickWait:
			c.abort(v, fmt.Errorf("%s is pinned to this node, and too few members are reachable to release it", c.name(v)))
		}
		return
	}
	s := c.rec(v)
	if s == nil || v.closing || s.Lock.Epoch != v.holder.Epoch {
		return
	}
	if s.Lock.Ticket.Phase == ticket.Leaving {
		c.leaveSite(v, s)
		return
	}
	if c.tendRewind(v, s) {
		return
	}
	if s.Stopped && !s.Rewind.Running() {
		if c.now >= v.rests && !c.stopsLater(v) {
			c.moveAway(v, &Order{Service: v.no, What: "stop", By: s.StoppedBy, Reason: "stopped on request"})
		}
		return
	}
	if s.Restarts != v.restarts {
		v.restarts = s.Restarts
		c.do(Restart{Service: v.no, Why: "ordered", Ordered: true})
	}
	if c.now < v.nextLook {
		return
	}
	v.nextLook = c.now.Add(lookEvery)
	a := plan.Active{GaveUp: v.gaveUp, Unreached: v.leave, Outdated: v.outdated, NoClients: v.noClients, NeverRan: c.failedToStart(v, s, v.startFailed), Heard: map[cluster.MemberNo]time.Duration{}}
	if v.again > 0 {
		a.Retrying = v.retrying
	}
	for n := range c.peers {
		if p := &c.peers[n]; p.since != 0 {
			a.Heard[cluster.MemberNo(n)] = c.now.Sub(p.since)
		}
	}
	c.limitToRequired(v, a.Heard)
	c.postponeFailback(v, a.Heard)
	view, f := c.view(), c.facts(v)
	if !c.stays(*view, v, f, a) {
		c.neighbours(view)
	}
	to, what, why := view.Leave(f, a)
	if c.awaitsFailbackTarget(v, to, what) {
		to = nil
	}
	switch {
	case to != nil && c.now >= v.rests:
		c.moveAway(v, &Order{Service: v.no, to: to.No, To: to.Name, What: what, By: "policy", Reason: why})
	case c.now >= v.rests && c.giveWay(view, v, f):
	case v.gaveUp != "" && c.now.Sub(v.gaveAt) > c.pause(v):
		why := v.gaveUp + "; no other node can take over"
		if view.Spent(c.facts(v)) {
			why = v.gaveUp + "; the failover limit is reached"
		}
		v.gaveUp, v.begun, v.cleared = "", c.now, false
		v.again++
		c.do(Restart{Service: v.no, Why: why})
	}
}

// A service that fails where nobody else can take it begins anew after a second, then after twice as long each time, up to againMost: what somebody has mended is noticed
// within seconds. Where many fail, each waits againEach longer for every other one, so that their starts do not take the machine from those that run.
const (
	againFirst = time.Second
	againMost  = 8 * time.Second
	againEach  = 50 * time.Millisecond
	againWell  = 2 * time.Minute // who has lasted for so long begins with the first pause again
)

// pause is how long a service that was given up waits before it begins anew here.
func (c *Core) pause(v *service) time.Duration {
	d, others := remedy.Pause(againFirst, againMost, v.again, v.gaveAt.Sub(v.begun)), 0
	if plan.KeepsOwnState(c.spec(v)) { // a standby needs a round of heartbeats to report WasReady
		d = max(d, 3*c.timing.Renew)
	}
	for _, o := range c.svcs {
		if o != v && o.again > 0 && o.holder.Phase == lease.Serving {
			others++
		}
	}
	if v.again == 0 {
		return d
	}
	return d + time.Duration(others)*againEach
}
