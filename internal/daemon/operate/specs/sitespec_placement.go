package specs

import (
	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/plan"
	"github.com/hanode/hanode/internal/daemon/survey"
)

// unplacedAfterFailover warns about services that would not fit at this site under the spec next if the site from were lost,
// even with all nodes here healthy.
func unplacedAfterFailover(st *state.State, next *cluster.Spec, own, from string) (warnings []spec.Problem) {
	if !plan.Related(next) {
		return nil
	}
	var moving []*cluster.ServiceSpec
	running := map[string][]*cluster.ServiceSpec{}
	for i := range next.Services {
		s := &next.Services[i]
		switch now := st.ServiceByName(s.Name); {
		case s.OtherSite() == from && (now == nil || now.Lock.Ticket.Elsewhere()):
			moving = append(moving, s)
		case now == nil || now.Stopped:
		case s.Run == "everywhere":
			for _, node := range s.Nodes {
				running[node] = append(running[node], s)
			}
		default:
			node := st.MemberName(now.Lock.Holder.Node)
			running[node] = append(running[node], s)
		}
	}
	var hosts []plan.Host
	for _, m := range st.Members {
		if !m.Removed {
			hosts = append(hosts, plan.Host{Name: m.Name, Capacity: plan.CapacityOf(next, m.Name), Running: running[m.Name]})
		}
	}
	placed := plan.Arrive(hosts, moving)
	for _, s := range moving {
		if why := placed[s.Name].WhyNot; why != "" {
			warnings = append(warnings, spec.Problem{Service: s.Name, Where: remoteBlock(own), What: survey.NoPlaceText(s.Name, own, why), Remedy: survey.PlacementRemedy(own)})
		}
	}
	return warnings
}
