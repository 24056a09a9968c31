package decide

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lease"
	"github.com/hanode/hanode/cluster/state"
)

// A flush needs the lease, and the lease needs the voters. Members that shut down together therefore keep voting
// until the active nodes have stopped their services (S1 to S3).

// ShuttingDown reports that the daemon is going to exit.
type ShuttingDown struct {
	HandedOver bool // it has moved what it could, and the remaining services must stop
}

func (ShuttingDown) event() {}

type shutdown struct {
	began      cluster.Instant // 0: this member is not shutting down
	advanced   cluster.Instant // the last ShuttingDown
	handedOver bool
	stopping   bool // see Beat.Stopping
}

func (s *shutdown) leaving() bool { return s.began != 0 }

// flushState is the progress of a stop for a shutdown, after the runner has answered.
type flushState struct{ failed, proposed, recorded bool }

// recordFlushWithin bounds the wait for the log. Without the record, the next start reports a possible loss.
const recordFlushWithin = 5 * time.Second

func (c *Core) onShuttingDown(e ShuttingDown) {
	c.shutdown.handedOver, c.shutdown.advanced = e.HandedOver, c.now
	if !c.shutdown.leaving() {
		c.shutdown.began, c.nextBeat = c.now, c.now
	}
	c.tendShutdown()
}

// leaving reports whether a member is shutting down, or has shut down.
func (c *Core) leaving(n cluster.MemberNo) bool {
	if n == c.self {
		return c.shutdown.leaving()
	}
	return c.peers[n].beat != nil && c.peers[n].beat.Leaving
}

// StoppedRun returns the last run of another member that announced its shutdown, or 0. No decision depends on it.
func (c *Core) StoppedRun(n cluster.MemberNo) cluster.Incarnation { return c.peers[n].left }

// reachable returns the members that this one has seen within the given time, and those of them that are not shutting down.
func (c *Core) reachable(within time.Duration) (all, staying cluster.MemberSet) {
	for i := range c.st.Members {
		if n := c.st.Members[i].No; c.own(n) < within {
			if all = all.With(n); !c.leaving(n) {
				staying = staying.With(n)
			}
		}
	}
	return all, staying
}

// quorumLeaves reports whether this node has a quorum only with other members that are shutting down.
func (c *Core) quorumLeaves(within time.Duration) bool {
	all, staying := c.reachable(within)
	staying = staying.With(c.self)
	return all != staying && c.st.Group.Majority(all) && !c.st.Group.Majority(staying)
}

func (v *service) stopsForShutdown() bool {
	return v.order != nil && v.order.What == state.KindShutdown
}

// tendShutdown stops the services whose lease is about to end with a shutdown (S2).
func (c *Core) tendShutdown() {
	// A few missed heartbeats of a voter that stays are enough to delay the others, but not to stop a service.
	lost := c.quorumLeaves(max(c.timing.TTL, c.timing.Kick))
	atRisk, stopping := lost || c.quorumLeaves(c.timing.Kick), false
	for _, v := range c.svcs {
		if !v.holder.Renews() {
			continue
		}
		mustStop := c.shutdown.handedOver || lost && !c.servesAlone(v)
		if mustStop && v.holder.Phase == lease.Serving && !v.closing && (v.order == nil || v.order.ID != 0) {
			c.stopForShutdown(v)
		}
		switch {
		case !v.stopsForShutdown():
			stopping = stopping || c.shutdown.leaving() || atRisk && !v.holder.Sticky
		case !c.finishStop(v):
			stopping = true
		case v.cleanup.exiting && (v.drained == 0 || v.order.flush.failed):
			c.end(v, "it could not be stopped gracefully for a shutdown", false)
		case v.cleanup.exiting && c.rec(v).Lock.Sticky:
			c.end(v, "it was stopped for a shutdown", false)
		case v.cleanup.exiting:
			c.goOn(v) // the cleanup starts when the tenure has ended
		case !mustStop && !c.shutdown.leaving():
			c.restartAfterShutdown(v)
		}
	}
	// Reporting a cleanup needs the voters too. The daemon sets handedOver when it has given up waiting for that.
	stopping = stopping || c.shutdown.leaving() && !c.shutdown.handedOver && c.OwesCleanup()
	if stopping != c.shutdown.stopping {
		c.shutdown.stopping, c.nextBeat = stopping, c.now
	}
}

// servesAlone reports whether a service is sticky, or is about to be.
func (c *Core) servesAlone(v *service) bool {
	return v.holder.Sticky || c.wantsSticky(v)
}

// stopForShutdown stops a service and flushes its volumes. The node keeps the lease, so that no Grant starts it again.
func (c *Core) stopForShutdown(v *service) {
	c.dropOrder(v, errors.New("the service is being stopped for a shutdown"))
	v.tries++
	v.order, v.drained = &Order{Service: v.no, What: state.KindShutdown, By: "policy", at: c.now}, 0
	c.prepare(v)
}

