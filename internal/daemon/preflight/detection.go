package preflight

import (
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
)

// undetectedHangs warns when a service gets fast detection without a check that the preset applies to. Only its first node reports that.
func undetectedHangs(next, now *cluster.Spec, node string) (out []api.Obstacle) {
	blind := func(sv *cluster.ServiceSpec) bool {
		return sv != nil && sv.DetectsFast() && len(sv.Processes) > 0 && !slices.ContainsFunc(sv.Checks, func(c cluster.CheckSpec) bool { return c.QueriesApplication() })
	}
	for i := range next.Services {
		if sv := &next.Services[i]; blind(sv) && !blind(now.Service(sv.Name)) && sv.Nodes[0] == node {
			out = append(out, api.Obstacle{Service: sv.Name, Where: "detection",
				What:   "fast detection will notice a hung disk or a lost link, but not a hung program, because none of the checks is of a type that it speeds up",
				Remedy: "add a check of type http, postgres, mysql, redis, dns, smtp or rpc"})
		}
	}
	return out
}
