package decide

import (
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/plan"
)

// This file recognizes faults that the members share, for which a failover is no remedy.

const (
	holderWait        = time.Second             // for a preferred holder to become able to resume
	interruptionLasts = 10 * time.Second        // after the quorum is back, during which it explains a lost lease
	sharedHangLasts   = 2500 * time.Millisecond // the volume server repeats its report every 2 s
)

// noteStall notices that this member has been without a quorum, even if it was not running meanwhile.
func (c *Core) noteStall() {
	if c.quorumAt != 0 && c.now.Sub(c.quorumAt) >= c.timing.Kick {
		c.interrupted = c.now
	}
}

// wasInterrupted reports whether this member has recently been without a quorum during the holder's epoch. A holder that has
// become unreachable since then has a fault of its own.
func (c *Core) wasInterrupted(v *service, holder cluster.MemberNo) bool {
	lostSince := c.peers[holder].heard > c.interrupted && !c.Alive(holder)
	return c.interrupted > v.learned && c.now.Sub(c.interrupted) < interruptionLasts && !lostSince
}

// awaitsHolder reports whether the leader may still wait for a holder that it prefers.
func (c *Core) awaitsHolder(view *plan.View, v *service, f *plan.Service) bool {
	if view.HolderIsUp(f) {
		v.unserved = 0
		return false
	}
	if v.unserved < v.learned {
		v.unserved = c.now
	}
	if f.Interrupted {
		return c.now.Sub(c.interrupted) < holderWait
	}
	return c.now.Sub(v.unserved) < holderWait
}

// DiskStalled reports whether the disk of this node's replica is keeping a request waiting.
type DiskStalled struct {
	Service cluster.ServiceNo
	Stalled bool
}

func (DiskStalled) event() {}

func (c *Core) onDiskStalled(e DiskStalled) {
	v := c.find(e.Service)
	if v == nil {
		return
	}
	if v.report.DiskStalled = e.Stalled; !e.Stalled && v.data.outlastsHang {
		v.data.outlastsHang = false
		c.clear(alarm.DiskFailed, c.name(v))
	}
}

// sharesHang reports whether the successor's disk is stalled too, as when both nodes use one storage system.
func (c *Core) sharesHang(v *service, successor *plan.Member) bool {
	if successor == nil || !c.peers[successor.No].said[v.no].DiskStalled {
		return false
	}
	v.data.keepStandbysUntil = c.now.Add(sharedHangLasts) // that disk may be the only one to recover
	return true
}

// keepsStalledStandby reports whether a standby stays in sync because this node could not write without it either.
func (c *Core) keepsStalledStandby(v *service, waited time.Duration) bool {
	return c.now < v.data.keepStandbysUntil || v.report.DiskStalled && waited < 2*c.streamLimit(v) // until this node's stall counts as a hang
}
