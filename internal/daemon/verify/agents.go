package verify

import (
	"maps"
	"slices"

	"github.com/hanode/hanode/cluster"
)

// Agent lists what the parameters of an OCF resource name, and what exists on a node. The keys are the names of the parameters.
type Agent struct {
	Files    map[string]string // paths of executables and configuration files outside the volumes
	Accounts map[string]string // users and groups, with their IDs
}

// eachAgentParameter judges each parameter for which the active node has found something.
func (s *Subject) eachAgentParameter(of func(Agent) map[string]string, f func(p *cluster.ProcessSpec, name, here, there string) Result) Result {
	return each(s, s.Service.Processes, func(p *cluster.ProcessSpec) Result {
		if p.OCF == "" {
			return pass
		}
		here, there := of(need(s, s.program(p.Name).Agent)), of(need(s, s.active().program(p.Name).Agent))
		return each(s, slices.Sorted(maps.Keys(there)), func(name *string) Result { return f(p, *name, here[*name], there[*name]) })
	})
}

func agentFiles(s *Subject) Result {
	return s.eachAgentParameter(func(a Agent) map[string]string { return a.Files }, func(p *cluster.ProcessSpec, name, here, there string) Result {
		return failIf(here == "", "process %s: %s (parameter %s) is missing or has the wrong mode", p.Name, there, name).onlyWarnIf(s.precededBySetup(p))
	})
}

func agentAccounts(s *Subject) Result {
	return s.eachAgentParameter(func(a Agent) map[string]string { return a.Accounts }, func(p *cluster.ProcessSpec, name, here, there string) Result {
		if here == "" {
			return failIf(true, "process %s: %s (parameter %s) does not exist", p.Name, there, name)
		}
		return failIf(here != there, "process %s: parameter %s is %s, but %s on the active node", p.Name, name, here, there).
			onlyWarnIf(len(s.Service.Volumes)+len(s.Service.FileSystems()) == 0)
	})
}
