package preflight

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/failover/agent"
	"github.com/hanode/hanode/failover/supervise/ocf"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/cgroup"
)

const (
	agentsTime   = ValidateTime - 2*time.Second // for all agents of one node
	agentsAtOnce = 8
)

func findAgent(provider, name string) error {
	_, err := ocf.Find(provider + ":" + name)
	return err
}

type agentReport struct{ problems, warnings []api.Obstacle }

// agentUse is a process or a check with an OCF agent.
type agentUse struct {
	ocf.Resource
	service, block string
	timeouts       []agentTimeout
	allowUnfenced  bool
	needsService   bool // what it validates may exist only where the service is active
}

// agentTimeout is the time limit that a key of the spec sets for an action. 0: the advised one.
type agentTimeout struct {
	action, key string
	depth       int
	limit       time.Duration
}

func agentUses(sv *cluster.ServiceSpec) (out []agentUse) {
	if sv == nil {
		return nil
	}
	for i := range sv.Processes {
		if p := &sv.Processes[i]; p.OCF != "" {
			out = append(out, agentUse{Resource: ocf.Of(sv.Name, p), service: sv.Name, block: fmt.Sprintf("process %q", p.Name),
				allowUnfenced: p.AllowUnfenced || sv.Run == "everywhere", needsService: sv.PreparesFor(p.Name),
				timeouts: []agentTimeout{{ocf.Start, "start_timeout", 0, p.StartTimeout}, {ocf.Stop, "stop_timeout", 0, p.StopTimeout}, {ocf.Monitor, "monitor_timeout", 0, p.MonitorTimeout}}})
		}
	}
	for i := range sv.Checks {
		if k := &sv.Checks[i]; k.Kind == "ocf" {
			out = append(out, agentUse{Resource: ocf.OfCheck(sv, k), service: sv.Name, block: fmt.Sprintf("check %q", k.Name),
				allowUnfenced: true, needsService: sv.PreparesFor(""), timeouts: []agentTimeout{{ocf.Monitor, "timeout", k.Depth, k.Timeout}}})
		}
	}
	return out
}

func (u *agentUse) same(o agentUse) bool {
	return u.block == o.block && u.Agent == o.Agent && maps.Equal(u.Params, o.Params) && slices.Equal(u.timeouts, o.timeouts) && u.allowUnfenced == o.allowUnfenced
}

// WithoutNewAgents omits the services whose validation would run an agent with parameters that no apply has accepted. Agents run as root, and
// many of them execute or source the files that their parameters name.
func WithoutNewAgents(next, now *cluster.Spec, services []string) (kept []string, warnings []spec.Problem) {
	for _, name := range services {
		inForce := agentUses(now.Service(name))
		if !slices.ContainsFunc(agentUses(next.Service(name)), func(u agentUse) bool { return !slices.ContainsFunc(inForce, u.same) }) {
			kept = append(kept, name)
			continue
		}
		warnings = append(warnings, spec.Problem{Service: name, Where: "ocf", Remedy: "apply validates it",
			What: "while apply_needs_admin is set, a plan does not validate a service with a new or changed OCF agent on its nodes"})
	}
	return kept, warnings
}

// validateAgents checks the agents that are new or changed on this node against their metadata, and runs their validate-all action. untracked
// says why the node cannot follow processes that leave their cgroup. The agents run below parent.
func validateAgents(ctx context.Context, next, now *cluster.Spec, node string, untracked func() error, parent *cgroup.Group) (out agentReport) {
	ctx, cancel := context.WithTimeout(ctx, agentsTime)
	defer cancel()
	var uses []agentUse
	for i := range next.Services {
		sv := &next.Services[i]
		if !slices.Contains(sv.Nodes, node) {
			continue
		}
		var inForce []agentUse
		if old := now.Service(sv.Name); old != nil && slices.Contains(old.Nodes, node) {
			inForce = agentUses(old)
		}
		uses = append(uses, slices.DeleteFunc(agentUses(sv), func(u agentUse) bool { return slices.ContainsFunc(inForce, u.same) })...)
		for _, k := range sv.Checks {
			if k.Kind == "mysql" { // the driver knows more about its options than the parser
				if err := agent.Check(k); err != nil {
					out.problems = append(out.problems, api.Obstacle{Service: sv.Name, Where: fmt.Sprintf("check %q mysql", k.Name), What: err.Error(), Remedy: "correct the data source name"})
				}
			}
		}
	}
	reports := make([]agentReport, len(uses))
	turns := make(chan struct{}, agentsAtOnce)
	describe := map[string]func() (*ocf.Metadata, error){}
	var wg sync.WaitGroup
	for i, u := range uses {
		if describe[u.Agent] == nil {
			describe[u.Agent] = sync.OnceValues(func() (*ocf.Metadata, error) { return ocf.Describe(ctx, u.Agent, parent) })
		}
		metadata := describe[u.Agent]
		wg.Go(func() { reports[i] = u.validate(ctx, metadata, turns, untracked, parent) })
	}
	wg.Wait()
	for _, r := range reports {
		out.problems, out.warnings = append(out.problems, r.problems...), append(out.warnings, r.warnings...)
	}
	return out
}

