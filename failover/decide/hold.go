package decide

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lease"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/plan"
)

// begin announces a tenure to the node; sinceZero is filled in by a Granted frame.
func (c *Core) begin(v *service, since time.Duration) {
	v.grant, v.tries, v.failback = v.holder.Epoch, 0, 0
	c.do(Begin{Service: v.no, Epoch: v.holder.Epoch, Since: since})
	if _, began := v.holder.Tick(c.now); began {
		c.extend(v)
	}
}

// sinceZero is where the time line of the last move stands, as far as the log tells: at its last step.
func (c *Core) sinceZero(s *state.Service) time.Duration {
	if d := c.st.Decision(s.LastMove); d != nil && len(d.Steps) > 0 {
		return time.Duration(d.Steps[len(d.Steps)-1].Us) * time.Microsecond
	}
	return 0
}

// closingLasts is how long a holder that shuts its service down is believed to be about to release it.
const closingLasts = time.Second

// tenure says, for the others, that the holder serves, or that its Release is still to be waited for: one that says neither has fenced itself
// and could not make sure that all is shut.
func (c *Core) tenure(v *service) bool {
	return v.holder.Renews() || v.closing && c.now.Sub(v.closedAt) < closingLasts || v.releasing != nil && v.holder.Phase == lease.Released
}

// extend passes a deadline on that has grown.
func (c *Core) extend(v *service) {
	d := min(v.holder.Deadline(c.now), c.ticketDeadline(v))
	if d <= v.deadline || d <= c.now {
		return
	}
	c.do(Extend{Service: v.no, Epoch: v.holder.Epoch, Grant: v.grant, Deadline: d, TTL: v.holder.TTL, First: v.deadline == 0})
	v.deadline = d
}

// renewPart is how many renewals there are at least in a lease, whatever profile it was given under.
const renewPart = 5

// renewEvery is the time between two renewals. A lease keeps the time that it was given with (rule V6): when the profile becomes a slower one, those
// that are held from before are renewed at their own pace until the next Grant.
func (c *Core) renewEvery() time.Duration {
	every := c.timing.Renew
	for _, v := range c.svcs {
		if v.holder.Renews() && v.holder.TTL > 0 {
			every = min(every, v.holder.TTL/renewPart)
		}
	}
	return every
}

// leaseRoom is how many leases fit into one frame of at most 1200 bytes.
const leaseRoom = 40

// held are the leases that this member renews.
func (c *Core) held() (out []Lease) {
	for _, v := range c.svcs {
		if v.holder.Renews() {
			out = append(out, Lease{Service: v.no, Epoch: v.holder.Epoch, TTL: v.holder.TTL})
		}
	}
	return out
}

// renew asks the voters to extend all leases held here.
func (c *Core) renew() { c.askFor(c.held()) }

// renewNew asks for a lease that has just been granted, and for all others that fit beside it; all are asked for again at once, should this be lost. Where hundreds are granted
// in a row, each goes alone: the others have their turn anyway.
func (c *Core) renewNew(v *service) {
	all := c.held()
	if len(all) > leaseRoom {
		c.askFor([]Lease{{Service: v.no, Epoch: v.holder.Epoch, TTL: v.holder.TTL}})
		return
	}
	c.nextRenew = c.now
	c.askFor(all)
}

func (c *Core) askFor(leases []Lease) {
	if len(leases) == 0 || !c.joined {
		return
	}
	for len(leases) > 0 {
		n := min(leaseRoom, len(leases))
		for _, to := range c.st.Group.Voters().Without(c.self).List() {
			c.do(Send{to, &Renew{Inc: c.cfg.Inc, Sent: c.now, Leases: leases[:n]}})
		}
		leases = leases[n:]
	}
}

