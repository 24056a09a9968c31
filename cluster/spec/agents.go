package spec

import (
	"fmt"

	"github.com/hanode/hanode/cluster"
)

// agents checks the OCF agents of a service against the table of agents. apply checks the rest on each node, where the agents are installed.
func (d *decoder) agents(sv *cluster.ServiceSpec) {
	for i := range sv.Processes {
		p := &sv.Processes[i]
		path := "/process/" + p.Name
		switch c := p.AgentClass(); {
		case p.OCF == "":
		case c.Refused != "":
			d.refer(sv, path+"/ocf", fmt.Sprintf("hanode cannot run %s: %s", p.OCF, c.Refused), c.Instead)
		case p.Standby == "hot":
			d.refer(sv, path+"/standby", "an OCF agent runs only on the active node", `remove standby = "hot"`)
		case p.Ready == "notify":
			d.refer(sv, path+"/ready", "an OCF agent is ready when its start action has succeeded", `remove ready = "notify"`)
		case p.Effect != "" && cluster.AgentEffect(p.Effect) != c.Effect:
			d.refer(sv, path+"/effect", fmt.Sprintf("%s leaves %s behind when its processes are killed", p.OCF, c.Leaves), "remove effect")
		}
	}
	for _, k := range sv.Checks {
		if c := cluster.ClassifyAgent(k.Target, k.Params); k.Kind == "ocf" && c.Refused != "" {
			d.refer(sv, "/check/"+k.Name+"/ocf", fmt.Sprintf("hanode cannot run %s: %s", k.Target, c.Refused), c.Instead)
		}
	}
}

func rpcProgramSyntax(s string) (string, *wrong) {
	if _, ok := cluster.RPCProgram(s); !ok {
		return "", &wrong{fmt.Sprintf("%q is not a known RPC program", short(s)), "use nfs, mountd, nlockmgr, status, rquotad, ypserv, ypbind, yppasswdd, rpcbind, or a number in quotes"}
	}
	return s, nil
}

// diskCheckSyntax accepts any absolute path, including the root directory.
func diskCheckSyntax(s string) (string, *wrong) {
	if s == "/" {
		return s, nil
	}
	return pathSyntax(s)
}