// finishStop records a completed flush in the log (S3), and reports whether there is nothing left to wait for.
func (c *Core) finishStop(v *service) bool {
	f, spec := &v.order.flush, c.spec(v)
	switch {
	case v.drained == 0:
		if v.askAgain != 0 && c.now >= v.askAgain {
			c.prepare(v)
		}
		return c.now.Sub(v.order.at) > Patience(spec, false)
	case !f.failed && c.shutdown.leaving() && c.rec(v).Lock.Sticky && c.mayUnstick(v): // a standby may become able to take over later
		c.unstick(v)
	case f.failed, f.recorded, spec == nil, len(spec.Volumes) == 0, c.QuorumLost(c.now) > c.timing.TTL:
		return true
	case !f.proposed:
		f.proposed = true
		me, why := c.st.MemberName(c.self), "the members that it needs for a quorum were"
		if c.shutdown.leaving() {
			why = "its daemon was"
		}
		d := &state.Decision{Kind: state.KindShutdown, Service: c.name(v), From: me, EpochFrom: v.holder.Epoch, OrderedBy: "policy", Outcome: "done",
			Sentence: fmt.Sprintf("%s stopped %s and flushed its volumes, because %s shutting down", me, c.name(v), why)}
		c.propose(&state.Command{Decision: d}, func(_ *Core, _ state.Outcome, err error) { f.proposed, f.recorded = false, err == nil })
	}
	return c.now.Sub(v.drained) > recordFlushWithin
}

// restartAfterShutdown asks for a new Grant. The tenure must not resume, because the log may say that it was flushed.
func (c *Core) restartAfterShutdown(v *service) {
	c.end(v, "it was stopped while a majority of the members was shutting down", false)
	if r := v.releasing; r != nil {
		r.To, r.What, r.By = c.self, "restart", "policy"
	}
}

// MayExit reports whether no service, on this member or on another one, still needs this member in order to stop (S1).
func (c *Core) MayExit() bool {
	if !c.joined {
		return true
	}
	for n := range c.peers {
		if b := c.peers[n].beat; b != nil && b.Stopping && c.own(cluster.MemberNo(n)) < max(c.timing.TTL, c.timing.Kick) {
			return false
		}
	}
	// A voter that has just started acknowledges no renewal until it is admitted, which may need this member's vote.
	all, staying := c.reachable(c.timing.Kick)
	settled := c.shutdown.advanced
	for _, n := range all.Without(c.self).List() {
		if c.fresh(n) {
			staying, settled = staying.Without(n), max(settled, c.peers[n].run.Add(freshFor))
		}
	}
	mayStillAnswer := func(v *service) bool {
		n, since := c.rec(v).Lock.Holder.Node, c.shutdown.began
		if !c.st.Group.Majority(staying) { // the target of a move must be able to answer too, even if the log still names this node
			since = max(settled, v.learned)
		}
		return n != 0 && !v.holder.Renews() && c.Alive(n) && c.now.Sub(since) < c.timing.Kick
	}
	return !c.shutdown.stopping && !slices.ContainsFunc(c.svcs, mayStillAnswer)
}

// ExitWithin bounds the wait for MayExit. A service may stop twice, for a handover and for the shutdown.
func (c *Core) ExitWithin() time.Duration {
	longest := Patience(nil, false)
	for _, v := range c.svcs {
		longest = max(longest, Patience(c.spec(v), false))
	}
	return 2 * longest
}

// lostStreamAtShutdown replaces lostStream during a shutdown. It is shorter than the time that a drain may take.
const lostStreamAtShutdown = 20 * time.Second

// streamLimit is how long writes may wait for a reachable standby before it is dropped from the in-sync set.
// A shutdown loads the machine, so the delay is often on this side. Dropping the standby then would turn slow writes
// into an outage that lasts until this node is back.
func (c *Core) streamLimit(v *service) time.Duration {
	switch {
	case c.shutdown.leaving():
		return lostStreamAtShutdown
	case c.spec(v).DetectsFast():
		return cluster.FastStreamLost
	}
	return lostStream
}

// StandbyMayRejoin reports whether a service that is active here has no standby in sync, but one that is reachable
// and is not shutting down.
func (c *Core) StandbyMayRejoin(no cluster.ServiceNo) bool {
	v := c.find(no)
	if v == nil || v.holder.Phase != lease.Serving || v.stopsForShutdown() {
		return false
	}
	s := c.rec(v)
	if s == nil || !s.Lock.Data || s.Lock.InSync.Without(c.self) != 0 {
		return false
	}
	return slices.ContainsFunc(s.Lock.Eligible.Without(c.self).List(), func(n cluster.MemberNo) bool { return c.own(n) < c.timing.Kick && !c.leaving(n) })
}
