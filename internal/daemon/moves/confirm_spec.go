package moves

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/agent"
	"github.com/hanode/hanode/failover/forecast"
	"github.com/hanode/hanode/failover/service"
	"github.com/hanode/hanode/failover/supervise"
	"github.com/hanode/hanode/internal/api"
)

const (
	// checkTrial is how long a changed check may keep failing, if its own settings would allow more.
	checkTrial = 10 * time.Second
	// effectWithin is how long a new spec gets to start a service that was not running, or to begin a move.
	effectWithin = 5 * time.Second
)

// revertible lists the blocks and keys that have no bearing on where data is kept, or for how long. A spec that changes
// anything else is never reverted automatically.
var revertible = []string{"process", "check", "hook", "on_failure", "vip", "healthy", "detection", "hostname", "same_files",
	"priority", "load", "failover", "failback", "failback_after", "alert", "verify"}

// specChange is the part of a Change that only an apply has.
type specChange struct {
	old, next *cluster.Spec // old is nil for the first spec
	oldSource string
	applied   time.Time

	reverting sync.Once
	reverted  string
	revertErr error
}

// newSpecChange returns nil if the log does not have the new version.
func (c *Change) newSpecChange(st *state.State) *specChange {
	s := &specChange{applied: c.m.clock.Now()}
	for _, v := range append(slices.Clip(st.Specs), st.Spec) { // the log has accepted them, so they can be decoded
		if v.N == c.Version {
			s.next, _ = cluster.DecodeSpec(v.Compiled)
		} else if v.N == c.Version-1 && v.N > 0 {
			s.old, _ = cluster.DecodeSpec(v.Compiled)
			s.oldSource = string(v.Source)
		}
	}
	if s.next == nil {
		return nil
	}
	return s
}

// affects reports whether the change starts or restarts a service, checks it differently, or may take its active node away.
func (s *specChange) affects(name, active string) bool {
	old, next := s.old.Service(name), s.next.Service(name)
	return next != nil && (old == nil || s.restarts(name) || old.Healthy != next.Healthy || len(s.newlyRequired(name)) > 0 ||
		!reflect.DeepEqual(old.Checks, next.Checks) || slices.Contains(old.Nodes, active) && !slices.Contains(next.Nodes, active))
}

// newlyRequired returns the services whose node a service has to share only with the new spec.
func (s *specChange) newlyRequired(name string) []string {
	before := allRequired(s.old, name)
	return slices.DeleteFunc(allRequired(s.next, name), func(r string) bool { return slices.Contains(before, r) })
}

// allRequired returns the services that a service requires, directly or through others.
func allRequired(sp *cluster.Spec, name string) []string {
	all := []string{name}
	for i := 0; i < len(all); i++ {
		if sv := sp.Service(all[i]); sv != nil {
			all = append(all, slices.DeleteFunc(slices.Clone(sv.Requires), func(r string) bool { return slices.Contains(all, r) })...)
		}
	}
	return all[1:]
}

// hasYetToJoin reports whether a service is about to leave its node for a newly required service.
func (c *Change) hasYetToJoin(name, active string) bool {
	return !c.m.isPinned(name) && slices.ContainsFunc(c.spec.newlyRequired(name), func(required string) bool {
		t := c.m.env.Snapshot().Tenant(required)
		return t.Holder != nil && !t.Stopped && !t.Everywhere && t.Name() != active
	})
}

func (s *specChange) restarts(name string) bool {
	old, next := s.old.Service(name), s.next.Service(name)
	return old != nil && next != nil && service.EffectOf(old, next, true) != service.TakesOver
}

// awaitOthers waits briefly for the services that are new or were down, and returns a note if one is not serving clients.
// That is no failure: its program, files or nodes may arrive after the spec, and it had no clients to lose.
func (c *Change) awaitOthers(ctx context.Context) []string {
	if c.spec == nil {
		return nil
	}
	var others []string
	for _, s := range c.spec.next.Services {
		if _, ran := c.Before[s.Name]; !ran && c.spec.affects(s.Name, "") {
			others = append(others, s.Name)
		}
	}
	brief, cancel := c.m.clock.WithTimeout(ctx, effectWithin)
	defer cancel()
	if err := c.awaitServed(brief, others, nil, nil); err != nil {
		return []string{api.AsError(err).What}
	}
	return c.m.CheckNotes(ctx, others...)
}

// undoSpec restores the previous spec. Apply also resets the failover limit.
func (c *Change) undoSpec(ctx context.Context, name string) (string, error) {
	s := c.spec
	s.reverting.Do(func() { s.reverted, s.revertErr = c.revert(ctx) })
	err := s.revertErr
	if was := c.Before[name].Active; err == nil && was != "" && !slices.Contains(s.next.Service(name).Nodes, was) {
		_, err = c.undoMove(ctx, name)
	} else if err == nil && c.m.policyStop(name) != "" {
		_, err = c.m.Ops.Desire(ctx, api.Order{Who: c.Who, Reason: "it failed because of a spec that was reverted"}, name, "run", 0)
	}
	return s.reverted, err
}

