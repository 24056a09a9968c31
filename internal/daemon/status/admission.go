package status

import (
	"slices"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/plan"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

// connectsWithin is how long a daemon that has just started may take to receive heartbeats from a quorum.
const connectsWithin = 2 * time.Second

// electsWithin is how long it may then take to find a leader. Heartbeats can arrive although Raft does not work.
const electsWithin = 10 * time.Second

// reportService is what this node reports about a service to operators, to the metrics and to the other site.
// Until the daemon is admitted, its state may be from any point in the log's history. lastMove may be nil.
func reportService(c *snapshot.Detail, view *plan.View, s *state.Service, lastMove *state.Decision) api.Service {
	out := ServiceStatus(c, view, s)
	addLastMove(&out, lastMove)
	siteOfService(c.State(), s, &out)
	switch _, _, _, quorum := c.Quorum(); {
	case !quorum && view.Up < max(connectsWithin, view.Timing.Kick): // Raft can admit it before the first heartbeats arrive
		return fromHeartbeats(c, s, &out)
	case c.Joined():
		addInSync(c.State(), s, &out)
		for _, n := range s.Lock.InSync.List() {
			if mayBeLeftBehind(c.Snapshot, s, n) {
				out.InSync = slices.DeleteFunc(out.InSync, func(name string) bool { return name == c.State().MemberName(n) })
			}
		}
		if s.Lock.Sticky && out.State != api.StateStopped && out.State != api.StateAway {
			out.PinnedTo = c.State().MemberName(s.Lock.Holder.Node)
		}
		return out
	case c.Leader() == 0 && view.Up >= electsWithin && out.State != api.StateActive:
	case quorum || c.QuorumLost() < connectsWithin:
		return fromHeartbeats(c, s, &out)
	}
	// No newer state will arrive, and this node cannot serve. The remedies depend on reporting that as an outage.
	out.Provisional = true
	return out
}

// fromHeartbeats keeps only the spec of a service, and an active node that confirms that it is serving.
func fromHeartbeats(c *snapshot.Detail, s *state.Service, logged *api.Service) api.Service {
	out := api.Service{Name: s.Name, Run: logged.Run, Nodes: logged.Nodes, Group: logged.Group, GroupMembers: logged.GroupMembers,
		State: api.StateStarting, Protection: api.ProtectionUnknown, Provisional: true, Note: api.StateNotCurrent().What}
	out.SetOutlook(api.OutlookUnknown, "unknown")
	if look, _ := c.Look(s.No); logged.State == api.StateActive && (look.Active != 0 || len(logged.ServedBy) > 0) {
		out.State, out.Active, out.ServedBy = api.StateActive, logged.Active, logged.ServedBy
		out.Epoch = uint64(look.Facts.Reports[look.Active].Epoch)
	}
	return out
}