// validate takes one of turns only for validate-all, so that slow agents cannot use up the time for the metadata of others.
func (u *agentUse) validate(ctx context.Context, metadata func() (*ocf.Metadata, error), turns chan struct{}, untracked func() error, parent *cgroup.Group) (out agentReport) {
	add := func(key string, f ocf.Finding) {
		list := &out.problems
		if f.Warning {
			list = &out.warnings
		}
		*list = append(*list, api.Obstacle{Service: u.service, Where: u.block + " " + key, What: f.What, Remedy: f.Remedy})
	}
	if _, err := ocf.Find(u.Agent); err != nil {
		return out // spec.Validate reports it
	}
	if c := ocf.Classify(u.Agent, u.Params, u.allowUnfenced); c.Refused != "" {
		add("ocf", ocf.Finding{What: fmt.Sprintf("hanode cannot run %s: %s", u.Agent, c.Refused), Remedy: c.Instead})
		return out
	}
	if err := untracked(); err != nil && !u.allowUnfenced {
		if login := ocf.Scan(u.Agent).Login; login != "" {
			add("ocf", ocf.Finding{What: fmt.Sprintf("%s calls %s, which can move processes out of the service's cgroup, and this node cannot track them: %v", u.Agent, login, err),
				Remedy: "use start with user instead of ocf, or set allow_unfenced = true if " + login + " does not use pam_systemd"})
		}
	}
	meta, err := metadata()
	if err != nil {
		add("ocf", ocf.Finding{What: err.Error(), Remedy: "fix the agent on that node; hanode agent show " + u.Agent + " tests its metadata"})
		return out
	}
	for _, f := range meta.CheckParams(u.Resource) {
		add("params", f)
	}
	for _, t := range u.timeouts {
		switch a, ok := meta.Action(t.action, t.depth); {
		case !ok:
			add("ocf", ocf.Finding{What: fmt.Sprintf("the metadata of %s does not list the %s action", u.Agent, t.action), Remedy: "fix the agent; the standard requires start, stop and monitor"})
		case t.limit > 0 && t.limit < a.Timeout:
			add(t.key, ocf.Finding{What: fmt.Sprintf("%s is %v, but %s advises at least %v", t.key, t.limit, u.Agent, a.Timeout),
				Remedy: fmt.Sprintf(`set %s = "%.0fs"`, t.key, a.Timeout.Seconds()), Warning: true})
		}
	}
	if _, ok := meta.Action(ocf.ValidateAll, 0); !ok || len(out.problems) > 0 {
		return out
	}
	turns <- struct{}{}
	defer func() { <-turns }()
	switch res := u.Run(ctx, ocf.Call{Action: ocf.ValidateAll, Timeout: agentsTime - time.Second, Parent: parent}); {
	case res.Code == ocf.Success || res.Code == ocf.Unimplemented:
	case res.Code == ocf.NoCode:
		add("params", ocf.Finding{What: "the parameters were not validated: " + res.String(), Remedy: "test the agent on that node", Warning: true})
	case u.needsService:
		add("params", ocf.Finding{What: res.String(), Remedy: "correct this, unless it concerns something that exists only where the service is active", Warning: true})
	default:
		add("params", ocf.Finding{What: res.String(), Remedy: "correct params, or install what is missing on that node"})
	}
	return out
}

// NewWitnessChecks refuses checks that are to run on a witness. Those of the spec in force were accepted with a warning, and still are.
func NewWitnessChecks(next, now *cluster.Spec) (out []spec.Problem) {
	onWitness := func(k cluster.CheckSpec) bool { return slices.Contains(k.From, "witness") }
	for _, sv := range next.Services {
		old := now.Service(sv.Name)
		for _, k := range sv.Checks {
			if onWitness(k) && (old == nil || !slices.ContainsFunc(old.Checks, func(o cluster.CheckSpec) bool { return o.Name == k.Name && onWitness(o) })) {
				out = append(out, spec.Problem{Service: sv.Name, Where: fmt.Sprintf("check %q from", k.Name), What: "a witness does not run checks",
					Remedy: `remove "witness" from the list; to test a node's path to its clients, use a ping check on the nodes`})
			}
		}
	}
	return out
}

func (b *Checker) agentGroup() *cgroup.Group {
	if b.AgentGroup == nil {
		return nil
	}
	return b.AgentGroup()
}
