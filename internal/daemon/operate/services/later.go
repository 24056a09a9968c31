package services

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/forecast"
	"github.com/hanode/hanode/failover/plan"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/inventory"
	"github.com/hanode/hanode/internal/daemon/moves"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

// What an operator wants of a service at a time, or for a time.

// farthest is how far ahead a switchover can be arranged.
const farthest = 366 * 24 * time.Hour

// later carries out the actions of a ServiceRequest that are about another time than now.
func (b *Handlers) later(ctx context.Context, r api.ServiceRequest, p api.Progress) (*api.Outcome, error) {
	if err := b.Commits.CheckBase(ctx, r.Order); err != nil {
		return nil, err
	}
	m := b.moving(r.Service, "")
	switch {
	case m.No == 0:
		return nil, api.NoService(r.Service)
	case m.Everywhere:
		return nil, api.Errorf(api.CodeUsage, "%s runs on all of its nodes; to change them, run hanode spec edit", r.Service)
	case r.Node != "" && !slices.Contains(m.Nodes, r.Node):
		return nil, api.Errorf(api.CodeNotFound, "%s is not a node of %s; choose one of %s", r.Node, r.Service, strings.Join(m.Nodes, ", "))
	}
	switch r.Action {
	case api.ActionAvoid:
		return b.avoid(ctx, r, m, p)
	case api.ActionAllow:
		return b.done(ctx, r, oneStep("allow "+r.Service+" to run on "+cmp.Or(r.Node, "any of its nodes")), r.Service+" may run on any of its nodes", &state.Command{Avoid: &state.Avoid{Service: r.Service, Node: r.Node, Who: r.Who, Clear: true}})
	case api.ActionMoveAt:
		return b.arrange(ctx, r, m)
	}
	a := b.arranged(r.Service)
	if a == nil {
		return nil, api.Errorf(api.CodeNotFound, "no switchover of %s is scheduled", r.Service)
	}
	return b.done(ctx, r, oneStep("cancel the switchover of "+r.Service+" at "+clockTime(a.At)), "the switchover of "+r.Service+" at "+clockTime(a.At)+" is canceled", &state.Command{Appointment: &state.Appointment{Service: r.Service, At: a.At}})
}

func clockTime(ms int64) string { return time.UnixMilli(ms).Format("2006-01-02 15:04") }

func (b *Handlers) arranged(service string) *state.Appointment {
	if s := b.Cluster.Snapshot().State().ServiceByName(service); s != nil {
		return s.Appointment
	}
	return nil
}

// oneStep is the plan of a command that does one thing.
func oneStep(text string) *api.Plan {
	return &api.Plan{Order: text, Steps: []api.Step{{N: 1, Of: 1, Text: text}}}
}

// done shows the plan, or has the command committed.
func (b *Handlers) done(ctx context.Context, r api.ServiceRequest, steps *api.Plan, text string, cmd *state.Command) (*api.Outcome, error) {
	if r.Plan {
		steps.Risk = cmp.Or(steps.Risk, api.NoReplicaAffected)
		return &api.Outcome{Service: r.Service, Plan: b.Commits.Based(steps)}, nil
	}
	if _, err := b.Commits.Commit(ctx, commit.Signed(r.Order, cmd)); err != nil {
		return nil, err
	}
	return &api.Outcome{Service: r.Service, Text: text, Next: []string{"hanode status"}, OutageMs: api.Ms(-time.Millisecond), ReadyMs: api.Ms(-time.Millisecond)}, nil
}

