package specs

import (
	"context"
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/preflight"
)

// factsOf asks this site's nodes for the users and same_files of some services of a new spec. The
// result has an entry for each of those services. Nodes that do not answer are left out.
func (b *Handlers) factsOf(ctx context.Context, next *cluster.Spec, services []string) map[string][]spec.Facts {
	reduced, out := new(cluster.Spec), map[string][]spec.Facts{}
	for _, name := range services {
		sv := next.Service(name)
		// Without addresses and names, a node answers without probing the network.
		reduced.Services = append(reduced.Services, cluster.ServiceSpec{Name: name, Nodes: sv.Nodes, Processes: sv.Processes, SameFiles: sv.SameFiles})
		out[name] = nil
	}
	compiled, err := reduced.Encode()
	if err != nil {
		return out
	}
	for _, node := range nodesOf(next, services) {
		if node != b.Self && !b.Peers.IsHeard(node) {
			continue
		}
		v, err := b.validateOn(ctx, node, api.ValidateRequest{Compiled: compiled, Services: services})
		if err != nil {
			continue
		}
		for _, sv := range reduced.Services {
			if slices.Contains(sv.Nodes, node) {
				out[sv.Name] = append(out[sv.Name], spec.Facts{Node: node, Users: v.Users, Files: v.Files})
			}
		}
	}
	return out
}

// compareWith compares this site's nodes with the facts that another site has sent for its own.
func (b *Handlers) compareWith(ctx context.Context, next *cluster.Spec, other string, services []string, theirs map[string][]spec.Facts) (problems, warnings []spec.Problem) {
	ours := b.factsOf(ctx, next, services)
	for _, name := range services {
		sv := next.Service(name)
		if len(theirs[name]) == 0 && (len(sv.Processes) > 0 || len(sv.SameFiles) > 0) {
			warnings = append(warnings, spec.Problem{Service: name, Where: remoteBlock(other), What: "users and same_files were not compared with " + other + ", whose nodes are unreachable or run an older version",
				Remedy: "compare them manually; hanode status will report any difference once it can check them"})
		}
		problems = append(problems, preflight.CompareAcrossSites(sv, slices.Concat(ours[name], theirs[name]))...)
	}
	return problems, warnings
}
