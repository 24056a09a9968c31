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

// Power fencing has three roles (rules F1 to F7). The previous active node reports its cleanup. The leader requests an attempt if that
// report does not come. The node that the request names runs the agents.

// CleanUp asks the node to remove the lasting effects of a service, whose tenure here has ended. Answer: CleanedUp.
type CleanUp struct {
	Service cluster.ServiceNo
	Epoch   cluster.Epoch
	Spec    *cluster.ServiceSpec
}

// CleanedUp answers CleanUp. With an error, something may remain, and the core asks again.
type CleanedUp struct {
	Service cluster.ServiceNo
	Epoch   cluster.Epoch
	Err     error
}

// PowerOff asks the node to run the fence agents of another node, and to finish by Deadline. Answer: PoweredOff.
type PowerOff struct {
	Attempt  lock.Attempt
	Node     string
	Levels   [][]*cluster.FenceDeviceSpec
	Deadline cluster.Instant
}

// PoweredOff answers PowerOff. Without an error, a status query to each of Devices has reported that the node is off.
type PoweredOff struct {
	Attempt lock.Attempt
	Devices []*cluster.FenceDeviceSpec
	Err     error
}

// PowerOn asks the node to power a fenced node on again. It has no answer.
type PowerOn struct {
	Node    string
	Devices []*cluster.FenceDeviceSpec
}

// Exiting reports that the daemon has handed over what it could, and will exit as soon as OwesCleanup is false.
type Exiting struct{}

func (Exiting) event()    {}
func (CleanUp) action()   {}
func (PowerOff) action()  {}
func (PowerOn) action()   {}
func (CleanedUp) event()  {}
func (PoweredOff) event() {}

const (
	cleanUpAgain   = 250 * time.Millisecond
	fenceStartWait = 5 * time.Second // for the executing node to start, before the request is withdrawn
	fenceQuietWait = 5 * time.Second // for the heartbeats of a node to end after its agent has reported it off
	fenceRetry     = 2 * time.Second // doubles with each failure
	fenceRetryMost = time.Minute
)

// cleanup is what the core keeps about required fencing of one service.
type cleanup struct {
	asked bool // CleanUp or Cleaned is in flight
	next  cluster.Instant

	exiting bool // the tenure ends with the daemon, and without a Release

	epoch cluster.Epoch   // in which this member, as the leader, has waited
	run   lock.Holder     // for this run of the unclean node,
	since cluster.Instant // which has been reachable since then
}

// fencing is what the core keeps about attempts to power off one node.
type fencing struct {
	// As the leader.
	proposing bool
	seen      lock.Attempt // the attempt in the log,
	seenAt    cluster.Instant
	failures  uint32 // the count in the log,
	failedAt  cluster.Instant

	// As the executing node.
	ran     uint64 // the last attempt
	result  *PoweredOff
	doneAt  cluster.Instant
	outcome *state.Fence // proposed until the log answers
	sending bool
}

// tendCleanup has a node that the log lists as unclean remove what it has left, once it can create nothing more in that epoch (F2).
func (c *Core) tendCleanup(v *service) {
	s := c.rec(v)
	if s == nil || s.Lock.Unclean.Node != c.self || !c.joined || v.cleanup.asked || c.now < v.cleanup.next {
		return
	}
	if v.holder.Renews() || v.closing || v.holder.Phase == lease.Fenced || s.Lock.Holder == c.me() && v.holder.Epoch < s.Lock.Epoch {
		return
	}
	v.cleanup.asked = true
	c.do(CleanUp{Service: v.no, Epoch: s.Lock.Epoch, Spec: c.spec(v)})
}

// onExiting stops the services with required fencing that no node has taken, so that this node reports its cleanup before it becomes
// unreachable. Otherwise, a later takeover would power off a healthy machine. No Release is sent, because the leader could answer it with a
// Grant to this node, which would make it unclean again.
func (c *Core) onExiting() {
	_, _, _, quorum := c.Quorum()
	for _, v := range c.svcs {
		if l := &c.rec(v).Lock; l.Required && (!l.Sticky || quorum) && v.holder.Phase == lease.Serving && (v.order == nil || v.stopsForShutdown()) && !v.closing {
			v.cleanup.exiting = true
			if v.order == nil {
				c.stopForShutdown(v)
			}
		}
	}
}

// OwesCleanup reports whether a service is stopping or has stopped here, and the log still lists this node as unclean.
func (c *Core) OwesCleanup() bool {
	return slices.ContainsFunc(c.svcs, func(v *service) bool {
		return c.rec(v).Lock.Unclean.Node == c.self && c.self != 0 && (!v.holder.Renews() || v.order != nil)
	})
}

