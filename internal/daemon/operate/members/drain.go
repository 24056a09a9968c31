package members

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/forecast"
	"github.com/hanode/hanode/failover/plan"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/admit"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/inventory"
	"github.com/hanode/hanode/internal/daemon/moves"
	"github.com/hanode/hanode/internal/daemon/operate/services"
)

// Undrain lets a member carry services again.
func (b *Handlers) Undrain(ctx context.Context, r api.MemberRequest, _ api.Progress) (*api.Outcome, error) {
	if err := b.Commits.KnownMember(r.Name); err != nil {
		return nil, err
	}
	return b.Commits.CommitOne(ctx, r.Order, "undrain", "allow services to run on "+r.Name+" again", r.Name+" was undrained by "+r.Who, r.Name+" can run services again", &state.Command{MemberSet: &state.MemberSet{Name: r.Name, Undrain: true}})
}

// Drain moves every service off a member, and returns when they serve clients on other nodes.
func (b *Handlers) Drain(ctx context.Context, r api.MemberRequest, p api.Progress) (*api.Outcome, error) {
	leaving, err := b.leaving(ctx, r.Name, p)
	if err != nil {
		return nil, err
	}
	if err := b.Commits.NoQuorum(); err != nil {
		return nil, err
	}
	stuck := stuck(leaving)
	if len(stuck) > 0 && !r.AllowDown {
		return nil, b.refuseDrain(ctx, r, leaving)
	}
	planned := movesOf(r.Name, leaving)
	warnings, err := b.Verifier.VerifyMoves(ctx, r.Order, "drain of "+r.Name, p, planned...)
	if err != nil {
		return nil, err
	}
	if r.Plan {
		if err := b.Commits.CheckBase(ctx, r.Order); err != nil {
			return nil, err
		}
		plan := drainPlan(r, leaving, b.Services.History())
		plan.Warnings = slices.Concat(b.maintenanceWarning(r.Name), plan.Warnings, warnings)
		plan.Risk, plan.Warnings = b.Replicas.MoveRisk(ctx, planned...), append(plan.Warnings, b.Replicas.StopWarnings(ctx, stuck...)...)
		for _, name := range stuck {
			services.AddStopRisk(plan, b.Cluster.Snapshot().State().Compiled().Service(name))
		}
		return &api.Outcome{Plan: b.Commits.Based(plan)}, nil
	}
	var change *moves.Change
	if !r.AllowDown {
		change = b.Services.Begin(ctx, r.Order, moves.Change{Kind: moves.KindDrain, Node: r.Name})
		defer change.End()
	}
	out, err := b.Commits.CommitOne(ctx, r.Order, "drain", "drain "+r.Name, r.Name+" was drained by "+r.Who, r.Name+" is drained and accepts no services until you run hanode member undrain "+r.Name,
		&state.Command{MemberSet: &state.MemberSet{Name: r.Name, Drain: true}})
	if err != nil {
		return out, err
	}
	out.Text = moves.WithNotes(out.Text, b.maintenanceWarning(r.Name)...)
	for _, name := range stuck {
		if _, err := b.Services.Desire(ctx, api.Order{Who: r.Who, Reason: r.Reason, Via: r.Via}, name, "stop", 0); err != nil {
			return nil, err
		}
	}
	within := b.Reporter.Patience("")
	for _, l := range leaving {
		within = max(within, b.Reporter.Patience(l.service))
	}
	var canceled error
	vacated := func(st *api.Status) (bool, string) {
		m := st.Member(r.Name)
		if canceled = b.undrainedSince(out.Decision, r.Name); canceled != nil || m == nil || m.State == api.MemberSilent || m.State == api.MemberDrained {
			return true, ""
		}
		var left []string
		for i := range st.Services {
			if st.Services[i].Active == r.Name {
				left = append(left, st.Services[i].Name)
			}
		}
		return false, drainProgress(r.Name, left, len(leaving))
	}
	if r.AllowDown {
		err = b.Reporter.Until(ctx, within, p, vacated)
		return out, cmp.Or(canceled, commit.NotYet(err, out.Decision))
	}
	// The rollback of a service that has failed must not wait for the others to leave.
	done := false
	err = b.Reporter.Until(ctx, within, p, func(st *api.Status) (_ bool, text string) {
		done, text = vacated(st)
		return done || slices.ContainsFunc(leaving, func(l leaver) bool {
			s := st.Service(l.service)
			return s != nil && s.State == api.StateFailed && s.Active != "" && s.Active != r.Name
		}), text
	})
	notes, failure := change.Confirm(ctx, p)
	if failure != nil {
		return nil, commit.NotYet(failure, out.Decision)
	}
	if err == nil && !done {
		if err = b.Reporter.Until(ctx, within, p, vacated); err == nil {
			notes, err = change.Confirm(ctx, p)
		}
	}
	out.Text = moves.WithNotes(out.Text, notes...)
	return out, cmp.Or(canceled, commit.NotYet(err, out.Decision))
}

