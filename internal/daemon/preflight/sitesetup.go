package preflight

import (
	"slices"
	"strings"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/api"
)

// digestShown is how much of a file's digest leaves the node in a status.
const digestShown = 16

// SetupOf reads what has to be equal on all nodes of a service. With missing it also looks for the
// service's programs, users and directories. It takes as long as the file system and the user database take.
func SetupOf(node, stateDir string, sv *cluster.ServiceSpec, missing bool) *api.NodeSetup {
	env, one := Environment(node, stateDir), &cluster.Spec{Services: []cluster.ServiceSpec{*sv}}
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