func (c *Core) onCleanedUp(e CleanedUp) {
	v := c.find(e.Service)
	if v == nil {
		if i := slices.IndexFunc(c.gone, func(g *service) bool { return g.no == e.Service }); i >= 0 {
			c.gone[i].cleanup.asked = false
		}
		return
	}
	done := func(c *Core, _ state.Outcome, _ error) {
		v.cleanup.asked, v.cleanup.next = false, c.now.Add(cleanUpAgain)
	}
	if e.Err != nil {
		done(c, state.Outcome{}, nil)
		return
	}
	c.propose(&state.Command{Fence: &state.Fence{Op: state.FenceCleaned, Service: v.no, Epoch: e.Epoch, By: c.me()}}, done)
}

// awaitsFence reports whether a Grant whose promises suffice must still wait. It has the previous node powered off if that has been
// unreachable for a lease, or has not cleaned up in time (F4). A node that comes back gets the whole cleanup time again.
func (c *Core) awaitsFence(v *service, g lock.Grant) bool {
	l := &c.rec(v).Lock
	waited := v.cleanup.since != 0 && v.cleanup.epoch == l.Epoch
	if !l.AwaitsFence(g.To.Node) {
		if waited && l.Required {
			c.fenceStep(v, l)
		}
		return false
	}
	v.verdict = "the failover waits until " + c.st.MemberName(l.Unclean.Node) + " has cleaned up or is confirmed to be off"
	run, lost := c.runOf(l.Unclean.Node), c.age(l.Unclean.Node) >= c.timing.TTL
	if !waited || lost || run != v.cleanup.run {
		v.cleanup.epoch, v.cleanup.run, v.cleanup.since = l.Epoch, run, c.now
	}
	if c.needsPowerOff(v, l) {
		c.requestFence(v, l.Epoch, l.Unclean.Node, g.To.Node, g.Promises)
	}
	return true
}

// needsPowerOff reports whether the node that has to clean up has been unreachable for a lease, or has exceeded its time.
func (c *Core) needsPowerOff(v *service, l *lock.Service) bool {
	waited := v.cleanup.since != 0 && v.cleanup.epoch == l.Epoch
	return c.age(l.Unclean.Node) >= c.timing.TTL || waited && c.now.Sub(v.cleanup.since) >= c.spec(v).CleanupTime()
}

// fenceStep adds the end of the wait to the timeline of a move.
func (c *Core) fenceStep(v *service, l *lock.Service) {
	m := c.st.Member(l.Holder.Node)
	switch {
	case m == nil || m.No == v.move.coord.To.Node:
	case m.Fencing.OffAt > c.rec(v).Since:
		v.move.step(c.now, state.StepOther, m.Name+" is powered off", m.Fencing.OffBy)
	default:
		v.move.step(c.now, state.StepOther, "shared resources released", m.Name)
	}
}

// failedHolder returns the holder of a service if this member has seen it fail, or 0. A node that has released the service has not failed,
// and one that was never reachable may still be booting.
func (c *Core) failedHolder(v *service) cluster.MemberNo {
	l := &c.rec(v).Lock
	if _, released := v.released[l.Epoch]; released || c.age(l.Holder.Node) == never {
		return 0
	}
	return l.Holder.Node
}

// tryFence makes one attempt to power off the unreachable node from which a service with fence = "try" has just been taken.
func (c *Core) tryFence(v *service, from cluster.MemberNo, to lock.Holder, e cluster.Epoch) {
	if spec := c.spec(v); spec != nil && spec.Fence == cluster.FenceTry && from != 0 && c.age(from) >= c.timing.Kick {
		c.requestFence(v, e, from, to.Node, nil)
	}
}

func (c *Core) requestFence(v *service, e cluster.Epoch, target, next cluster.MemberNo, promises []lock.Promise) {
	f, m := &c.fences[target], c.st.Member(target)
	if m.Removed || c.st.Group.AttemptOn(target) != nil || c.now < c.retryAt(m) {
		return
	}
	for i := range c.fences {
		if c.fences[i].proposing && (promises != nil || &c.fences[i] == f) {
			return // the check of the quorum must see the other request; an attempt with fence = "try" is never repeated, so it does not wait
		}
	}
	fencers := c.fencers(c.view(), v, m, next)
	if len(fencers) == 0 {
		return
	}
	by := fencers[int(m.Fencing.Failures)%len(fencers)]
	c.proposeFence(f, &state.Fence{Op: state.FenceRequest, Service: v.no, Epoch: e, Target: c.runOf(target), By: c.runOf(by), Promises: promises})
}

