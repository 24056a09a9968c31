package verify

import (
	"fmt"
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
)

func hasProcess(matches func(cluster.ProcessSpec) bool) func(*Subject) bool {
	return func(s *Subject) bool { return slices.ContainsFunc(s.Service.Processes, matches) }
}

var (
	startsCommand = hasProcess(func(p cluster.ProcessSpec) bool { return len(p.Start) > 0 })
	hasProgram    = hasProcess(func(p cluster.ProcessSpec) bool { return p.OCF == "" })
	hasEnvFile    = hasProcess(func(p cluster.ProcessSpec) bool { return p.EnvFile != "" })
	commandNodes  = eachDeployment.where("with a start command", startsCommand)
	agentNodes    = eachDeployment.where("with a resource agent", hasAgent)
	unitNodes     = eachDeployment.where("with a systemd unit", hasProcess(func(p cluster.ProcessSpec) bool { return p.Systemd != "" }))
)

func fromApply(state string, a Aspect) func(*Subject) Result {
	return func(s *Subject) Result { return s.problems(state, a) }
}

// eachCommand judges the programs of the processes that have a start command.
func (s *Subject) eachCommand(f func(*cluster.ProcessSpec, *Program) Result) Result {
	return each(s, s.Service.Processes, func(p *cluster.ProcessSpec) Result {
		if len(p.Start) == 0 {
			return pass
		}
		return f(p, s.program(p.Name))
	})
}

// program returns the facts about a process. They are all unknown if the node has sent none.
func (s *Subject) program(process string) *Program {
	if at := slices.IndexFunc(s.Here.Programs, func(p Program) bool { return p.Process == process }); at >= 0 {
		return &s.Here.Programs[at]
	}
	return new(Program)
}

// defect is a check that fails with the text of a fact. With hooksRepair, it only warns if something that runs earlier could repair the defect.
func defect(of func(*Program) Fact[string], hooksRepair bool) func(*Subject) Result {
	return func(s *Subject) Result {
		return s.eachCommand(func(spec *cluster.ProcessSpec, p *Program) Result {
			what := need(s, of(p))
			return failIf(what != "", "process %s: %s", spec.Name, what).onlyWarnIf(hooksRepair && s.preparedFor(spec))
		})
	}
}

// sameProgram warns if a fact about a process differs between the nodes.
func sameProgram(what string, of func(*Program) Fact[string]) func(*Subject) Result {
	return func(s *Subject) Result {
		return each(s, s.Service.Processes, func(p *cluster.ProcessSpec) Result {
			if p.OCF != "" {
				return pass
			}
			return s.same(what+" of process "+p.Name, func(d *Subject) string { return need(d, of(d.program(p.Name))) })
		})
	}
}

// compared reports what apply's comparison finds between some nodes. keep selects the part to compare.
func (s *Subject) compared(nodes []*Subject, keep func(spec.Facts) spec.Facts) Result {
	sv, all := *s.Service, []Result{}
	sv.Nodes = nil
	var facts []spec.Facts
	for _, d := range nodes {
		f := keep(need(d, d.Here.Setup))
		if d.unknown != "" {
			all = append(all, skip("%s", d.unknown))
			continue
		}
		f.Node = d.Node.Name
		sv.Nodes, facts = append(sv.Nodes, f.Node), append(facts, f)
	}
	for _, p := range spec.Compare(&cluster.Spec{Services: []cluster.ServiceSpec{sv}}, facts) {
		all = append(all, failIf(true, "%s", p.What).do(p.Remedy))
	}
	return worst(all...)
}