// onAck counts the acknowledgements of a voter.
func (c *Core) onAck(from cluster.MemberNo, a *Ack) {
	if a.Inc != c.cfg.Inc || a.VoterInc != c.st.Group.Admission(from).Inc {
		return
	}
	for _, l := range a.Leases {
		v := c.find(l.Service)
		if v == nil {
			continue
		}
		if l.Refused {
			c.refused(v, l)
			continue
		}
		v.holder.Ack(c.now, from, l.Epoch, l.TTL, a.Sent)
		c.extend(v)
		if v.holder.Sticky {
			c.tendSticky(v) // its end needs fresh acknowledgements: now they are
		}
	}
}

// refused reacts to a voter that does not extend an epoch any more.
func (c *Core) refused(v *service, l Lease) {
	if l.Epoch != v.holder.Epoch {
		return
	}
	if v.holder.Saw(l.Highest) {
		c.end(v, fmt.Sprintf("a voter reported the newer epoch %d", l.Highest), true)
		return
	}
	if !v.holder.WantBump(c.now, l.Highest) || v.closing {
		return
	}
	c.bump(v, v.holder.TTL)
}

// lengthenAgain is the pause between two attempts to lengthen a lease.
const lengthenAgain = time.Second

// lengthen gives a short lease the TTL of a slower profile without waiting for the next Grant (V6). The profile has changed because the lease is at risk.
func (c *Core) lengthen(v *service) {
	h := &v.holder
	if h.TTL >= cluster.MinLease || h.TTL >= c.timing.TTL || h.Bumping != 0 || v.closing || c.now < v.nextBump {
		return
	}
	if s := c.rec(v); s != nil && s.Lock.Epoch == h.Epoch && !s.Lock.Held {
		v.nextBump = c.now.Add(lengthenAgain)
		c.bump(v, c.timing.TTL)
	}
}

// bump proposes that the tenure continues in the next epoch.
func (c *Core) bump(v *service, ttl time.Duration) {
	e := v.holder.Epoch
	v.holder.Bumping = e
	b := lock.Bump{Epoch: e, Holder: c.me(), TTL: ttl}
	c.propose(&state.Command{Bump: &state.Bump{Bump: b, Service: v.no}}, func(c *Core, o state.Outcome, err error) {
		if v.holder.Bumping == e && (err != nil || o.Err() != nil) {
			v.holder.Bumping = 0 // an accepted one counts as under way until it is applied here
		}
	})
}

// end shuts a service here. already says that the holder has left its serving phase before.
func (c *Core) end(v *service, why string, already bool) {
	if !v.holder.Fence() && !already {
		return
	}
	c.dropOrder(v, errors.New("the node is no longer active: "+why))
	switch {
	case v.deadline > c.now:
		v.lost = c.now
	case v.deadline != 0: // its gates have shut by themselves: it last served when the last renewal was sent that anybody acknowledged, as far as others can tell
		v.lost = v.deadline.Add(-v.holder.TTL)
	}
	v.closing, v.closeOf, v.closedAt, v.deadline = true, v.holder.Epoch, c.now, 0
	v.holder.Sticky = false
	v.releasing = &Release{Service: v.no, Epoch: v.holder.Epoch, Inc: c.cfg.Inc, Why: clip(why, 300)}
	c.do(Close{Service: v.no, Epoch: v.holder.Epoch, Why: why})
}

// dropOrder answers an order that will not be carried out.
func (c *Core) dropOrder(v *service, why error) {
	if v.order != nil {
		c.do(OrderDone{Service: v.no, ID: v.order.ID, Err: why})
		v.order = nil
	}
}

// expire ends the tenures whose gates have shut by themselves. It comes before anything else that is done with an event: a daemon that was
// stopped must not renew, on whatever it hears first, what has run out meanwhile.
func (c *Core) expire() {
	for _, v := range c.svcs {
		if v.deadline != 0 && c.now >= v.deadline {
			c.keepToTicket(v)
			c.end(v, "its lease was not renewed in time", false)
		}
	}
}

// closeAll is for a member that was removed.
func (c *Core) closeAll(why string) {
	for _, v := range c.svcs {
		v.voter.CloseAll()
		c.end(v, why, false)
		c.dropOrder(v, errors.New(why))
	}
	c.joined = false
}