func (c *Change) revert(ctx context.Context) (string, error) {
	st, err := c.m.env.Status(ctx, api.StatusQuery{Local: true})
	if err != nil {
		return "", err
	}
	why := c.spec.whyIrreversible(st)
	if latest := c.m.state().Spec.N; latest != c.Version {
		why = fmt.Sprintf("spec version %d has been applied since, and a rollback would undo that too", latest)
	}
	if why != "" {
		return "", api.Refusal("rollback refused", why,
			fmt.Sprintf("correct the spec with hanode spec edit, or review hanode spec revert %d --plan", c.Version-1))
	}
	// It has no Discard, and is refused if another spec has been applied since.
	out, err := c.m.Ops.Apply(ctx, api.ApplyRequest{Order: api.Order{Who: c.Who, Reason: fmt.Sprintf("%sversion %d", rollbackOf, c.Version)},
		Text: c.spec.oldSource, SpecVersion: c.Version, Remove: c.spec.addedWithoutData()}, nil)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("The previous spec was restored as version %d", out.Spec), nil
}

func isStateless(s *cluster.ServiceSpec) bool {
	return s != nil && !s.HasData() && !s.Hot() && s.Run != "everywhere"
}

// addedWithoutData names the new services that a rollback may remove again.
func (s *specChange) addedWithoutData() (names []string) {
	for i := range s.next.Services {
		if v := &s.next.Services[i]; s.old.Service(v.Name) == nil && isStateless(v) && len(v.Disks)+len(v.Remotes) == 0 {
			names = append(names, v.Name)
		}
	}
	return names
}

// whyIrreversible protects data. New processes that serve clients may have written data that the old ones would not see.
func (s *specChange) whyIrreversible(st *api.Status) string {
	for _, v := range st.Services {
		old, next := s.old.Service(v.Name), s.next.Service(v.Name)
		if v.State == api.StateActive && old != nil && next != nil && !reflect.DeepEqual(old.Processes, next.Processes) {
			return v.Name + " already serves clients with its new processes"
		}
	}
	return s.whyOperatorMustRevert()
}

// IsRevertible reports whether undoing the change from old to next has no bearing on where data is kept, or for how long.
func IsRevertible(old, next *cluster.Spec) bool {
	return (&specChange{old: old, next: next}).whyOperatorMustRevert() == ""
}

func (s *specChange) whyOperatorMustRevert() string {
	added := s.addedWithoutData()
	for _, d := range spec.Diff(s.old, s.next) {
		if !slices.Contains(revertible, d.Block()) && !(d.Block() == "nodes" && isStateless(s.old.Service(d.Service))) && !slices.Contains(added, d.Service) {
			return "only an operator can revert the change of " + strings.TrimSpace(d.Service+" "+d.Key)
		}
	}
	return ""
}

// failoverSince describes the failover of a service that its node gave up after a spec change, or returns "".
func (c *Change) failoverSince(v *api.Service) string {
	if c.spec == nil {
		return ""
	}
	// A program without a check looks active as soon as it starts on the next node, which would prevent the rollback.
	unready := v.State == api.StateStarting && forecast.ProvesReadiness(c.spec.next.Service(v.Name))
	if !unready && v.State != api.StateFailed {
		return ""
	}
	for _, d := range slices.Backward(c.m.env.Snapshot().State().Decisions) {
		if d.Kind == "apply" {
			break
		}
		if d.Service == v.Name && d.ServiceFailed() {
			return fmt.Sprintf("%s was not healthy on %s. %s", v.Name, d.From, d.Sentence)
		}
	}
	return ""
}

