package decide

import (
	"cmp"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/plan"
)

// failbackProven is how long a service has to stay ready on its preferred node for a failback to have succeeded.
const failbackProven = time.Minute

// postponeFailback hides the preferred node after a failback has failed there. A cold standby looks healthy again at
// once, so the attempts would otherwise repeat until the failover limit leaves the service down.
func (c *Core) postponeFailback(v *service, heard map[cluster.MemberNo]time.Duration) {
	spec := c.spec(v)
	if spec == nil || spec.Failback != "automatic" || len(spec.Nodes) == 0 {
		return
	}
	preferred := c.st.MemberByName(spec.Nodes[0])
	if preferred == nil || preferred.No == c.self {
		return
	}
	failures, at := failedFailbacks(c.st.Decisions, spec)
	pause := max(spec.FailbackAfter, c.st.Compiled().FailoversWithin)
	if failures > 0 && c.wall-at < pause.Milliseconds()<<min(failures-1, 7) {
		heard[preferred.No] = -1 // failback_after may be zero
	}
}

// awaitsFailbackTarget reports whether a failback that is due must wait for a frame from its target, which may have failed
// since its last heartbeat. The service keeps running meanwhile. An address for readers does not wait, because its node may be outdated.
func (c *Core) awaitsFailbackTarget(v *service, to *plan.Member, kind string) bool {
	due := cmp.Or(v.failback, c.now)
	v.failback = 0
	if kind == "failback" && c.spec(v).Readers == nil && c.peers[to.No].heard <= due {
		v.failback = due
	}
	return v.failback != 0
}

// failedFailbacks counts the latest failbacks to the preferred node that have failed in a row, and returns when the last one did.
func failedFailbacks(log []state.Decision, spec *cluster.ServiceSpec) (n int, at int64) {
	var back *state.Decision
	for i := range slices.Backward(log) {
		switch d := &log[i]; {
		case d.Service != spec.Name:
		case d.Kind == "clear":
			return n, at
		case d.Kind == "stop" && d.OrderedBy == "policy" && d.Outcome == "done" && d.From == spec.Nodes[0]: // by on_failure
			back = d
		case d.EpochTo <= d.EpochFrom || d.From == d.To:
		case back == nil:
			back = d
		case d.Kind != "failback" || d.To != spec.Nodes[0] || !failbackFailed(d, back, spec):
			return n, at
		default:
			n, at, back = n+1, max(at, back.At), nil
		}
	}
	return n, at
}

// failbackFailed reports whether next, the move or stop that followed a failback, is evidence against the preferred node.
func failbackFailed(failback, next *state.Decision, spec *cluster.ServiceSpec) bool {
	early := failback.ReadyMs == 0 || next.At-failback.At-failback.ReadyMs < failbackProven.Milliseconds()
	switch next.Kind {
	case "switchover": // members of earlier releases do not record the trigger
		t := next.Trigger()
		return t == state.TriggerRollback || t == state.TriggerOverload || t == "" && failback.ReadyMs == 0 && next.OrderedBy == "policy"
	case "stop":
		return early
	case "failover": // with requires, it may have followed a required service: see limitToRequired
		return early && next.ServiceFailed() && len(spec.Requires) == 0
	}
	return false
}