// refuseDrain refuses a drain that would stop services.
func (b *Handlers) refuseDrain(ctx context.Context, r api.MemberRequest, leaving []leaver) error {
	own := refuseStuck("drain of "+r.Name, leaving).
		Offer("to stop "+commit.ServiceList(stuck(leaving))+" instead,", api.OpDrain.Command(api.MemberRequest{Name: r.Name, AllowDown: true}))
	now := b.Cluster.Snapshot()
	m := now.State().MemberByName(r.Name)
	if m == nil || r.Name == b.Self || !now.Alive(m.No) || !slices.ContainsFunc(leaving, func(l leaver) bool { return l.refusal != nil && l.refusal.NotInSync }) {
		return own
	}
	return commit.PreferRefusal(ctx, own, func(ctx context.Context) (*api.Outcome, error) {
		c := b.Peers.Forward(m)
		defer c.Close()
		r.Plan = true
		return api.OpDrain.Call(ctx, c, r, nil)
	})
}

// maintenanceWarning applies if the maintenance that usually follows a drain would stop a service or leave no quorum.
func (b *Handlers) maintenanceWarning(name string) []string {
	if why := admit.WhyPinned(b.Cluster.Snapshot(), name); why != "" {
		return []string{why + ". Nothing moves until it is reachable again"}
	}
	c := b.Cluster.Snapshot()
	st := c.State()
	var reachable cluster.MemberSet
	var missing []string
	for _, no := range st.Group.Voters().List() {
		if no == c.Self() || c.Age(no) < st.Timing().Kick {
			reachable = reachable.With(no)
		} else {
			missing = append(missing, st.MemberName(no))
		}
	}
	if m := st.MemberByName(name); m == nil || !reachable.Has(m.No) || plan.Survives(&st.Group, reachable, m.No) {
		return nil
	}
	if st.Group.Voters().Len() == 1 {
		return []string{"only " + name + " votes, so while it is offline, only pinned services keep running, and no service can start or move"}
	}
	do := "Add members until there are three voters"
	if len(missing) > 0 {
		do = "Bring back " + strings.Join(missing, " or ")
	}
	return []string{fmt.Sprintf("the cluster has no quorum without %[1]s, so services may stop if it goes offline. %[2]s before you stop or reboot %[1]s", name, do)}
}

// undrainedSince returns an error if another command has ended the drain that a decision records.
func (b *Handlers) undrainedSince(decision, node string) error {
	st := b.Cluster.Snapshot().State()
	applied := slices.ContainsFunc(st.Decisions, func(d state.Decision) bool { return api.DecisionID(d.ID) == decision })
	if m := st.MemberByName(node); !applied || m == nil || m.Drained {
		return nil
	}
	return &api.Error{Code: api.CodeFailed, What: "drain of " + node + " was canceled", Why: "another command has undrained " + node,
		Do: "see hanode status for where the services run now"}
}

// drainProgress says how far a drain is. total services were active on the node when it began.
func drainProgress(node string, left []string, total int) string {
	switch total = max(total, len(left)); {
	case len(left) == 0:
		return "waiting for " + node + " to report that it is drained"
	case total == 1:
		return left[0] + " is still active on " + node
	}
	return fmt.Sprintf("%d of %d services have left %s; waiting for %s", total-len(left), total, node, commit.ServiceList(left))
}

// leaver is a service that is active on a member which shall carry none; to is "" if no other node can take it now.
type leaver struct {
	service, to string
	refusal     *plan.Refusal // why to is ""
}

// refuseStuck explains why services cannot leave a node. Those with the same reason share the advice for the first of them.
func refuseStuck(what string, l []leaver) *api.Error {
	const mostReasons = 3
	var reasons, steps, rest []string
	affected := map[string][]string{}
	for _, s := range l {
		if s.refusal == nil {
			continue
		}
		why := cmp.Or(s.refusal.Standbys, s.refusal.Why)
		if affected[why] == nil {
			if len(reasons) == mostReasons {
				rest = append(rest, s.service)
				continue
			}
			if reasons = append(reasons, why); !slices.Contains(steps, s.refusal.Do) {
				steps = append(steps, s.refusal.Do)
			}
		}
		affected[why] = append(affected[why], s.service)
	}
	for i, why := range reasons {
		reasons[i] = commit.ServiceList(affected[why]) + ": " + why
	}
	if len(rest) > 0 {
		reasons = append(reasons, commit.ServiceList(rest)+" either")
	}
	return api.Refusal(what+" refused", "no other node can take "+strings.Join(reasons, ". No other node can take "), strings.Join(steps, "; "))
}

