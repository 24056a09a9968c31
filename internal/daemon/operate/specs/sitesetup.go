package specs

import (
	"context"
	"slices"
	"strings"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/member"
)

// digestShown is how much of a file's digest leaves the node in a status.
const digestShown = 16

// SetupOf reads what has to be equal on all nodes of a service. With missing it also looks for the
// service's programs, users and directories. It takes as long as the file system and the user database take.
func SetupOf(d *member.Dir, sv *cluster.ServiceSpec, missing bool) *api.NodeSetup {
	env, one := Environment(d), &cluster.Spec{Services: []cluster.ServiceSpec{*sv}}
	env.File = func(path string) (string, error) {
		sum, err := digest(path)
		return sum[:min(len(sum), digestShown)], err
	}
	facts := spec.Gather(one, env)
	out := &api.NodeSetup{Users: facts.Users, Files: facts.Files}
	if !missing {
		return out
	}
	one.Services[0].Alerts = nil // a start does not need them
	env.Interfaces, env.Startable, env.Regions = nil, nil, nil
	env.Executable = func(path, user string) error {
		if slices.ContainsFunc(sv.Volumes, func(v cluster.VolumeSpec) bool { return strings.HasPrefix(path, v.Path+"/") }) {
			return nil // it is replicated with the volume
		}
		return executable(path, user)
	}
	for _, p := range spec.Validate(one, env) {
		out.Missing = append(out.Missing, p.Where+": "+p.What)
	}
	return out
}

// CompareAcrossSites is spec.Compare for one service and the facts of its nodes at both sites.
func CompareAcrossSites(sv *cluster.ServiceSpec, facts []spec.Facts) []spec.Problem {
	both := *sv
	both.Nodes = nil
	for _, f := range facts {
		both.Nodes = append(both.Nodes, f.Node)
	}
	return spec.Compare(&cluster.Spec{Services: []cluster.ServiceSpec{both}}, facts)
}

// factsOf asks this site's nodes for the users and same_files of some services of a new spec. The
// result has an entry for each of those services. Nodes that do not answer are left out.
func (b *Orders) factsOf(ctx context.Context, next *cluster.Spec, services []string) map[string][]spec.Facts {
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
		if node != b.Self && !b.IsHeard(node) {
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
func (b *Orders) compareWith(ctx context.Context, next *cluster.Spec, other string, services []string, theirs map[string][]spec.Facts) (problems, warnings []spec.Problem) {
	ours := b.factsOf(ctx, next, services)
	for _, name := range services {
		sv := next.Service(name)
		if len(theirs[name]) == 0 && (len(sv.Processes) > 0 || len(sv.SameFiles) > 0) {
			warnings = append(warnings, spec.Problem{Service: name, Where: remoteBlock(other), What: "users and same_files were not compared with " + other + ", whose nodes are unreachable or run an older version",
				Remedy: "compare them manually; hanode status will report any difference once it can check them"})
		}
		problems = append(problems, CompareAcrossSites(sv, slices.Concat(ours[name], theirs[name]))...)
	}
	return problems, warnings
}
