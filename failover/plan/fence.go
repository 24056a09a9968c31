package plan

import (
	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
)

// Fencers returns the nodes of a service that could power off target now. Each must keep a quorum without the target and the targets of all
// open attempts, or the attempt would stop all services and its result could not be recorded.
func (v *View) Fencers(l *lock.Service, target cluster.MemberNo) (nodes []cluster.MemberNo) {
	for _, n := range l.Eligible.Without(target).List() {
		m := v.Member(n)
		if m == nil || m.Own >= v.Timing.Kick || m.Deaf || v.Group.AttemptOn(n) != nil {
			continue
		}
		after := *m
		for _, a := range v.Group.Attempts {
			after.Cut = after.Cut.With(a.Target.Node)
		}
		if v.carries(&after, target) {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// WithoutFencing changes an outlook for a service with required fencing, whose devices have failed their tests or have not been tested. It
// reports false if the outlook expects no failover anyway.
func (v *View) WithoutFencing(o *Outlook, active cluster.MemberNo, failed bool) bool {
	if o.Blind || o.Fate != FateFailover && o.Fate != FateManual && o.Fate != FateUnknown {
		return false
	}
	o.Fate, o.Protected = FateManual, false
	if failed {
		o.Text, o.Reasons = "DOWN until "+v.name(active)+" is confirmed off", append(o.Reasons, "fence-device-failed")
	} else {
		o.Fate, o.Text, o.Reasons = FateUnknown, "unknown: fencing is untested", append(o.Reasons, "fence-device-untested")
	}
	return true
}
