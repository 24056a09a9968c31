package members

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/preflight"
)

// FenceStatus reports what the log knows about the power fencing of each node that has a device.
func (b *Handlers) FenceStatus(context.Context) (out []api.FenceNode, err error) {
	c := b.Cluster.Snapshot()
	st := c.State()
	checks := preflight.FenceChecks(st.Compiled())
	for i := range st.Members {
		m := &st.Members[i]
		n := api.FenceNode{Node: m.Name, Unclean: st.UncleanOn(m.No), Error: m.Fencing.Error, OffAt: api.Stamp(m.Fencing.OffAt), OffBy: m.Fencing.OffBy}
		if a := st.Group.AttemptOn(m.No); a != nil {
			n.FencingBy = st.MemberName(a.By.Node)
		}
		for _, k := range checks {
			if k.Target == m.Name {
				n.Tests = append(n.Tests, fenceResult(st, k))
			}
		}
		if !m.Removed && len(n.Tests)+len(n.Unclean) > 0 {
			out = append(out, n)
		}
	}
	return out, c.Err()
}

func fenceResult(st *state.State, k preflight.FenceCheck) api.FenceResult {
	r := api.FenceResult{Device: k.Device.Name, Agent: k.Device.Agent, Level: k.Device.Level, From: k.By, State: api.FenceUntested}
	if t := st.FenceTestOf(k.Device, k.Target, k.By); t != nil {
		if r.State, r.At, r.Error = api.FencePassed, api.Stamp(t.At), t.Error; t.Error != "" {
			r.State = api.FenceFailed
		}
	}
	return r
}

// FenceTest runs the status queries now, and records their results.
func (b *Handlers) FenceTest(ctx context.Context, r api.FenceRequest, _ api.Progress) (*api.Outcome, error) {
	if err := b.Commits.CheckBase(ctx, r.Order); err != nil {
		return nil, err
	}
	spec := b.Cluster.Snapshot().State().Compiled()
	checks := slices.DeleteFunc(preflight.FenceChecks(spec), func(k preflight.FenceCheck) bool { return r.Node != "" && k.Target != r.Node })
	if len(checks) == 0 {
		return nil, &api.Error{Code: api.CodeNotFound, What: "there is no fence device to test", Why: "a device is tested only for the nodes of services that set fence", Do: "hanode fence status"}
	}
	if r.Plan {
		const step = "query the power status through each fence device"
		return &api.Outcome{Plan: b.Commits.Based(&api.Plan{Order: "test of the fence devices", Steps: []api.Step{{N: 1, Of: 1, Text: step}}, Risk: api.NoReplicaAffected})}, nil
	}
	b.Preflight.RunFenceChecks(ctx, checks)
	var failures []string
	for _, k := range checks {
		if k.NotAsked != nil {
			failures = append(failures, fmt.Sprintf("%s was not tested on %s: %v", k.Device.Name, k.By, k.NotAsked))
			continue
		}
		if k.Failure != "" {
			failures = append(failures, fmt.Sprintf("%s failed on %s: %s", k.Device.Name, k.By, k.Failure))
		}
		if err := b.recordFenceTest(ctx, r.Order, k); err != nil {
			return nil, err
		}
	}
	if len(failures) > 0 {
		return nil, &api.Error{Code: api.CodeFailed, What: fmt.Sprintf("%d of %d fence tests did not pass", len(failures), len(checks)), Why: strings.Join(failures, "; "), Do: "hanode fence status"}
	}
	return &api.Outcome{Text: api.Counted(int64(len(checks)), "fence test") + " passed", Next: []string{"hanode fence status"}}, nil
}

func (b *Handlers) recordFenceTest(ctx context.Context, o api.Order, k preflight.FenceCheck) error {
	c := b.Cluster.Snapshot()
	target, by := c.State().MemberByName(k.Target), c.State().MemberByName(k.By)
	if target == nil || by == nil {
		return nil
	}
	f := state.TestResult(k.Device, target, by.No)
	f.Text = k.Failure
	_, err := b.Commits.Commit(ctx, commit.Signed(o, &state.Command{Fence: &f}))
	return err
}

// FenceConfirm records an operator's statement that a node is off. It applies only to the runs of that node up to the current one.
func (b *Handlers) FenceConfirm(ctx context.Context, r api.FenceRequest, _ api.Progress) (*api.Outcome, error) {
	what := "confirmation that " + r.Node + " is off refused"
	c := b.Cluster.Snapshot()
	st := c.State()
	m := st.MemberByName(r.Node)
	if m == nil {
		return nil, api.UnknownMember(r.Node)
	}
	target, services := lock.Holder{Node: m.No, Inc: st.Group.Admission(m.No).Inc}, st.UncleanOn(m.No)
	switch {
	case c.Age(m.No) < st.Timing().Kick:
		return nil, api.Refusal(what, r.Node+" is reachable, so it is not powered off", "power it off first, or see hanode status")
	case len(services) == 0:
		return nil, api.Refusal(what, "no service is waiting for "+r.Node+" to be fenced", "hanode status")
	}
	list := strings.Join(services, ", ")
	out, err := b.Commits.CommitOne(ctx, r.Order, "fence", "record that "+r.Node+" is powered off, and let other nodes take "+list, r.Who+" confirmed that "+r.Node+" is powered off",
		r.Node+" is recorded as powered off. Other nodes can now take "+list, &state.Command{Fence: &state.Fence{Op: state.FenceConfirm, Target: target}})
	if err == nil && out.Plan != nil {
		out.Plan.OutageMs = api.NotKnown
		out.Plan.Risk = api.Risk{Unknown: true, Text: "if " + r.Node + " is running or only suspended, two nodes can write to the same disk and destroy its file system"}
	}
	return out, err
}