// askNodes corrects the state of services with what their nodes report. Heartbeats may predate a spec change,
// and do not show a check that is on trial.
func (c *Change) askNodes(ctx context.Context, st *api.Status, services []string) {
	now, age := c.m.state(), c.m.since(c.spec.applied)
	reports := map[string]*api.Status{c.m.self: st}
	reportOf := func(node string) *api.Status {
		if _, asked := reports[node]; !asked {
			reports[node] = c.m.Ops.StatusOf(ctx, node)
		}
		return reports[node]
	}
	for _, name := range services {
		s, spec := st.Service(name), now.Compiled().Service(name)
		if s == nil || spec == nil || s.State == api.StateStopped || s.State == api.StateAway {
			continue
		}
		holder, verdict := c.m.env.Snapshot().Tenant(name), *s
		for _, node := range s.Nodes {
			if node != holder.Name() && !slices.Contains(c.Before[name].ServedBy, node) {
				continue
			}
			switch report := reportOf(node); {
			case report == nil || report.Service(name) == nil: // the failure of a node says nothing about the spec
				verdict.State, verdict.Note = api.StateMoving, node+" is unreachable"
			case report.Cluster.SpecVersion < now.Spec.N || report.Service(name).RestartPending:
				verdict.State, verdict.Note = api.StateMoving, node+" does not run it with the current spec yet"
			case verdict.State != api.StateActive:
				continue
			case holder.Everywhere && c.m.Ops.IsUnhealthyOn(name, node):
				verdict.State, verdict.Note = api.StateFailed, "see hanode service logs "+name
			case holder.Everywhere && !isUpOn(report.Service(name), node):
				verdict.State, verdict.Note = api.StateStarting, "it is still starting"
			default:
				verdict.State, verdict.Note = stateByChecks(report.Service(name), spec, age > checkTrial)
			}
			verdict.Active = node
		}
		was := c.Before[name]
		switch checks, trial := c.spec.standbyChecks(spec); {
		case verdict.State != api.StateActive || holder.Everywhere:
		case age < effectWithin && (!slices.Contains(spec.Nodes, verdict.Active) || c.hasYetToJoin(name, verdict.Active)):
			verdict.State, verdict.Note = api.StateMoving, "it has not left this node yet"
		case len(checks) > 0 && verdict.Active == was.Active && slices.Contains(spec.Nodes, was.Standby):
			if why := unpassed(reportOf(was.Standby), name, checks, age > trial); why != "" {
				if verdict.State, verdict.Active, verdict.Note = api.StateStarting, was.Standby, why; age > trial {
					verdict.State = api.StateFailed
				}
			}
		}
		*s = verdict
	}
}

// standbyChecks returns the new or changed checks that only a standby runs, and how long they may take to pass.
func (s *specChange) standbyChecks(now *cluster.ServiceSpec) (names []string, trial time.Duration) {
	old := s.old.Service(now.Name)
	if old == nil {
		return nil, 0
	}
	for _, k := range now.Checks {
		known := slices.ContainsFunc(old.Checks, func(o cluster.CheckSpec) bool { return reflect.DeepEqual(o, k) })
		if !known && slices.Contains(k.From, supervise.Standby) && !slices.Contains(k.From, supervise.Active) {
			names, trial = append(names, k.Name), max(trial, checkTrial, k.Timeout)
		}
	}
	if len(names) > 0 && service.EffectOf(old, now, true) != service.TakesOver {
		for _, p := range now.Processes {
			trial = max(trial, p.StartTimeout)
		}
	}
	return names, trial
}

// unpassed describes the first of the checks that has not passed on a standby. After the trial, only a failure counts.
// An unreachable standby says nothing about the spec.
func unpassed(report *api.Status, service string, checks []string, trialOver bool) string {
	if report == nil || report.Service(service) == nil {
		return ""
	}
	for _, name := range checks {
		result := api.Check{State: string(agent.StateUnknown)}
		for _, k := range report.Service(service).Checks {
			if k.Name == name {
				result = k
			}
		}
		switch state := agent.State(result.State); {
		case state == agent.StateFailed, state == agent.StateFailing:
			return "standby check " + name + ": " + result.Output
		case state == agent.StateUnknown && result.Output == "" && !trialOver:
			return "standby check " + name + " has no result yet"
		}
	}
	return ""
}

// isUpOn takes a node's own report of a service that runs everywhere. ServedBy alone does not show a restart in progress.
func isUpOn(s *api.Service, node string) bool {
	return slices.Contains(s.ServedBy, node) && !slices.ContainsFunc(s.Processes, func(p api.Process) bool { return p.State != "running" })
}

// stateByChecks judges a service from the report of a node that runs it.
func stateByChecks(s *api.Service, spec *cluster.ServiceSpec, trialOver bool) (state, note string) {
	if s.State != api.StateActive {
		return s.State, s.Note
	}
	results := map[string]agent.Status{}
	for _, c := range s.Checks {
		r := agent.Status{Name: c.Name, State: agent.State(c.State), Output: c.Output}
		switch {
		case r.State == agent.StateFailing && trialOver:
			r.State = agent.StateFailed
		case r.State == agent.StateOK:
			r.LastOK = 1
		case c.State == "paused", r.State == agent.StateUnknown && c.Output != "":
			r.NotRun = true
		}
		results[c.Name] = r
	}
	if failed, why := agent.Failed(results, spec.Checks, spec.Healthy, supervise.Active); failed {
		return api.StateFailed, why
	}
	if !agent.Ready(results, spec.Checks, spec.Healthy, supervise.Active) {
		return api.StateStarting, "its checks have not passed yet"
	}
	return api.StateActive, ""
}