// retryAt is when the next attempt may be requested.
func (c *Core) retryAt(m *state.Member) cluster.Instant {
	f := &c.fences[m.No]
	if f.failures != m.Fencing.Failures {
		f.failures, f.failedAt = m.Fencing.Failures, c.now
	}
	if f.failures == 0 {
		return 0
	}
	return f.failedAt.Add(min(fenceRetry<<min(f.failures-1, 8), fenceRetryMost))
}

// fencers returns the nodes that could power off m now. Those whose tests have passed come first, and among them the next active node.
func (c *Core) fencers(view *plan.View, v *service, m *state.Member, next cluster.MemberNo) []cluster.MemberNo {
	if len(c.st.Compiled().FenceLevels(m.Name)) == 0 {
		return nil
	}
	nodes := view.Fencers(&c.rec(v).Lock, m.No)
	rank := func(n cluster.MemberNo) int {
		r, _ := c.st.FenceReadiness(m.Name, c.st.MemberName(n))
		if n == next {
			return 2*int(r) + 1
		}
		return 2 * int(r)
	}
	slices.SortStableFunc(nodes, func(a, b cluster.MemberNo) int { return rank(b) - rank(a) })
	return nodes
}

func (c *Core) runOf(n cluster.MemberNo) lock.Holder {
	return lock.Holder{Node: n, Inc: c.st.Group.Admission(n).Inc}
}

func (c *Core) proposeFence(f *fencing, cmd *state.Fence) {
	f.proposing = true
	c.propose(&state.Command{Fence: cmd}, func(*Core, state.Outcome, error) { f.proposing = false })
}

// tendFences advances all attempts. It runs at each tick, and after each change of one.
func (c *Core) tendFences() {
	for _, a := range c.st.Group.Attempts {
		if c.leads {
			c.expireAttempt(a)
		}
		if f := &c.fences[a.Target.Node]; a.By == c.me() && f.ran < a.ID && f.outcome == nil && f.result == nil {
			f.ran = a.ID
			c.startAttempt(f, a)
		}
	}
	for n := range min(len(c.st.Members)+1, len(c.fences)) {
		c.finishAttempt(&c.fences[n])
	}
}

// expireAttempt closes an attempt whose node does not report. Each leader waits the whole time limit by its own clock, because an agent may
// have started just before its election (F6).
func (c *Core) expireAttempt(a lock.Attempt) {
	f := &c.fences[a.Target.Node]
	if f.seen != a {
		f.seen, f.seenAt = a, c.now
	}
	limit := c.st.Compiled().FenceTime(c.st.MemberName(a.Target.Node))
	switch waited := c.now.Sub(f.seenAt); {
	case f.proposing:
	case !a.Started && waited > fenceStartWait:
		c.proposeFence(f, &state.Fence{Op: state.FenceCancel, ID: a.ID, Target: a.Target})
	case a.Started && waited > cluster.Wait(limit)+2*fenceQuietWait:
		c.proposeFence(f, &state.Fence{Op: state.FenceFail, ID: a.ID, Target: a.Target, Text: c.st.MemberName(a.By.Node) + " did not report a result"})
	}
}

// startAttempt runs the agents once the log has confirmed that the attempt is still wanted (F5). The time limit counts from before the
// proposal, so it ends before any leader closes the attempt.
func (c *Core) startAttempt(f *fencing, a lock.Attempt) {
	name, spec := c.st.MemberName(a.Target.Node), c.st.Compiled()
	act := PowerOff{Attempt: a, Node: name, Levels: spec.FenceLevels(name), Deadline: c.now.Add(spec.FenceTime(name))}
	c.propose(&state.Command{Fence: &state.Fence{Op: state.FenceStart, ID: a.ID, Target: a.Target, By: a.By, Service: a.Service}}, func(c *Core, o state.Outcome, err error) {
		switch {
		case err != nil: // it may have been committed
			f.outcome = &state.Fence{Op: state.FenceFail, ID: a.ID, Target: a.Target, Text: "the leader did not confirm the start of the agent"}
		case o.Err() != nil:
			f.outcome = &state.Fence{Op: state.FenceCancel, ID: a.ID, Target: a.Target}
		default:
			c.do(act)
		}
	})
}

// FenceWanted reports whether a further agent of an attempt should still be run. It is false once the node has come back or cleaned up.
func (c *Core) FenceWanted(a lock.Attempt) bool {
	s, open := c.st.Service(a.Service), c.st.Group.AttemptOn(a.Target.Node)
	return s != nil && open != nil && open.ID == a.ID && c.st.Group.FenceWanted(&s.Lock, open)
}

func (c *Core) onPoweredOff(e PoweredOff) {
	f := &c.fences[e.Attempt.Target.Node]
	f.result, f.doneAt = &e, c.now
	c.finishAttempt(f)
}

