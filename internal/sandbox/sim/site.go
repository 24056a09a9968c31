package sim

import (
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
)

// site connects a world to a second site. Only the tests implement it, because it runs code of the daemon.
type site interface {
	// names returns the name of the site, and that of its first node. The other nodes get the next letters.
	names() (site string, firstNode rune)
	isCoarse() bool
	hasData() bool
	// declaredOff reports whether an operator has declared this site off, so that no member may start.
	declaredOff() bool
	adjustSpec()
	respec(*host)
	started(*host)
	// serves is called whenever a gate opens or stays open.
	serves(*host)
	wrote()
	ticketChanged(*state.Service, *state.Command)
	// transcript returns the world that keeps the transcript, and the name to use in it.
	transcript(who string) (*world, string)
}

// siteDaemon is the part of a daemon that communicates with the other site.
type siteDaemon interface {
	stop()
	noteChanges()
	// observe is called with each action of the core that concerns the machine.
	observe(decide.Action)
	// drain ends the writes of a service that has stopped. It calls done when the other site needs nothing more.
	drain(service cluster.ServiceNo, done func())
}

func (h *host) showDaemon(a decide.Action) {
	if h.daemon != nil {
		h.daemon.observe(a)
	}
}

// drain reports that a service has stopped, after its last writes were sent to the other site.
func (h *host) drain(result decide.Drained) {
	if h.daemon == nil || result.Err != nil {
		h.step(result)
		return
	}
	h.daemon.drain(result.Service, func() { h.step(result) })
}

// coarseTick is the interval between timers in a coarse world.
const coarseTick = 600 * time.Millisecond

// coarse reports whether the world has long leases and slow timers, which make a simulated day cheap.
func (w *world) coarse() bool { return w.site != nil && w.site.isCoarse() }

// coarser stretches a period of the log or of the volumes.
func (w *world) coarser(d time.Duration) time.Duration {
	if w.coarse() {
		return 10 * d
	}
	return d
}

// slower stretches the time between a site's own faults and commands, to leave time for the ticket.
func (w *world) slower(d time.Duration) time.Duration {
	if w.site != nil {
		return 8 * d
	}
	return d
}

// heldOff postpones a start while a declaration about this host's site has to stay true.
func (h *host) heldOff(start func()) bool {
	w := h.w
	if w.site == nil || !w.site.declaredOff() {
		return false
	}
	w.after(100*time.Millisecond, start)
	return true
}

// takesWrite reports whether a volume may accept a write now, and records the write.
func (v *volume) takesWrite() bool {
	if from := v.facts.HoldFrom; v.drained || from != 0 && v.h.now() >= from {
		return false
	}
	if s := v.h.w.site; s != nil {
		s.wrote()
	}
	return true
}
