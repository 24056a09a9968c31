package services

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/agent"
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
	Revert   func() (string, error) // applies the old spec again, and says so; it may be called repeatedly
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
		b.askActiveNodes(ctx, st, services, time.Since(began) > checkTrial)
	}
	c.undo = func(ctx context.Context, name string) (string, error) {
		did, err := s.Revert()
		sv := b.Cluster.Snapshot().State().ServiceByName(name)
		if err == nil && sv != nil && len(sv.Moves) > 0 && uint64(sv.Lock.Epoch) > s.Before.Service(name).Epoch {
			_, err = b.Desire(ctx, api.Order{Who: s.Order.Who, Reason: "its failovers were caused by a spec that was reverted"}, name, "clear", 0)
		}
		return did, err
	}
	return b.confirm(ctx, c, p)
}

// askActiveNodes corrects the state of services with what their nodes report. Heartbeats may predate a spec change,
// and do not show a check that is on trial.
func (b *Handlers) askActiveNodes(ctx context.Context, st *api.Status, services []string, trialOver bool) {
	now := b.Cluster.Snapshot().State()
	reports := map[string]*api.Status{b.Self: st}
	for _, name := range services {
		s, spec := st.Service(name), now.Compiled().Service(name)
		if s == nil || spec == nil {
			continue
		}
		for _, node := range s.Nodes {
			if node != s.Active && !slices.Contains(s.ServedBy, node) {
				continue
			}
			report, asked := reports[node]
			if !asked {
				report = b.reportOf(ctx, node)
				reports[node] = report
			}
			switch {
			case report == nil || report.Service(name) == nil:
				s.State, s.Note = api.StateMoving, node+" does not answer"
			case report.Cluster.SpecVersion < now.Spec.N || report.Service(name).RestartPending:
				s.State, s.Note = api.StateMoving, node+" does not run it with the current spec yet"
			case s.State == api.StateActive:
				s.State, s.Note = stateByChecks(report.Service(name), spec, trialOver)
			}
		}
	}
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