// onShut sends the Release that waited for everything to be shut.
func (c *Core) onShut(e Shut) {
	v := c.find(e.Service)
	if v == nil {
		for _, g := range c.gone {
			if g.no == e.Service && e.Err == nil && e.Epoch == g.closeOf && g.closing {
				g.closing = false
				g.holder.Shut()
			}
		}
		return
	}
	if !v.closing || e.Epoch != v.closeOf {
		return
	}
	if e.Err != nil {
		// Not yet: another Shut comes when what could not be stopped has been killed.
		c.raise(alarm.NotShut, c.name(v), e.Err)
		return
	}
	v.closing = false
	c.clear(alarm.NotShut, c.name(v))
	if o := v.order; o != nil && o.What == "stop" {
		c.do(OrderDone{Service: v.no, ID: o.ID, Epoch: v.holder.Epoch})
		v.order = nil
	}
	v.holder.Shut()
	v.voter.Release(v.holder.Epoch)
	c.sendRelease(v)
}

// fencedByBump is for a holder whose own Bump was committed after it had ended its tenure: it does not serve on it, and releases
// the new epoch as it would have released the old one.
func (c *Core) fencedByBump(v *service) {
	if v.releasing == nil {
		v.releasing = &Release{Service: v.no, Inc: c.cfg.Inc, Why: "its lease expired before the next epoch was committed"}
	}
	r := *v.releasing
	r.Epoch = v.holder.Epoch
	v.releasing = &r
	if !v.closing {
		v.holder.Shut()
		v.voter.Release(v.holder.Epoch)
		c.sendRelease(v)
	}
}

func (c *Core) sendRelease(v *service) {
	if v.releasing == nil || v.holder.Phase != lease.Released || v.cleanup.exiting {
		return
	}
	v.nextRel = c.now.Add(c.renewEvery())
	r := new(Release)
	*r = *v.releasing
	r.Since = c.now.Sub(v.lost) // the time line of the move goes on from here
	c.sendAll(r)
	c.onRelease(c.self, r)
}

func (c *Core) name(v *service) string {
	if s := c.rec(v); s != nil {
		return s.Name
	}
	return fmt.Sprint(v.no)
}

// clip bounds what goes into a Release, which is one frame.
func clip(s string, n int) string {
	if len(s) > n {
		return strings.ToValidUTF8(s[:n-3], "") + "..."
	}
	return s
}

// tend runs what a holder does with time.
func (c *Core) tend(v *service) {
	c.tendTicket(v)
	ended, began := v.holder.Tick(c.now)
	switch {
	case ended:
		c.end(v, "its lease was not renewed in time", true)
	case began, v.holder.Phase == lease.Serving:
		c.extend(v)
	}
	if v.holder.Phase == lease.Released && v.releasing != nil && c.now >= v.nextRel {
		c.sendRelease(v)
	}
	if v.holder.Phase == lease.Released && v.order != nil && v.order.ID != 0 && c.rec(v) != nil && c.rec(v).Stopped { // no Grant will follow
		c.dropOrder(v, errors.New("the service was stopped before the move had finished"))
	}
	if v.holder.Phase != lease.Serving {
		c.endSlowAlarms(v, v.data.slow)
		return
	}
	c.tendOrder(v)
	c.tendSticky(v)
	c.tendData(v)
	c.tendVoters(v)
	c.lengthen(v)
}

// tendVoters tells the log under which voter sets this holder counts.
func (c *Core) tendVoters(v *service) {
	newest := c.st.Group.C()
	s := c.rec(v)
	if v.confirmed >= newest || s == nil || !v.holder.MayConfirm(c.now) || s.Lock.Epoch != v.holder.Epoch || s.Lock.Confirmed >= newest {
		return
	}
	before := v.confirmed
	v.confirmed = newest
	c.propose(&state.Command{Confirm: &state.Confirm{Service: v.no, Confirm: lock.Confirm{Epoch: v.holder.Epoch, Holder: c.me(), C: newest}}},
		func(c *Core, o state.Outcome, err error) {
			if (err != nil || o.Err() != nil) && v.confirmed == newest {
				v.confirmed = before
			}
		})
}

