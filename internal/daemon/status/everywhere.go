package status

import (
	"slices"
	"strings"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/claim"
	"github.com/hanode/hanode/failover/plan"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

// serviceEverywhere tells of a service that each node of its list runs for itself.
func serviceEverywhere(c *snapshot.Detail, view *plan.View, s *state.Service, f *plan.Service, out *api.Service) {
	var well, ill []string
	spareVote := true
	evidence := claim.Everywhere{RunsWithoutQuorum: !f.Spec.StopsOnPartition()}
	reachable, starting, unknown, mayReturn := false, false, false, false
	kept := slices.DeleteFunc(slices.Clone(f.Spec.Nodes), func(name string) bool {
		m := c.State().MemberByName(name)
		return m != nil && s.Side.Excluded.Has(m.No)
	})
	for _, name := range f.Spec.Nodes {
		m := c.State().MemberByName(name)
		switch {
		case m == nil:
			ill = append(ill, name+" has not joined the cluster")
		case view.Silent(m.No):
			ill = append(ill, name+" is unreachable")
		case s.Side.Excluded.Has(m.No):
			ill, mayReturn = append(ill, name+" is excluded until it can reach "+strings.Join(kept, " or ")), true
		case m.No == c.Self() && c.Barred(s.No) != "":
			ill, reachable = append(ill, name+" is isolated from the quorum"), true
		case f.Reports[m.No].Ready && !f.Reports[m.No].Unhealthy:
			well, evidence.Ready = append(well, name), append(evidence.Ready, readiness(view, f, m.No))
			spareVote = spareVote && hasSpareVote(c, view, m.No)
		case m.No != c.Self() && !c.Alive(m.No):
			ill, unknown = append(ill, unknownOn(name)), true
		case isStarting(f, m.No):
			ill, reachable, starting = append(ill, name+" is starting"), true, true
		default:
			ill, reachable = append(ill, name+" is unhealthy"), true
		}
	}
	evidence.SpareVote = claim.Current(spareVote)
	out.Since = api.Time{}
	addOperatorState(out, s, c.Wall())
	switch proven := evidence.Protection(view.Timing.Kick); {
	case s.Stopped:
		out.State, out.Protection = api.StateStopped, claim.Stopped(claim.Current(s.Stopped)).String()
		out.SetOutlook(api.OutlookNone, "-")
		return
	case len(well) == 0 && unknown: // the other members still reach a node that was not excluded
		out.State, out.Protection = api.StateActive, api.Degraded
		out.SetOutlook(api.OutlookUnknown, "unknown")
		out.ProtectionReasons = append(out.ProtectionReasons, api.ReasonNoStandby)
	case len(well) == 0:
		out.State, out.Protection = api.StateFailed, api.Down
		if starting {
			out.State = api.StateStarting
		}
		out.SetOutlook(api.OutlookDown, notServed)
		if !reachable {
			out.SetOutlook(api.OutlookDown, api.DownUntil(strings.Join(kept, " or ")))
			if s.Side.Excluded != 0 {
				ill = append(ill, "to continue with the older data of an excluded node, run hanode service clear "+s.Name+" --discard "+s.Name)
			}
		}
	case len(ill) == 0 && proven.Holds():
		out.State, out.Protection = api.StateActive, proven.String()
		out.SetOutlook(api.OutlookOthersContinue, api.OthersGoOn)
	case len(well) > 1 && !spareVote && f.Spec.StopsOnPartition():
		out.State, out.Protection = api.StateActive, api.Degraded
		out.SetOutlook(api.OutlookDown, "DOWN if the quorum is lost")
		if f.Paused { // a pause also suspends the stop of isolated nodes
			out.SetOutlook(api.OutlookOthersContinue, api.OthersGoOn)
		}
		out.ProtectionReasons = append(out.ProtectionReasons, api.ReasonNoSpareVote)
	default:
		out.State, out.Protection = api.StateActive, api.Degraded
		out.SetOutlook(api.OutlookOthersContinue, api.OthersGoOn)
		if len(well) == 1 && (unknown || mayReturn && reachable) { // an excluded node may join an unhealthy one
			out.SetOutlook(api.OutlookUnknown, "unknown")
		} else if len(well) == 1 {
			out.SetOutlook(api.OutlookDown, api.DownUntil(well[0]))
		}
		out.ProtectionReasons = append(out.ProtectionReasons, api.ReasonNoStandby)
	}
	out.ServedBy = well
	if len(ill) > 0 {
		out.Note = strings.Join(ill, "; ")
	}
}

// isStarting reports whether a node has reported on the service, which is neither ready nor failed there.
func isStarting(f *plan.Service, n cluster.MemberNo) bool {
	r, reported := f.Reports[n]
	return reported && !r.Ready && !r.Unhealthy && !f.Stopped
}