// avoid keeps a service off a node, and returns when it is not active there.
func (b *Handlers) avoid(ctx context.Context, r api.ServiceRequest, m moving, p api.Progress) (*api.Outcome, error) {
	var left []string
	c := b.Cluster.Snapshot()
	s := c.State().ServiceByName(r.Service)
	if s == nil {
		return nil, cmp.Or(c.Err(), api.NoService(r.Service))
	}
	off := c.State().Avoids(s, time.Now().UnixMilli())
	for _, n := range m.Nodes {
		if o := c.State().MemberByName(n); n != r.Node && o != nil && !off.Has(o.No) {
			left = append(left, n)
		}
	}
	there := m.Holder != nil && m.Holder.Name == r.Node && !m.Stopped
	switch {
	case r.Node == "":
		return nil, api.Errorf(api.CodeUsage, "specify the node that %s should avoid with --node NODE", r.Service)
	case len(left) == 0:
		return nil, api.Refusal("refused to keep "+r.Service+" off "+r.Node, "no node would be left to run it", "to stop it instead, run hanode service stop "+r.Service)
	case there && m.refusal != nil:
		if err := b.Commits.NoQuorum(); err != nil {
			return nil, err
		}
		return nil, api.Refusal("refused to keep "+r.Service+" off "+r.Node, "it is active on that node and cannot move: "+m.refusal.Why, m.refusal.Do)
	case there && s.PausedUntil > time.Now().UnixMilli():
		return nil, api.Refusal("refused to keep "+r.Service+" off "+r.Node, "it is paused, so it would stay on that node", "").
			Offer("first", api.OpResume.Command(api.PauseRequest{Service: r.Service}))
	}
	until, where := int64(0), r.Node
	if r.ForMs > 0 {
		until = time.Now().Add(r.ForMs.D()).UnixMilli()
		where += " until " + clockTime(until)
	}
	text, steps := r.Service+" is set to avoid "+where, &api.Plan{Order: "keep " + r.Service + " off " + where}
	if there {
		took := AddOutage(steps, r.Service, forecast.Of(b.History(), r.Service, forecast.Switchover))
		steps.Steps = []api.Step{{N: 1, Of: 2, Text: "move " + r.Service + " to " + m.to.Name, Who: []string{r.Node, m.to.Name}, TookMs: took}}
		warnings, err := b.verifyTarget(ctx, "move", api.MoveRequest{Order: r.Order, Service: r.Service}, m, p)
		if err != nil {
			return nil, err
		}
		steps.Warnings = append(steps.Warnings, warnings...)
		if r.Plan {
			steps.Risk = b.Replicas.MoveRisk(ctx, inventory.Move{Service: r.Service, From: r.Node, To: m.to.Name})
		}
	}
	steps.Steps = append(steps.Steps, api.Step{N: len(steps.Steps) + 1, Of: len(steps.Steps) + 1, Text: steps.Order})
	if len(left) == 1 {
		steps.Warnings = append(steps.Warnings, "only "+left[0]+" is left to run "+r.Service+", so no failover is possible during that time")
	}
	out, err := b.done(ctx, r, steps, text, &state.Command{Avoid: &state.Avoid{Service: r.Service, Node: r.Node, Until: until, Who: r.Who}})
	if err != nil || r.Plan || !there {
		return out, err
	}
	return out, b.Reporter.UntilService(ctx, r.Service, p, func(s *api.Service) bool { return s.Active != "" && s.Active != r.Node })
}

// arrange notes a switchover for a time. It goes to a node by name, so that a move in between does not turn it round.
func (b *Handlers) arrange(ctx context.Context, r api.ServiceRequest, m moving) (*api.Outcome, error) {
	to, ahead := r.Node, time.Until(r.At.Time)
	for _, n := range m.Nodes {
		if to == "" && m.to != nil {
			to = m.to.Name
		} else if to == "" && m.Holder != nil && n != m.Holder.Name {
			to = n
		}
	}
	switch {
	case ahead <= 0 || ahead > farthest:
		return nil, api.Errorf(api.CodeUsage, "%s is in the past or more than a year ahead; choose another time", r.At.Format("2006-01-02 15:04"))
	case to == "":
		return nil, api.Refusal("switchover refused", r.Service+" has no other node", "hanode status")
	case m.Holder != nil && m.Holder.Name == to:
		return nil, api.Refusal("switchover of "+r.Service+" to "+to+" refused", to+" is already the active node", "specify the target node with --to NODE")
	}
	at := r.At.UnixMilli()
	text := fmt.Sprintf("%s will be switched over to %s at %s", r.Service, to, clockTime(at))
	steps := oneStep(fmt.Sprintf("schedule a switchover of %s to %s for %s", r.Service, to, clockTime(at)))
	AddOutage(steps, r.Service, forecast.Of(b.History(), r.Service, forecast.Switchover))
	return b.done(ctx, r, steps, text,
		&state.Command{Appointment: &state.Appointment{Service: r.Service, At: at, To: to, Who: r.Who, Reason: r.Reason}})
}