// The witness is given up after this time without a word from it, and trusted again after it was heard for this time.
const (
	witnessLost = 5 * time.Second
	witnessBack = 1 * time.Second
)

// tendSticky enters and leaves the state in which the active stays without the witness.
func (c *Core) tendSticky(v *service) {
	s := c.rec(v)
	if s == nil || v.sticking || v.order != nil || v.closing || s.Lock.Epoch != v.holder.Epoch {
		return
	}
	switch {
	case c.wantsSticky(v):
		if !s.Lock.Sticky || v.unstuck == s.Lock.Gen {
			v.sticking = true
			c.stick(v, false)
		}
	case s.Lock.Sticky && c.spec(v) != nil:
		if _, back := c.witness(); back {
			c.unstick(v)
		}
	}
}

func (c *Core) unstick(v *service) {
	if v.sticking || c.now < v.pushed || v.holder.Fresh(c.now) <= c.now.Add(v.holder.TTL/2) {
		return
	}
	v.sticking = true
	v.unstuck = c.rec(v).Lock.Gen
	v.holder.Stick(c.now, false)
	if d := v.holder.Deadline(c.now); d < v.deadline {
		// The gates were set to a deadline that no voter has promised to wait for. Its end is proposed when they have taken the lower one.
		v.pushed, v.deadline = v.deadline, d
		c.do(Lower{Service: v.no, Epoch: v.holder.Epoch, Deadline: d})
		return
	}
	c.stick(v, true)
}

// onLowered proposes the end of the state in which nobody else may take over, unless a gate may still be open by it: then that has to pass first.
func (c *Core) onLowered(e Lowered) {
	v := c.find(e.Service)
	if v == nil || !v.sticking || v.pushed == 0 {
		return
	}
	until := v.pushed
	s := c.rec(v)
	if e.Err == nil {
		v.pushed = 0
	}
	if e.Err != nil || v.holder.Phase != lease.Serving || !v.of(e.Epoch) || s.Lock.Gen != v.unstuck {
		v.sticking = false
	} else {
		c.stick(v, true)
	}
	if e.Err != nil {
		c.raise(alarm.NotLowered, c.name(v), e.Err, until.Sub(c.now).Round(time.Millisecond))
	}
}

func (c *Core) stick(v *service, off bool) {
	l := c.rec(v).Lock
	cmd := &state.Command{Sticky: &state.Sticky{Service: v.no, Sticky: lock.Sticky{Epoch: l.Epoch, Gen: l.Gen, Holder: c.me(), Off: off, Alone: off && v.data.alone != 0}}}
	cmd.Decision = &state.Decision{Kind: "witness", Service: c.name(v), From: c.st.MemberName(c.self), To: c.st.MemberName(c.self), OrderedBy: "policy",
		EpochFrom: l.Epoch, EpochTo: l.Epoch, Sentence: c.stickyText(off), Outcome: "done", Seen: c.seen(v)}
	c.propose(cmd, func(c *Core, o state.Outcome, err error) {
		v.sticking = false
		c.follow(v)
		c.extend(v)
	})
}

// witness reports whether this node should serve without a witness, and whether that can end. It should when a voting witness is lost and the
// other voters are too few for a takeover, so that the sticky state gives up no failover that was possible.
func (c *Core) witness() (lost, back bool) {
	var reachable, steady cluster.MemberSet
	witnessesBack := true
	for i := range c.st.Members {
		m := &c.st.Members[i]
		if m.Removed || m.No == c.self || !c.st.Group.IsVoter(m.No) {
			continue
		}
		p, witness := &c.peers[m.No], m.Role == cluster.RoleWitness
		if max(c.age(m.No), c.hearsNobody(m.No)) >= witnessLost && c.now.Sub(max(c.started, p.met)) >= witnessLost {
			lost = lost || witness
		} else {
			reachable = reachable.With(m.No)
		}
		if p.since != 0 && c.now.Sub(p.since) >= witnessBack && reachable.Has(m.No) {
			steady = steady.With(m.No)
		} else if witness {
			witnessesBack = false
		}
	}
	return lost && !plan.Survives(&c.st.Group, reachable, c.self), witnessesBack || plan.Survives(&c.st.Group, steady, c.self)
}

