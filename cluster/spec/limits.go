package spec

import (
	"fmt"

	"github.com/hanode/hanode/cluster"
)

// bounds refuses what no node could run: it would be found when the service starts, and again on each node to which it moves.
func (d *decoder) bounds(s *cluster.Spec) {
	for i := range s.Services {
		sv := &s.Services[i]
		d.verifies(sv)
		if n := len(sv.VIPs); n > cluster.MaxAddresses {
			d.refer(sv, "/vip/"+sv.VIPs[cluster.MaxAddresses].Prefix.String(), fmt.Sprintf("too many virtual IPs: %d", n),
				fmt.Sprintf("a service can have at most %d; move the others to a separate service", cluster.MaxAddresses))
		}
		if n := len(sv.Memories); n > cluster.MaxRegions {
			d.refer(sv, "/memory/"+sv.Memories[cluster.MaxRegions].Name, fmt.Sprintf("too many memory regions: %d", n),
				fmt.Sprintf("a service can have at most %d; combine data into fewer regions", cluster.MaxRegions))
		}
		for j := range sv.Processes {
			p := &sv.Processes[j]
			path, where := "/process/"+p.Name, "process "+p.Name
			d.arguments(sv, path, where, p.Start, p.Stop, p.Promote)
			for _, name := range sortedKeys(p.Env) {
				d.fits(sv, path, fmt.Sprintf("%s: the variable %s", where, name), len(name)+1+len(p.Env[name]))
			}
		}
		for j := range sv.Checks {
			d.arguments(sv, "/check/"+sv.Checks[j].Name, "check "+sv.Checks[j].Name, sv.Checks[j].Argv)
		}
		for j := range sv.Hooks {
			d.arguments(sv, "/hook/"+sv.Hooks[j].Name, "hook "+sv.Hooks[j].Name, sv.Hooks[j].Exec)
		}
	}
}

func (d *decoder) arguments(sv *cluster.ServiceSpec, path, where string, all ...[]string) {
	for _, argv := range all {
		for i, a := range argv {
			d.fits(sv, path, fmt.Sprintf("%s: argument %d of %s", where, i, argv[0][:min(len(argv[0]), 64)]), len(a))
		}
	}
}

func (d *decoder) fits(sv *cluster.ServiceSpec, path, what string, n int) {
	if n > cluster.MaxString {
		d.refer(sv, path, fmt.Sprintf("%s is %d bytes long", what, n), fmt.Sprintf("Linux limits each argument and variable to %d bytes; put the data in a file", cluster.MaxString))
	}
}