var programChecks = []Check{
	{"program.installed", "The programs of processes, checks and hooks are installed", "install the program on that node", Blocking, eachDeployment, fromApply(fail, Programs)},
	{"program.accounts", "Their users and groups exist", "create the user or group on that node", Blocking, eachDeployment, fromApply(fail, Accounts)},
	{"program.directories", "Working directories exist", "create the directory on that node", Blocking, commandNodes, fromApply(fail, Directories)},
	{"program.units", "systemd units are installed", "install the package on that node", Blocking, unitNodes, fromApply(fail, Units)},
	{"program.unit-control", "hanode can start and fence each unit", "correct the unit", Advisory, unitNodes, fromApply(fail, UnitFencing)},
	{"program.agents", "OCF resource agents are installed", "install the agent on that node", Advisory, agentNodes, fromApply(fail, Agents)},
	{"program.agent-files", "The executables and configuration files in an agent's parameters exist, as on the active node", "install the package or copy the file to that node", Blocking, agentNodes, agentFiles},
	{"program.agent-accounts", "The agent parameters user, group and pgdba have the same IDs as on the active node", "create the account with the same UID and GID on all nodes", Blocking, agentNodes, agentAccounts},
	{"program.other-requirements", "The other requirements of the spec on the node are met", "see hanode apply --plan", Advisory, eachDeployment, fromApply(fail, Others)},
	{"program.kernel-features", "The kernel and systemd have the required features", "see hanode node check", Blocking, eachDeployment, fromApply(fail, Features)},
	{"program.kernel-limits", "The kernel weakens no guarantee of the service", "see hanode node check", Advisory, eachDeployment, fromApply(warn, Limits)},
	{"program.not-started-twice", "systemd does not also start the program", "disable the distribution's unit", Advisory, commandNodes, fromApply(fail, Rivals)},
	{"program.interpreter", "The interpreter of each script is installed", "install the interpreter, or correct the first line of the script", Blocking, commandNodes,
		defect(func(p *Program) Fact[string] { return p.Interpreter }, false)},
	{"program.format", "Each program is a valid executable for the node's CPU", "reinstall the program on that node", Blocking, commandNodes,
		defect(func(p *Program) Fact[string] { return p.Format }, false)},
	{"program.libraries", "The shared libraries of each program resolve", "install the missing library on that node, and run ldconfig", Blocking, commandNodes, func(s *Subject) Result {
		return s.eachCommand(func(spec *cluster.ProcessSpec, p *Program) Result {
			what := need(s, p.Libraries)
			return failIf(what != "", "process %s: %s", spec.Name, what).onlyWarnIf(spec.EnvFile != "") // the file may set LD_LIBRARY_PATH
		})
	}},
	{"program.noexec", "No program is on a file system mounted with noexec", "remount the file system without noexec, or move the program", Blocking, commandNodes,
		defect(func(p *Program) Fact[string] { return p.NoExec }, false)},
	{"program.permission", "The user of each process may execute its program", "correct the owner or the mode", Blocking, commandNodes,
		defect(func(p *Program) Fact[string] { return p.Access }, true)},
	{"program.directory-permission", "The user of each process may enter its working directory", "correct the owner or the mode", Blocking, commandNodes,
		defect(func(p *Program) Fact[string] { return p.WorkDir }, true)},
	{"program.denials", "SELinux and AppArmor have logged no denial for the service's programs and volumes in the last 24 hours", "correct the label or the profile on every node", Advisory, eachDeployment, denials},
	{"program.labels", "Where SELinux is enforced, each volume has the same label as on the active node",
		"use the same semanage fcontext rules on all nodes, and restart hanode where a label must change", Blocking, eachDeployment, sameLabels},
	{"program.not-writable", "No program is writable by all users", "run chmod o-w on it", Advisory, commandNodes,
		defect(func(p *Program) Fact[string] { return p.Writable }, false)},
	{"program.environment-file", "Environment files exist", "copy the file to that node", Blocking, eachDeployment.where("with an environment file", hasEnvFile),
		defect(func(p *Program) Fact[string] { return p.EnvFile }, true)},
	{"program.file-limit", "files_max is within the kernel's limit", "raise the sysctl fs.nr_open, or lower files_max", Advisory,
		eachDeployment.where("with files_max", hasProcess(func(p cluster.ProcessSpec) bool { return p.FilesMax > 0 })), func(s *Subject) Result {
			return each(s, s.Service.Processes, func(p *cluster.ProcessSpec) Result {
				most := s.kernel(NrOpen, 0)
				return failIf(float64(p.FilesMax) > most, "process %s asks for %d open files, but fs.nr_open is %.0f", p.Name, p.FilesMax, most)
			})
		}},
	{"program.same-ids", "The users of start commands have the same UID and GID as on the active node", "use the same UID and GID on all nodes", Blocking, commandNodes, func(s *Subject) Result {
		// Only replicated or shared files carry the numbers to another node.
		return s.compared([]*Subject{s.active(), s}, func(f spec.Facts) spec.Facts { return spec.Facts{Users: f.Users} }).onlyWarnIf(len(s.Service.Volumes)+len(s.Service.Disks) == 0)
	}},
	{"program.same-files", "The files in same_files are identical", "copy the correct version to the other nodes", Advisory,
		eachService.where("with same_files", func(s *Subject) bool { return len(s.Service.SameFiles) > 0 }), func(s *Subject) Result {
			return s.compared(s.deployments(), func(f spec.Facts) spec.Facts { return spec.Facts{Files: f.Files} })
		}},
	{"program.same-build", "All nodes have the same build of the executable of each start command and unit", "install the same package version on all nodes", Advisory, severalNodes.where("and a start command or a unit", hasProgram),
		sameProgram("the build", func(p *Program) Fact[string] { return p.Build })},
	{"program.same-environment", "Environment files are identical", "compare the files; they may differ on purpose", Advisory, severalNodes.where("and an environment file", hasEnvFile),
		func(s *Subject) Result {
			var digests []string // they stay out of the report, because they would let a reader guess a password
			return sameProgram("the environment file", func(p *Program) Fact[string] {
				f := p.EnvDigest
				if f.Known && !slices.Contains(digests, f.Value) {
					digests = append(digests, f.Value)
				}
				f.Value = fmt.Sprint("variant ", slices.Index(digests, f.Value)+1)
				return f
			})(s)
		}},
}
