package decide

import (
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lease"
)

// ShuttingDown reports that the daemon is about to hand its services over and exit.
type ShuttingDown struct{}

func (ShuttingDown) event() {}

// lostStreamAtShutdown replaces lostStream during a shutdown. It is shorter than the time that a drain may take.
const lostStreamAtShutdown = 20 * time.Second

// streamLimit is how long writes may wait for a reachable standby before it is dropped from the in-sync set.
// A shutdown loads the machine, so the delay is often on this side. Dropping the standby then would turn slow writes
// into an outage that lasts until this node is back.
func (c *Core) streamLimit(v *service) time.Duration {
	switch {
	case c.shuttingDown:
		return lostStreamAtShutdown
	case c.spec(v).DetectsFast():
		return cluster.FastStreamLost
	}
	return lostStream
}

// StandbyMayRejoin reports whether a service that is active here has no standby in sync, but one that is reachable.
func (c *Core) StandbyMayRejoin(no cluster.ServiceNo) bool {
	v := c.find(no)
	if v == nil || v.holder.Phase != lease.Serving {
		return false
	}
	s := c.rec(v)
	if s == nil || !s.Lock.Data || s.Lock.InSync.Without(c.self) != 0 {
		return false
	}
	return slices.ContainsFunc(s.Lock.Eligible.Without(c.self).List(), func(n cluster.MemberNo) bool { return c.own(n) < c.timing.Kick })
}
