package node

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/plan"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/internal/daemon/membership"
)

// A node that is late accuses itself, before the others have to notice. Once late by more than half a lease, it came near to losing its services without
// anybody having failed: it says so, and gives away, in calm, what it was active for, because whatever made it late may do so again, and for longer. Late
// again and again, or with a log whose disk hangs, it gives them away at once, while its leases still last (see suspicion). It does neither where the
// standby says the same of itself: two nodes on one busy machine stay where they are. What the standby only remembers is not the same as what lasts here.

// How it does that.
const (
	accuseCalm  = 10 * time.Second // without being late again, before anything is given away
	accusePause = 10 * time.Minute // between two times that it gives away; also how long it says so
)

// conscience is what this node holds against itself.
type conscience struct {
	mu      sync.Mutex
	worst   time.Duration
	at      time.Time
	accused map[cluster.ServiceNo]uint64 // the epoch in which it was late
	gave    time.Time

	suspicion suspicion
}

// onLate runs on the loop. Shouting costs nothing; the rest is done elsewhere.
func (n *Node) onLate(late, ttl time.Duration) {
	c := &n.conscience
	c.mu.Lock()
	defer c.mu.Unlock()
	c.suspicion.ring(n.m.Now(), late, ttl)
	if late <= ttl/2 {
		return
	}
	if time.Since(c.at) > accusePause {
		c.worst = 0
	}
	c.worst, c.at = max(c.worst, late), time.Now()
	if c.accused == nil {
		c.accused = map[cluster.ServiceNo]uint64{}
	}
	for _, s := range n.list() {
		if s.IsActive() {
			c.accused[s.No] = uint64(s.Epoch())
		}
	}
}

// note is what this node says of itself to the others, and whether it goes on right now.
func (c *conscience) note() (what string, lasting bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if note := c.suspicion.note(rt.Now()); note != "" {
		return note, true
	}
	if c.worst == 0 || time.Since(c.at) > accusePause {
		return "", false
	}
	return fmt.Sprintf("the daemon missed a timer by %s", human.Duration(c.worst)), false
}

// onDisk runs on the goroutine that watches the log's disk.
func (c *conscience) onDisk(stalled bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.suspicion.disk(rt.Now(), stalled)
}

// presses says whether everything is to be given away at once, at most once per accusePause.
func (c *conscience) presses(now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.suspicion.presses(rt.Now()) && (c.gave.IsZero() || now.Sub(c.gave) >= accusePause)
}

// given notes that something was given away.
func (c *conscience) given(now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.gave = now
}

// due takes what is to be given away in calm. Whoever does so says given: what was late may have lost its services long ago, and then nothing is.
func (c *conscience) due(now time.Time) map[cluster.ServiceNo]uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.accused) == 0 || now.Sub(c.at) < accuseCalm {
		return nil
	}
	out := c.accused
	c.accused = nil
	if !c.gave.IsZero() && now.Sub(c.gave) < accusePause {
		return nil
	}
	return out
}

// examine raises the alarm, and gives away.
func (n *Node) examine(ctx context.Context) error {
	name := n.dir.Identity.Name
	rt.Every(ctx, time.Second, func() {
		if note, _ := n.conscience.note(); note != "" {
			n.raise(alarm.Late, name, note)
		} else {
			n.clear(alarm.Late, name)
		}
		if n.conscience.presses(time.Now()) {
			for _, s := range n.list() {
				if s.IsActive() && n.giveAway(ctx, s.No, uint64(s.Epoch()), true) {
					n.conscience.given(time.Now())
				}
			}
			return
		}
		for no, epoch := range n.conscience.due(time.Now()) {
			if n.giveAway(ctx, no, epoch, false) {
				n.conscience.given(time.Now())
			}
		}
	})
	return nil
}

// better says whether a standby is better off than this node, by what it says of itself. Where it presses, something is wrong here right now: only what is
// wrong there right now, too, weighs as much.
func better(standby membership.Health, presses bool) bool {
	if presses {
		return standby.Known && !standby.Lasting
	}
	return standby.Known && !standby.Degraded
}