// finishAttempt reports the result. A node that keeps sending heartbeats is not off, whatever its agent says (F3).
func (c *Core) finishAttempt(f *fencing) {
	if r := f.result; r != nil {
		a := r.Attempt
		out := &state.Fence{Op: state.FenceFail, ID: a.ID, Target: a.Target, By: a.By}
		switch name, me := c.st.MemberName(a.Target.Node), c.st.MemberName(c.self); {
		case r.Err != nil:
			out.Text = clip(fmt.Sprintf("%v (on %s)", r.Err, me), 600)
		case c.age(a.Target.Node) >= c.timing.Kick:
			out.Op, out.Text = state.FenceOff, fmt.Sprintf("fence device %s on %s", r.Devices[0].Name, me)
			c.do(PowerOn{Node: name, Devices: r.Devices})
		case c.now.Sub(f.doneAt) > c.timing.Kick+fenceQuietWait:
			out.Text = fmt.Sprintf("fence device %s reported that %s is off, but %[2]s still sends heartbeats", r.Devices[0].Name, name)
		default:
			return
		}
		f.result, f.outcome = nil, out
	}
	if out := f.outcome; out != nil && !f.sending {
		f.sending = true
		c.propose(&state.Command{Fence: out}, func(_ *Core, _ state.Outcome, err error) {
			if f.sending = false; err == nil && f.outcome == out {
				f.outcome = nil
			}
		})
	}
}

// lookAtFencing adds required fencing to what people read: why a takeover waits, and whether the next one can be expected to work.
func (c *Core) lookAtFencing(view *plan.View, v *service, look *Look) {
	l := look.Facts.Lock
	m := c.st.Member(l.Unclean.Node)
	if m == nil {
		return
	}
	fencers := c.fencers(view, v, m, 0)
	if d := view.Decide(look.Facts); d.Move && l.AwaitsFence(d.To.Node) {
		c.explainWait(view, m, len(fencers) > 0, look)
		return
	}
	var readiness state.FenceReadiness
	readiness, look.FenceNote = c.fenceReadiness(m, fencers)
	if readiness == state.FenceWorks || !view.WithoutFencing(&look.Outlook, m.No, readiness == state.FenceBroken) {
		look.FenceNote = ""
	}
}

func (c *Core) fenceReadiness(m *state.Member, fencers []cluster.MemberNo) (_ state.FenceReadiness, detail string) {
	if len(fencers) == 0 {
		return state.FenceBroken, "no other node can power off " + m.Name
	}
	return c.st.FenceReadiness(m.Name, c.st.MemberName(fencers[0]))
}

// readinessToFence says whether the node that has not cleaned up after a service can be powered off.
func (c *Core) readinessToFence(view *plan.View, v *service) state.FenceReadiness {
	m := c.st.Member(c.rec(v).Lock.Unclean.Node)
	readiness, _ := c.fenceReadiness(m, c.fencers(view, v, m, 0))
	return readiness
}

// addFenceReadiness lets the forecast of each service allow for the fencing of the others.
func (c *Core) addFenceReadiness(view *plan.View) {
	for i := range view.Others {
		if n := &view.Others[i]; n.Facts != nil && n.Facts.Lock.Unclean.Node != 0 {
			readiness := c.readinessToFence(view, c.find(n.Facts.No))
			n.FenceBroken, n.FenceUntested = readiness == state.FenceBroken, readiness == state.FenceUntested
		}
	}
}

func (c *Core) explainWait(view *plan.View, m *state.Member, possible bool, look *Look) {
	confirm := "confirmation that " + m.Name + " is off"
	manual := fmt.Sprintf(". The failover waits until %s is confirmed to be off (see hanode fence status)", m.Name)
	switch attempt := c.st.Group.AttemptOn(m.No); {
	case m.Fencing.Failures > 0:
		look.Verdict, look.Awaits = fmt.Sprintf("cannot power off %s: %s", m.Name, m.Fencing.Error)+manual, confirm
	case attempt != nil:
		look.Verdict = fmt.Sprintf("%s is powering off %s before the failover", c.st.MemberName(attempt.By.Node), m.Name)
	case !view.Silent(m.No):
		look.Verdict = m.Name + " has not released the service's shared resources yet"
	case !possible:
		look.Verdict, look.Awaits = "no node can power off "+m.Name+manual, confirm
	default:
		look.Verdict = m.Name + " is unreachable, and will be powered off when its lease has expired"
	}
	if look.Moving = look.Awaits != confirm; !look.Moving {
		look.Unfenced = m.Name
		view.WithoutFencing(&look.Outlook, m.No, true)
	}
}
