package preflight

import (
	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
)

// StartedBySystemd returns the warnings of apply about programs that systemd also starts on this node.
func StartedBySystemd(services []cluster.ServiceSpec, self string) (out []spec.Problem) {
	for _, o := range thisMachine.besideSystemd(&cluster.Spec{Services: services}, self) {
		out = append(out, spec.Problem{Service: o.Service, Where: o.Where, What: o.What, Remedy: o.Remedy})
	}
	return out
}

// UnitCommand returns the command line of a systemd unit of this machine, or nil if it cannot be read.
func UnitCommand(name string) []string {
	texts, err := thisMachine.text(name)
	if err != nil {
		return nil
	}
	return spec.UnitProgram(name, texts)
}
