package sim

import (
	"errors"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
)

// fence answers the core's actions for power fencing, and reports whether a was one of them. In a script, an agent works if the device
// passed its last test, and a cleanup always succeeds. Neither takes time.
func (h *host) fence(a decide.Action) bool {
	switch a := a.(type) {
	case decide.CleanUp:
		h.later(time.Millisecond, func() { h.step(decide.CleanedUp{Service: a.Service, Epoch: a.Epoch}) })
	case decide.PowerOff:
		h.later(time.Millisecond, func() { h.step(h.powerOff(a)) })
	case decide.PowerOn:
	default:
		return false
	}
	return true
}

func (h *host) powerOff(a decide.PowerOff) decide.PoweredOff {
	if r, why := h.core.State().FenceReadiness(a.Node, h.name); r == state.FenceBroken || h.w.script == nil {
		return decide.PoweredOff{Attempt: a.Attempt, Err: errors.New(why)}
	}
	for _, target := range h.w.hosts {
		if target.name == a.Node && target.up {
			times := h.w.script.eventTimes // this is a consequence, not one of the user's events
			h.w.script.apply(step{verb: dies, member: target.i})
			h.w.script.eventTimes = times
		}
	}
	return decide.PoweredOff{Attempt: a.Attempt, Devices: a.Levels[0]}
}
