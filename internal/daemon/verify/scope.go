package verify

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
)

// Subject is what one run of a check is about. The scope determines which fields are set.
type Subject struct {
	*Facts
	Member  *api.Member
	Node    *Node
	Service *cluster.ServiceSpec
	State   *api.Service
	Here    *Deployment // Service on Node

	unknown string // why the check cannot be run
}

func (s *Subject) name() string {
	switch {
	case s.Node != nil:
		return s.Node.Name
	case s.Member != nil:
		return s.Member.Name
	}
	return ""
}

// notCollected explains a fact that is unknown without a reason of its own.
func (s *Subject) notCollected() string {
	switch {
	case s.Here != nil && s.Here.Why != "":
		return s.Here.Why
	case s.Node != nil && s.Node.Host.Why != "":
		return s.Node.Host.Why
	}
	return "this information was not reported"
}

// Scope lists the subjects of a check.
type Scope struct {
	Name     string
	subjects func(*Facts) []*Subject
}

func (c Scope) where(condition string, applies func(*Subject) bool) Scope {
	return Scope{c.Name + " " + condition, func(f *Facts) []*Subject {
		return slices.DeleteFunc(c.subjects(f), func(s *Subject) bool { return !applies(s) })
	}}
}

var (
	theCluster = Scope{"the cluster", func(f *Facts) []*Subject { return []*Subject{{Facts: f}} }}

	eachMember = Scope{"each member", func(f *Facts) (out []*Subject) {
		for i := range f.Status.Members {
			if m := &f.Status.Members[i]; f.Service == "" || m.Vote || slices.Contains(f.Spec.Service(f.Service).Nodes, m.Name) {
				out = append(out, &Subject{Facts: f, Member: m})
			}
		}
		return out
	}}

	eachNode = Scope{"each node", func(f *Facts) (out []*Subject) {
		for _, n := range f.Nodes {
			if !n.Remote {
				out = append(out, &Subject{Facts: f, Node: n, Member: f.Status.Member(n.Name), unknown: n.Why})
			}
		}
		return out
	}}

	eachService = Scope{"each service", func(f *Facts) (out []*Subject) {
		for i := range f.Spec.Services {
			if sv := &f.Spec.Services[i]; f.Service == "" || sv.Name == f.Service {
				s := &Subject{Facts: f, Service: sv, State: f.Status.Service(sv.Name)}
				if s.State == nil {
					s.State, s.unknown = new(api.Service), "the spec changed during the verification"
				}
				out = append(out, s)
			}
		}
		return out
	}}

	eachDeployment = Scope{"each node of a service", func(f *Facts) (out []*Subject) {
		for _, s := range eachService.subjects(f) {
			out = append(out, s.deployments()...)
		}
		return out
	}}

	runningHere = eachService.where("that runs at this site", func(s *Subject) bool {
		return s.State.State != api.StateStopped && s.State.State != api.StateAway
	})
)

// deployments returns a subject for each node of the service, at both sites.
func (s *Subject) deployments() (out []*Subject) {
	for _, n := range s.Nodes {
		if here, ok := n.Services[s.Service.Name]; ok {
			out = append(out, &Subject{Facts: s.Facts, Node: n, Service: s.Service, State: s.State, Here: here, unknown: n.Why})
		}
	}
	return out
}

// active returns the subject for the active node of the service. If that is unknown, the check is skipped.
func (s *Subject) active() *Subject {
	for _, d := range s.deployments() {
		if d.Here.Active {
			return d
		}
	}
	need(s, Fact[bool]{Why: "no active node of the service has reported its facts"})
	return s
}

func hasVolumes(s *Subject) bool   { return len(s.Service.Volumes) > 0 }
func hasProcesses(s *Subject) bool { return len(s.Service.Processes) > 0 }
func hasVIPs(s *Subject) bool      { return len(s.Service.VIPs)+len(s.Service.FarVIPs) > 0 }
func failsOver(s *Subject) bool    { return s.Service.Run != "everywhere" }

