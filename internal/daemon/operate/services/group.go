package services

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
)

// namedGroup returns the members of the group that a request names, in start order. A name that a service has too means
// the service, unless the request asks for the whole group.
func (b *Handlers) namedGroup(r api.ServiceRequest) []*cluster.ServiceSpec {
	switch spec := b.Cluster.Snapshot().State().Compiled(); {
	case spec.Service(r.Service) == nil:
		return spec.Members(r.Service)
	case r.WholeGroup:
		return spec.GroupOf(r.Service)
	}
	return nil
}

// group starts, stops, restarts or clears all members of a group.
func (b *Handlers) group(ctx context.Context, r api.ServiceRequest, members []*cluster.ServiceSpec, p api.Progress) (*api.Outcome, error) {
	// Without a quorum, recordForAll would keep trying after an interruption, and act when the quorum returns.
	if err := cmp.Or(b.Commits.CheckBase(ctx, r.Order), b.Commits.NoQuorum()); err != nil {
		return nil, err
	}
	group, names := members[0].Group, cluster.NamesOf(members)
	subject := fmt.Sprintf("group %s (%s)", group, strings.Join(names, ", "))
	actions, done := []string{r.Action}, ""
	switch r.Action {
	case api.ActionStart:
		done = "is active"
	case api.ActionStop:
		done = "is stopped on all nodes"
	case api.ActionRestart:
		actions, done = []string{api.ActionStop, api.ActionStart}, "was stopped and started again"
	case api.ActionClear:
		done = "is cleared: its failures and failover counts are reset"
	default:
		return nil, api.Errorf(api.CodeUsage, "%s applies to a single service, but %s is a group; its services are %s", r.Action, group, strings.Join(names, ", "))
	}
	out := &api.Outcome{Service: r.Service, Text: subject + " " + done, OutageMs: api.NotKnown, ReadyMs: api.NotKnown, Next: []string{"hanode status"}}
	plan := &api.Plan{Order: r.Action + " of " + subject, Risk: api.NoReplicaAffected, ExpectedMs: api.NotKnown, OutageMs: api.NotKnown}
	if err := b.Commits.HeldHere(r.Action, names[0]); err != nil {
		if r.Action != api.ActionStart && r.Action != api.ActionClear {
			return nil, err
		}
		out.Text = subject + " may start when it moves to this site"
	}
	if i := slices.IndexFunc(names, func(name string) bool { return b.Cluster.Snapshot().Tenant(name).Stopped }); i >= 0 && r.Action == api.ActionRestart {
		return nil, api.Refusal("restart of "+subject+" refused", names[i]+" is stopped, and a restart would start it", "hanode service start "+names[i]+", or restart the services one by one")
	}
	for _, action := range actions {
		ordered := slices.Clone(names)
		if action == api.ActionStop {
			slices.Reverse(ordered)
		}
		outcomes, err := b.eachMember(ctx, r, action, ordered, p)
		if err != nil && r.Action == api.ActionRestart && action == api.ActionStop && !r.Plan {
			return nil, b.abandonRestart(ctx, r, names, err)
		}
		if err != nil {
			return nil, err
		}
		for _, o := range outcomes {
			if o.Plan != nil {
				plan.Steps, plan.Warnings = append(plan.Steps, o.Plan.Steps...), append(plan.Warnings, o.Plan.Warnings...)
				if plan.Risk.None() {
					plan.Risk = o.Plan.Risk
				} else if !o.Plan.Risk.None() {
					plan.Warnings = append(plan.Warnings, "the risk for "+o.Service+": "+o.Plan.Risk.Text)
				}
			} else {
				out.Decisions = append(out.Decisions, o.Decision)
			}
		}
	}
	if !r.Plan {
		return out, nil
	}
	for i := range plan.Steps {
		plan.Steps[i].N, plan.Steps[i].Of = i+1, len(plan.Steps)
	}
	return &api.Outcome{Service: r.Service, Plan: b.Commits.Based(plan)}, nil
}

// abandonRestart starts a group again after the stop of its restart has failed or was interrupted. The stop itself can
// interrupt the command, if the operator is connected through a virtual IP of the group.
func (b *Handlers) abandonRestart(ctx context.Context, r api.ServiceRequest, names []string, cause error) error {
	failure := *api.AsError(cause)
	failure.Do = "the restart was canceled, and the services that had stopped are starting again; see hanode status"
	if _, err := b.recordForAll(ctx, r.Order, api.ActionStart, names); err != nil {
		failure.Do = fmt.Sprintf("the group may stay stopped; see hanode status, and run hanode service start %s --group", names[0])
	}
	return &failure
}

// recordWithin bounds the recording of an action for all members of a group.
const recordWithin = time.Minute

// recordForAll records an action for each member, even if the command is interrupted. The cluster keeps the order.
func (b *Handlers) recordForAll(ctx context.Context, o api.Order, action string, names []string) (outcomes []*api.Outcome, _ error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), recordWithin)
	defer cancel()
	o.Base = 0 // it was checked, and the first entry changes it
	for _, name := range names {
		out, err := b.Desire(ctx, o, name, wants[action], 0)
		if err != nil {
			return nil, err
		}
		outcomes = append(outcomes, out)
	}
	return outcomes, nil
}

// eachMember records an action for all members before it waits for any, so that an interrupted command still takes
// effect for the whole group.
func (b *Handlers) eachMember(ctx context.Context, r api.ServiceRequest, action string, names []string, p api.Progress) ([]*api.Outcome, error) {
	r.Action, r.Base = action, 0
	outcomes, err := b.recordForAll(ctx, r.Order, action, names)
	if err != nil {
		return nil, err
	}
	for i, name := range names {
		if r.Service = name; r.Plan || b.Commits.HeldHere(action, name) != nil {
			continue
		}
		out, err := b.awaitAction(ctx, r, outcomes[i], p)
		if err != nil {
			return nil, err
		}
		commit.TellStep(p, "%s", out.Text)
	}
	return outcomes, nil
}
