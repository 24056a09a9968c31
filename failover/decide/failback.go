package decide

import (
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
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

// failedFailbacks counts the latest failbacks of a service that have failed in a row, and returns when the last one did.
func failedFailbacks(log []state.Decision, spec *cluster.ServiceSpec) (n int, at int64) {
	var back *state.Decision
	for i := range slices.Backward(log) {
		switch d := &log[i]; {
		case d.Service != spec.Name:
		case d.Kind == "clear":
			return n, at
		case d.EpochTo <= d.EpochFrom || d.From == d.To:
		case back == nil:
			back = d
		default:
			rolledBack := back.Kind == "switchover" && back.OrderedBy == d.OrderedBy && (d.ReadyMs == 0 || d.OrderedBy == "policy")
			gaveUp := back.Cause() == state.CauseGaveUp && (d.ReadyMs == 0 || back.At-d.At-d.ReadyMs < failbackProven.Milliseconds())
			gaveUp = gaveUp && len(spec.Requires) == 0 // it may have followed a required service: see limitToRequired
			if d.Kind != "failback" || !rolledBack && !gaveUp {
				return n, at
			}
			n, at, back = n+1, max(at, back.At), nil
		}
	}
	return n, at
}
