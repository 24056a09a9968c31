package services

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/agent"
	"github.com/hanode/hanode/failover/forecast"
	"github.com/hanode/hanode/failover/service"
	"github.com/hanode/hanode/failover/supervise"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/status"
)

// checkTrial is how long a changed check may keep failing, if its own settings would allow more.
const checkTrial = 10 * time.Second

// SpecChange is a spec that has just been applied.
type SpecChange struct {
	Order    api.Order
	Before   *api.Status // see Baseline
	Old, New *cluster.Spec
	Version  uint64
	Revert   func() (string, error) // applies the old spec again, and says so
}

// ConfirmSpec waits for the services that were active before, and that the new spec restarts or checks differently.
// If one fails, it reverts the spec.
func (b *Handlers) ConfirmSpec(ctx context.Context, s SpecChange, p api.Progress) error {
	c := change{what: fmt.Sprintf("change to spec version %d", s.Version),
		retry: fmt.Sprintf("correct the spec and apply it again. hanode spec show %d prints the version that failed", s.Version)}
	for _, v := range s.Before.Services {
		old, next := s.Old.Service(v.Name), s.New.Service(v.Name)
		if v.State != api.StateActive || old == nil || next == nil {
			continue
		}
		if service.EffectOf(old, next, true) != service.TakesOver || old.Healthy != next.Healthy || !reflect.DeepEqual(old.Checks, next.Checks) {
			c.services = append(c.services, v.Name)
		}
	}
	if len(c.services) > 0 && p != nil {
		p(api.Step{Text: "waiting for " + commit.ServiceList(c.services) + " to be healthy with the new spec", State: api.StepMoved})
	}
	began := time.Now()
	c.refine = func(ctx context.Context, st *api.Status, services []string) {
		b.askActiveNodes(ctx, s.Before, st, services, time.Since(began) > checkTrial)
	}
	c.failedOver = func(v *api.Service) string { return b.failoverSince(s, v) }
	revert := sync.OnceValues(func() (string, error) {
		if err := b.mayRevert(ctx, s); err != nil {
			return "", err
		}
		return s.Revert()
	})
	c.undo = func(ctx context.Context, name string) (string, error) {
		did, err := revert()
		o := api.Order{Who: s.Order.Who, Reason: "it failed because of a spec that was reverted"}
		sv, stopped := b.Cluster.Snapshot().State().ServiceByName(name), b.policyStop(name) != ""
		failedOver := sv != nil && len(sv.Moves) > 0 && uint64(sv.Lock.Epoch) > s.Before.Service(name).Epoch
		if err == nil && (failedOver || stopped) {
			_, err = b.Desire(ctx, o, name, "clear", 0)
		}
		if err == nil && stopped {
			_, err = b.Desire(ctx, o, name, "run", 0)
		}
		return did, err
	}
	return b.confirm(ctx, c, p)
}

// failoverSince describes the failover of a service that its node gave up after the change, or returns "".
func (b *Handlers) failoverSince(s SpecChange, v *api.Service) string {
	// A program without a check looks active as soon as it starts on the next node, and mayRevert would then refuse.
	unready := v.State == api.StateStarting && forecast.ProvesReadiness(s.New.Service(v.Name))
	if !unready && v.State != api.StateFailed {
		return ""
	}
	for _, d := range slices.Backward(b.Cluster.Snapshot().State().Decisions) {
		if d.Kind == "apply" {
			break
		}
		if d.Service == v.Name && d.Kind == "failover" && d.Cause() == state.CauseGaveUp {
			return fmt.Sprintf("%s was not healthy on %s. %s", v.Name, d.From, d.Sentence)
		}
	}
	return ""
}

// mayRevert refuses to replace new processes that serve clients. They may have written data that the old ones would not see.
func (b *Handlers) mayRevert(ctx context.Context, s SpecChange) error {
	st, err := b.Reporter.Status(ctx, api.StatusQuery{Local: true})
	if err != nil {
		return err
	}
	for _, v := range st.Services {
		old, next := s.Old.Service(v.Name), s.New.Service(v.Name)
		if v.State == api.StateActive && old != nil && next != nil && !reflect.DeepEqual(old.Processes, next.Processes) {
			return api.Refusal("rollback refused", v.Name+" already serves clients with its new processes",
				fmt.Sprintf("correct the spec with hanode spec edit, or review hanode spec revert %d --plan", s.Version-1))
		}
	}
	return nil
}

// askActiveNodes corrects the state of services with what their nodes report. Heartbeats may predate a spec change,
// and do not show a check that is on trial.
func (b *Handlers) askActiveNodes(ctx context.Context, before, st *api.Status, services []string, trialOver bool) {
	now := b.Cluster.Snapshot().State()
	reports := map[string]*api.Status{b.Self: st}
	for _, name := range services {
		s, spec := st.Service(name), now.Compiled().Service(name)
		if s == nil || spec == nil || s.State == api.StateStopped || s.State == api.StateAway {
			continue
		}
		holder, verdict := b.Cluster.Snapshot().Tenant(name), *s
		for _, node := range s.Nodes {
			if node != holder.Name() && !slices.Contains(before.Service(name).ServedBy, node) {
				continue
			}
			report, asked := reports[node]
			if !asked {
				report = b.reportOf(ctx, node)
				reports[node] = report
			}
			switch {
			case report == nil || report.Service(name) == nil: // the failure of a node says nothing about the spec
				verdict.State, verdict.Note = api.StateMoving, node+" is unreachable"
			case report.Cluster.SpecVersion < now.Spec.N || report.Service(name).RestartPending:
				verdict.State, verdict.Note = api.StateMoving, node+" does not run it with the current spec yet"
			case verdict.State != api.StateActive:
				continue
			case holder.Everywhere && b.isUnhealthyOn(name, node):
				verdict.State, verdict.Note = api.StateFailed, "see hanode service logs "+name
			case holder.Everywhere && !isUpOn(report.Service(name), node):
				verdict.State, verdict.Note = api.StateStarting, "it is still starting"
			default:
				verdict.State, verdict.Note = stateByChecks(report.Service(name), spec, trialOver)
			}
			verdict.Active = node
		}
		*s = verdict
	}
}

func (b *Handlers) isUnhealthyOn(service, node string) bool {
	c := b.Cluster.Detail(service)
	look, ok := c.Look(c.Tenant(service).No)
	m := c.State().MemberByName(node)
	return ok && m != nil && look.Facts.Reports[m.No].Unhealthy
}

// isUpOn takes a node's own report of a service that runs everywhere. ServedBy alone does not show a restart in progress.
func isUpOn(s *api.Service, node string) bool {
	return slices.Contains(s.ServedBy, node) && !slices.ContainsFunc(s.Processes, func(p api.Process) bool { return p.State != "running" })
}

// reportOf returns the local status of another node, or nil.
func (b *Handlers) reportOf(ctx context.Context, node string) *api.Status {
	c, err := b.Peers.Peer(node)
	if err != nil {
		return nil
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, commit.PassesWithin)
	defer cancel()
	if st, err := status.Knows(ctx, c); err == nil {
		return st
	}
	return nil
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