func movesOf(from string, l []leaver) (out []inventory.Move) {
	for _, s := range l {
		if s.to != "" {
			out = append(out, inventory.Move{Service: s.service, From: from, To: s.to})
		}
	}
	return out
}

func stuck(l []leaver) []string {
	var out []string
	for _, s := range l {
		if s.to == "" {
			out = append(out, s.service)
		}
	}
	return out
}

// drainPlan lists the steps of a drain. The caller sets the risk.
func drainPlan(r api.MemberRequest, l []leaver, h *forecast.History) *api.Plan {
	p := &api.Plan{Order: "drain of " + r.Name}
	for _, s := range l {
		switch {
		case s.to != "":
			took := services.AddOutage(p, s.service, forecast.Of(h, s.service, forecast.Switchover))
			p.Steps = append(p.Steps, api.Step{Text: "move " + s.service + " to " + s.to, Who: []string{r.Name, s.to}, TookMs: took})
		case r.AllowDown:
			p.Steps = append(p.Steps, api.Step{Text: "stop " + s.service + ", which no other node can take", Who: []string{r.Name}})
			p.OutageMs = api.NotKnown
		}
	}
	if len(p.Forecasts) > 1 {
		p.Warnings = append(p.Warnings, "the services move at the same time, so each may take longer than when it was measured")
	}
	p.Steps = append(p.Steps, api.Step{Text: "keep services off " + r.Name + " until it is undrained", Who: []string{r.Name}})
	for i := range p.Steps {
		p.Steps[i].N, p.Steps[i].Of = i+1, len(p.Steps)
	}
	return p
}

// leaving names the services that are active on a node, and who would take each of them. A node that has just been started has a moment to say that it can.
func (b *Handlers) leaving(ctx context.Context, name string, p api.Progress) ([]leaver, error) {
	out, err := commit.Persist(ctx, p, func() ([]leaver, error) { return b.leavingNow(name) })
	if errors.As(err, new(*plan.Refusal)) {
		err = nil // it has not
	}
	return out, err
}

// leavingNow answers with the refusal beside what leaves where that may be another one in a moment.
func (b *Handlers) leavingNow(name string) ([]leaver, error) {
	var out []leaver
	var soon *plan.Refusal
	c := b.Cluster.DetailAll()
	m := c.State().MemberByName(name)
	switch {
	case c.Err() != nil:
		return nil, c.Err()
	case m == nil:
		return nil, api.UnknownMember(name)
	case m.Role == cluster.RoleWitness:
		err := &api.Error{Code: api.CodeUsage, What: name + " is a witness", Why: "a witness runs no services, so there is nothing to drain"}
		return nil, err.Offer("to replace the witness,", api.OpMemberReplace.Command(api.MemberRequest{Name: name}))
	}
	view := c.View()
	view.Self = m.No
	for _, s := range requiredFirst(c.State()) {
		if s.Lock.Holder.Node != m.No || s.Stopped {
			continue
		}
		look, ok := c.Look(s.No)
		if !ok || look.Facts.Spec == nil {
			continue
		}
		to, refusal := view.Switchover(look.Facts, "")
		one := leaver{service: s.Name, refusal: refusal}
		switch {
		case refusal == nil && to != nil && look.Facts.Paused && (m.No == c.Self() || c.Alive(m.No)):
			return nil, api.Refusal("cannot move the services off "+name, s.Name+" is paused, so it would stay there", "").
				Offer("first", api.OpResume.Command(api.PauseRequest{Service: s.Name}))
		case refusal == nil && to != nil:
			one.to = to.Name
			view.Expect(s.Name, to.No)
			if i := slices.IndexFunc(view.Others, func(n plan.Neighbour) bool { return n.Name == s.Name }); i >= 0 {
				view.Others[i].Active = to.No // the services that require it follow when it has arrived
			}
		case refusal != nil && refusal.Soon:
			soon = refusal
		}
		out = append(out, one)
	}
	if soon != nil {
		return out, soon
	}
	return out, nil
}

// requiredFirst lists each service after those that it requires.
func requiredFirst(st *state.State) (ordered []*state.Service) {
	seen := map[string]bool{}
	var add func(name string)
	add = func(name string) {
		s, spec := st.ServiceByName(name), st.Compiled().Service(name)
		if seen[name] || s == nil || spec == nil {
			return
		}
		seen[name] = true
		for _, required := range spec.Requires {
			add(required)
		}
		ordered = append(ordered, s)
	}
	for i := range st.Services {
		add(st.Services[i].Name)
	}
	return ordered
}