func (c *Core) desired(d *state.Desired) {
	s := c.st.ServiceByName(d.Service)
	if s == nil {
		return
	}
	v := c.find(s.No)
	switch d.Want {
	case "clear":
		c.do(ResetRestarts{Service: v.no})
		c.beginCleared(v, "an operator cleared the failure")
		v.report.Unhealthy, v.data.suspectIn, v.searched = false, 0, 0
	case "run", "stop":
		if d.Want == "run" {
			c.beginCleared(v, "an operator started the service")
		}
		v.wanted, v.rests = c.now, 0
		if !c.tenure(v) {
			c.do(Standby{Service: v.no})
		}
	}
}

// beginCleared has a service begin anew at once that had given up: a hot standby, or the active, which would not do so by itself once this is forgotten. One that is being
// moved goes on with that.
func (c *Core) beginCleared(v *service, why string) {
	v.cleared = true
	if v.gaveUp != "" && (!c.tenure(v) || v.holder.Phase == lease.Serving && v.order == nil) {
		v.cleared = false
		c.do(Restart{Service: v.no, Why: why, Ordered: true})
	}
	v.gaveUp, v.again = "", 0
}

func (c *Core) onHealth(h Health) {
	v := c.find(h.Service)
	if v == nil {
		return
	}
	v.report.Ready, v.report.Unhealthy, v.leave = h.Ready && !(h.Standby && v.holder.Renews()), h.Unhealthy, h.Leave
	v.report.FenceDoubt, v.report.CheckFailed, v.report.Unverified = h.FenceDoubt, h.CheckFailed, h.Unverified
	v.report.VerifyFailed, v.startFailed, v.retrying, v.missingPage = h.VerifyFailed, h.StartFailed, h.Retrying, h.MissingPage
	v.report.PingFails, v.noClients, v.outdated = h.PingFails, h.NoClients, h.Outdated
	if h.Up && v.order == nil { // it has recovered while it waited for a node that can take over
		v.gaveUp = ""
		if h.Served {
			v.searched = 0
		}
	}
	if h.GaveUp == "" || v.gaveUp != "" {
		return
	}
	s := c.rec(v)
	switch {
	case h.Then == "ignore" || s == nil:
	case h.Then == "stop" && v.holder.Renews():
		c.propose(&state.Command{Reason: h.GaveUp, Desired: &state.Desired{Service: s.Name, Want: "stop"},
			Decision: &state.Decision{Kind: "stop", Service: s.Name, From: c.st.MemberName(c.self), OrderedBy: "policy", EpochFrom: s.Lock.Epoch,
				Outcome: "done", Sentence: fmt.Sprintf("%s was stopped by its on_failure policy: %s", s.Name, h.GaveUp)}}, nil)
	case h.Then != "stop":
		v.gaveUp, v.gaveAt = h.GaveUp, c.now
		if c.now.Sub(v.begun) > againWell {
			v.again = 0
		}
		if v.holder.Phase == lease.Serving {
			v.nextLook = c.now
			c.tendOrder(v)
		}
	}
}

// Lapsed says that a deadline had passed before the next one was written, though the voters had acknowledged that one in time. Whoever looked meanwhile has found the tenure over and
// told its callers so: it does not go on.
type Lapsed struct {
	Service cluster.ServiceNo
	Epoch   cluster.Epoch
}

func (Lapsed) event() {}

func (c *Core) onLapsed(e Lapsed) {
	if v := c.find(e.Service); v != nil && v.holder.Epoch == e.Epoch {
		c.end(v, "its lease expired before the renewal took effect", false)
	}
}
