package preflight

import (
	"fmt"
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
)

// unitUse is a process that is a systemd unit.
type unitUse struct{ service, process, unit string }

func unitUses(services []cluster.ServiceSpec, node string) (out []unitUse) {
	for i := range services {
		for _, p := range services[i].Processes {
			if p.Systemd != "" && slices.Contains(services[i].Nodes, node) {
				out = append(out, unitUse{services[i].Name, p.Name, p.Systemd})
			}
		}
	}
	return out
}

// sharedUnits finds processes on a node that are the same unit, by name or through an alias. A unit has one slice, so only one of them could be fenced.
// A pair that the spec in force already has does not block other changes; the node reports it as a fault of the fence.
func sharedUnits(next []cluster.ServiceSpec, now *cluster.Spec, node string, primaryName func(string) string) (out []spec.Problem) {
	var old []unitUse
	if now != nil {
		old = unitUses(now.Services, node)
	}
	uses := unitUses(next, node)
	if !slices.ContainsFunc(uses, func(u unitUse) bool { return !slices.Contains(old, u) }) {
		return nil
	}
	first := map[string]unitUse{}
	for _, u := range uses {
		id := primaryName(u.unit)
		other, taken := first[id]
		if !taken {
			first[id] = u
			continue
		}
		if slices.Contains(old, u) {
			if slices.Contains(old, other) {
				continue
			}
			u, other = other, u // report the new one
		}
		what := fmt.Sprintf("%s is also process %q of service %s", u.unit, other.process, other.service)
		if u.unit != other.unit {
			what = fmt.Sprintf("%s is the same unit as %s, which is process %q of service %s", u.unit, other.unit, other.process, other.service)
		}
		out = append(out, spec.Problem{Node: node, Service: u.service, Where: fmt.Sprintf("process %q systemd", u.process), What: what,
			Remedy: "use each unit only once; to run the program twice, create another unit or an instance of a template"})
	}
	return out
}