// giveAway moves a service to another node, if it is still active here in the same epoch, policy may move it, and the other one is better off. It says
// whether it has tried.
func (n *Node) giveAway(ctx context.Context, no cluster.ServiceNo, epoch uint64, presses bool) bool {
	s := n.byNo(no)
	if s == nil || !s.IsActive() || uint64(s.Epoch()) != epoch || !n.logStall.get().AllowsHandover() {
		return false
	}
	type standby struct {
		no   cluster.MemberNo
		name string
	}
	to := member.Ask(n.m, func(c *decide.Core) standby {
		view := c.View(n.m.Now(), time.Now().UnixMilli())
		look, ok := c.Look(view, no)
		if !ok || look.Facts.Spec == nil || look.Facts.Paused || look.Facts.Lock.Held || look.Facts.Spec.Failover == "manual" || view.NeedsApproval(look.Facts) || look.Moving {
			return standby{}
		}
		// A switchover checks its own target, so a doubt about the failover is no reason to stay.
		if o := look.Outlook; o.Fate != plan.FateFailover && o.Fate != plan.FateUnknown {
			return standby{}
		}
		return standby{look.Outlook.Standby, c.State().MemberName(look.Outlook.Standby)}
	})
	if to.no == 0 {
		return false
	}
	for _, h := range n.m.Health() {
		if h.Member == to.no && !better(h, presses) {
			n.log.Info("keeping the service on this node despite missed timers, because the standby is no healthier", "service", s.Name, "standby", to.name, "note", h.Note)
			return false
		}
	}
	ctx, cancel := context.WithTimeout(ctx, handOverTime)
	defer cancel()
	note, _ := n.conscience.note()
	why := api.OverloadReason(n.dir.Identity.Name, note)
	if _, err := n.orders.give(ctx, n.m, &decide.Order{Service: no, To: to.name, What: "switchover", By: "policy", Reason: why, Trigger: state.TriggerOverload}); err != nil {
		n.log.Warn("cannot hand over the service", "service", s.Name, "to", to.name, "why", err)
	}
	return true
}

// suspicion judges whether a node that still serves is about to lose its leases, or cannot keep what it decides: its loop is late again and again, or
// the disk of its log hangs. Such a node gives its services away while it still can, instead of letting a lease run out. It is pure: it is told the time.
//
// Whatever makes a whole process late looks the same from here: a busy machine, a slow console, a hypervisor that gives the CPU to others, a collection of
// garbage that takes long.
type suspicion struct {
	late    []cluster.Instant // when the loop was late of late, the oldest first
	worst   time.Duration     // of these
	since   cluster.Instant   // since when it is late again and again; 0: it is not
	stalled cluster.Instant   // since when the disk of the log takes no write; 0: it does
}

// What it takes. A lease is renewed every fifth of it or more often: a loop that is late by as much has used up one renewal.
const (
	latePart   = 5                // of a lease
	lateTimes  = 5                // so often
	lateWithin = 5 * time.Second  // within this time
	lateLasts  = 3 * time.Second  // for so long: by then each node knows whether the others are late, too
	stallLasts = 3 * time.Second  // the disk of the log
	lateKept   = 4 * lateTimes    // how many are remembered
	lateForget = 30 * time.Second // without any: it is punctual again
)

// ring takes note of a loop that was late.
func (s *suspicion) ring(now cluster.Instant, late, ttl time.Duration) {
	if late < ttl/latePart {
		return
	}
	if n := len(s.late); n > 0 && now.Sub(s.late[n-1]) > lateForget {
		s.late, s.worst, s.since = s.late[:0], 0, 0
	}
	if len(s.late) >= lateKept {
		s.late = append(s.late[:0], s.late[1:]...)
	}
	s.late, s.worst = append(s.late, now), max(s.worst, late)
	if s.often(now) < lateTimes {
		s.since = 0
	} else if s.since == 0 {
		s.since = now
	}
}

// often is how often it was late within the last seconds.
func (s *suspicion) often(now cluster.Instant) (n int) {
	for _, at := range s.late {
		if now.Sub(at) <= lateWithin {
			n++
		}
	}
	return n
}

// disk takes note of whether the disk of the log takes writes.
func (s *suspicion) disk(now cluster.Instant, stalled bool) {
	switch {
	case !stalled:
		s.stalled = 0
	case s.stalled == 0:
		s.stalled = now
	}
}

// note is what stands against this node now; "": nothing.
func (s *suspicion) note(now cluster.Instant) string {
	switch {
	case s.stalled != 0:
		return fmt.Sprintf("writes to the Raft log have been stalled for %s", human.Duration(now.Sub(s.stalled)))
	case s.often(now) >= lateTimes:
		return fmt.Sprintf("the daemon keeps missing its timers, by up to %s", human.Duration(s.worst))
	}
	return ""
}

// presses says whether it has lasted for so long that the services should go, while there is time.
func (s *suspicion) presses(now cluster.Instant) bool {
	return s.stalled != 0 && now.Sub(s.stalled) >= stallLasts || s.since != 0 && s.often(now) >= lateTimes && now.Sub(s.since) >= lateLasts
}