// KeepAppointments carries out switchovers that were arranged for a time, until ctx ends: those of services that are active here. While none is arranged it sleeps.
func (b *Handlers) KeepAppointments(ctx context.Context) {
	var confirming sync.WaitGroup
	defer confirming.Wait()
	for ctx.Err() == nil {
		var all []state.Appointment
		snapshot.IdleUnless(ctx, b.News, func() bool {
			all = b.appointments()
			return len(all) > 0
		})
		for _, a := range all {
			b.keep(ctx, a, &confirming)
		}
		select {
		case <-ctx.Done():
		case <-time.After(time.Second):
		}
	}
}

// appointments are those that nobody has kept or missed yet.
func (b *Handlers) appointments() []state.Appointment {
	var out []state.Appointment
	c := b.Cluster.Snapshot()
	for i := range c.State().Services {
		if a := c.State().Services[i].Appointment; a != nil && a.Missed == "" {
			out = append(out, *a)
		}
	}
	return out
}

func (b *Handlers) keep(ctx context.Context, a state.Appointment, confirming *sync.WaitGroup) {
	m := b.moving(a.Service, a.To)
	active := ""
	if m.Heard && m.Holder != nil {
		active = m.Holder.Name
	}
	if m.No == 0 || active != "" && !m.Here {
		return // it is the active's business; of one that nobody has, everybody says what became of it, and the first word counts
	}
	end := func(missed string) {
		_, err := b.Commits.Commit(ctx, &state.Command{Who: "policy", Appointment: &state.Appointment{Service: a.Service, At: a.At, Missed: missed}})
		if e := (*api.Error)(nil); errors.As(err, &e) && e.Code != api.CodeRefused { // refused: another node has noted it
			b.Log.Warn("cannot record the result of a scheduled switchover yet", "service", a.Service, "err", err)
		}
	}
	late := time.Since(time.UnixMilli(a.At))
	switch plan.ArrangedSwitchover(late, active, a.To) {
	case plan.ArrangedDone:
		end("")
	case plan.ArrangedGone:
		why := "no active node was available at the scheduled time"
		if m.refusal != nil {
			why = m.refusal.Why
		} else if _, err := b.verifyTarget(ctx, "switchover", api.MoveRequest{Service: a.Service}, m, nil); err != nil {
			why = cmp.Or(api.AsError(err).Why, why)
		}
		end(why)
	case plan.ArrangedNow:
		if m.refusal != nil {
			return // it may be taken in a moment
		}
		reason := "scheduled for " + clockTime(a.At)
		if a.Reason != "" {
			reason += ": " + a.Reason
		}
		o := api.Order{Who: a.Who, Reason: reason}
		c := b.Begin(ctx, o, moves.Change{Kind: "switchover", Service: a.Service})
		_, err := b.move(ctx, "switchover", api.MoveRequest{Order: o, Service: a.Service, To: a.To}, nil)
		if err != nil && api.AsError(err).Code == api.CodeRefused {
			c.End()
			return
		}
		defer confirming.Go(func() { c.ConfirmUnattended(ctx) })
		if err != nil && ctx.Err() == nil {
			end(err.Error())
			return
		}
		end("")
	}
}