func hasAgent(s *Subject) bool {
	return slices.ContainsFunc(s.Service.Processes, func(p cluster.ProcessSpec) bool { return p.OCF != "" })
}

func (s *Subject) hasSetupHook() bool {
	return slices.ContainsFunc(s.Service.Hooks, func(h cluster.HookSpec) bool {
		return strings.HasPrefix(h.At, "before-") && h.At != "before-stop" && h.At != cluster.BeforeMark
	})
}

// prepared reports whether a hook or a resource agent may create or mount what is missing before a process starts.
func (s *Subject) prepared() bool { return hasAgent(s) || s.hasSetupHook() }

// precededBySetup reports whether a hook, an earlier process or a required service may create the files of a process.
func (s *Subject) precededBySetup(p *cluster.ProcessSpec) bool {
	return s.hasSetupHook() || len(s.Service.Requires) > 0 || p.Name != s.Service.Processes[0].Name
}

// preparedFor is prepared for one process.
func (s *Subject) preparedFor(p *cluster.ProcessSpec) bool {
	return hasAgent(s) || s.precededBySetup(p)
}

// kernel returns a field of one of KernelFiles as a number.
func (s *Subject) kernel(file string, field int) float64 {
	fields := strings.FieldsFunc(need(s, s.Node.Host.Kernel[file]), func(r rune) bool { return r == ' ' || r == '\t' || r == '/' })
	if field >= len(fields) {
		return need(s, Fact[float64]{Why: "cannot parse " + file})
	}
	return need(s, Of(strconv.ParseFloat(fields[field], 64)))
}

func (s *Subject) health() Health { return need(s, s.Health[s.Member.Name]) }

// problems reports what the validation of apply has found in one aspect.
func (s *Subject) problems(state string, a Aspect) Result {
	var all []Result
	for _, p := range need(s, s.Here.Problems[a]) {
		all = append(all, result(state, true, "%s: %s", p.Where, p.What).do(p.Remedy))
	}
	return worst(all...)
}

// alarms reports the active alarms of some kinds about the subject. The absence of an alarm proves
// something only if every node that could have raised it has answered.
func (s *Subject) alarms(state string, kinds ...*alarm.Kind) Result {
	all := []Result{}
	for _, a := range s.Status.Alarms {
		if slices.ContainsFunc(kinds, func(k *alarm.Kind) bool { return k.Code == a.Code }) && s.concerns(a.Object) {
			all = append(all, result(state, true, "%s", a.Text).do(a.Remedy))
		}
	}
	for _, n := range s.Nodes {
		if !n.Remote && n.Why != "" && (s.Service == nil || n.Services[s.Service.Name] != nil) {
			all = append(all, skip("%s", n.Why))
		}
	}
	return worst(all...)
}

func (s *Subject) concerns(object string) bool {
	if s.Service == nil {
		return true
	}
	first, _, _ := strings.Cut(strings.ReplaceAll(object, " ", "/"), "/")
	return first == s.Service.Name || slices.ContainsFunc(s.Service.VIPs, func(v cluster.VIPSpec) bool { return v.Prefix.Addr().String() == object })
}

// fromAlarms is a check that reports what the daemon has found.
func fromAlarms(state string, kinds ...*alarm.Kind) func(*Subject) Result {
	return func(s *Subject) Result { return s.alarms(state, kinds...) }
}

// same warns if a value differs between the nodes of the service.
func (s *Subject) same(what string, of func(*Subject) string) Result {
	var all []Result
	var shown []string
	values := map[string]bool{}
	for _, d := range s.deployments() {
		value := ""
		if d.unknown == "" {
			value = of(d)
		}
		if d.unknown != "" {
			all = append(all, skip("%s", d.unknown))
			continue
		}
		values[value] = true
		shown = append(shown, cmp.Or(value, "none")+" on "+d.Node.Name)
	}
	return worst(append(all, warnIf(len(values) > 1, "%s differs: %s", what, list(shown)))...)
}
