package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/plan"
	"github.com/hanode/hanode/internal/api"
)

// Service starts, stops, restarts or clears a service, and returns when that is done.
func (b services) Service(ctx context.Context, r api.ServiceRequest, p api.Progress) (*api.Outcome, error) {
	switch r.Action {
	case api.ActionAvoid, api.ActionAllow, api.ActionMoveAt, api.ActionMoveCancel:
		return b.later(ctx, r, p)
	}
	want := map[string]string{api.ActionStart: "run", api.ActionStop: "stop", api.ActionRestart: "restart", api.ActionClear: "clear"}[r.Action]
	if err := b.heldHere(r.Action, r.Service); err != nil {
		if r.Action == api.ActionClear || r.Action == api.ActionStart && b.tenantOf(r.Service).stopped {
			return b.desire(ctx, r.Order, r.Service, want, 0) // so that it can come back
		}
		return nil, err
	}
	if r.Action == api.ActionRestart && !r.Plan {
		return b.restart(ctx, r, p)
	}
	out, err := b.desire(ctx, r.Order, r.Service, want, 0)
	if err != nil || r.Plan {
		return out, err
	}
	switch r.Action {
	case api.ActionStop:
		err = b.stopped(ctx, r.Service, out.Decision, p)
		out.Text, out.Next = r.Service+" is stopped on all nodes", []string{"hanode service start " + r.Service}
	case api.ActionStart:
		var now *api.Service
		if now, err = b.settled(ctx, r.Service, 0, p); err == nil {
			out.Text, out.To = fmt.Sprintf("%s is active on %s", r.Service, now.Active), now.Active
			err = notRunning(now, "start")
		}
	default:
		out.Text = r.Service + " is no longer held; its failures are forgotten"
	}
	return out, notYet(err, out.Decision)
}

// restart is carried out by the active, which alone knows when its processes run again.
func (b services) restart(ctx context.Context, r api.ServiceRequest, p api.Progress) (*api.Outcome, error) {
	switch t := b.tenantOf(r.Service); {
	case t.no == 0:
		return nil, noService(r.Service)
	case t.everywhere:
		return b.restartEverywhere(ctx, r, p)
	case t.stopped || !t.heard:
		return nil, api.Refusal("restart of "+r.Service+" refused", "nobody is active, or the active is not heard", "hanode explain "+r.Service)
	case !t.here && r.Via == "":
		c := b.forward(t.holder)
		defer c.Close()
		return c.Service(ctx, r, p)
	}
	s, err := persist(ctx, p, func() (Service, error) {
		if b.cfg.Services.BeingMade(r.Service) {
			return nil, decide.ErrMadeAnew
		}
		return b.cfg.Services.Service(r.Service), nil
	})
	if s == nil {
		b.cfg.Services.Retry() // it is tried at once
		return nil, &api.Error{Code: api.CodeFailed, What: r.Service + " cannot run on " + b.self, Why: cmp.Or(b.cfg.Services.Unmade(r.Service), cmp.Or(err, decide.ErrMadeAnew).Error()),
			Do: "mend that; it is tried again by itself: hanode status"}
	}
	before := s.RestartsDone()
	out, err := b.desire(ctx, r.Order, r.Service, "restart", 0)
	if err != nil {
		return nil, err
	}
	self := b.self
	err = b.untilService(ctx, r.Service, p, func(st *api.Service) bool { return s.RestartsDone() > before || st.Active != self })
	var now *api.Service
	if err == nil {
		now, err = b.settled(ctx, r.Service, 0, p)
	}
	out.Text, out.To = fmt.Sprintf("the processes of %s were restarted on %s", r.Service, self), self
	if err == nil {
		err = notRunning(now, "restart")
	}
	return out, notYet(err, out.Decision)
}

// notRunning is the error of an order after which the service does not run.
func notRunning(now *api.Service, order string) error {
	if now.State == api.StateActive {
		return nil
	}
	return &api.Error{Code: api.CodeFailed, What: fmt.Sprintf("%s does not run after the %s: it is %s", now.Name, order, now.State), Why: now.Note, Do: "hanode explain " + now.Name}
}

// notYet says of an order that was given, and is not carried out yet, how it is called.
func notYet(err error, decision string) error {
	var e *api.Error
	if errors.As(err, &e) {
		e.Decision = decision
	}
	return err
}

// stopped waits for the end of a service that a decision has ordered to stop. An active that cannot stop it says so in the log, goes on, and tries again.
func (b services) stopped(ctx context.Context, service, ordered string, p api.Progress) error {
	var kept *state.Decision
	err := b.untilService(ctx, service, p, func(s *api.Service) bool {
		kept = b.restored(service, "stop", ordered)
		return s.State == api.StateStopped || kept != nil
	})
	if err != nil || kept == nil {
		return err
	}
	return &api.Error{Code: api.CodeFailed, What: service + " could not be stopped yet", Why: kept.Sentence,
		Do: fmt.Sprintf("mend that on %s: it is tried again by itself; or let it run: hanode service start %s", kept.From, service)}
}

// restored is the decision by which a planned move of a service was given up since another decision; nil: there is none.
func (b services) restored(service, kind, since string) (out *state.Decision) {
	after, err := strconv.ParseUint(strings.TrimPrefix(since, "D-"), 10, 64)
	if err != nil {
		return nil
	}
	_ = b.m.On(func(c *decide.Core) {
		all := c.State().Decisions
		for i := len(all) - 1; i >= 0 && all[i].ID > after; i-- {
			if d := &all[i]; d.Service == service && d.Kind == kind && d.Outcome == "restored" {
				one := *d
				out = &one
				return
			}
		}
	})
	return out
}

// serviceEverywhere tells of a service that each node of its list runs for itself.
func (b *desk) serviceEverywhere(c *decide.Core, view *plan.View, s *state.Service, f *plan.Service, out *api.Service) {
	var well, ill []string
	for _, name := range f.Spec.Nodes {
		m := c.State().MemberByName(name)
		switch {
		case m == nil:
			ill = append(ill, name+" has not joined")
		case view.Silent(m.No):
			ill = append(ill, name+" is not heard")
		case f.Reports[m.No].Ready && !f.Reports[m.No].Unhealthy:
			well = append(well, name)
		default:
			ill = append(ill, name+" is not well")
		}
	}
	out.Since = api.Time{}
	b.operator(out, s)
	switch {
	case s.Stopped:
		out.State, out.Protection, out.IfActiveFails = api.StateStopped, api.Protected, "-"
		return
	case len(well) == 0:
		out.State, out.Protection, out.IfActiveFails = api.StateFailed, api.Down, api.DownUntil(strings.Join(f.Spec.Nodes, " or "))
	case len(ill) == 0 && len(well) > 1:
		out.State, out.Protection, out.IfActiveFails = api.StateActive, api.Protected, api.OthersGoOn
	default:
		out.State, out.Protection, out.IfActiveFails = api.StateActive, api.Degraded, api.OthersGoOn
		if len(well) == 1 {
			out.IfActiveFails = api.DownUntil(well[0])
		}
		out.ProtectionReasons = append(out.ProtectionReasons, api.ReasonNoStandby)
	}
	if len(ill) > 0 {
		out.Note = strings.Join(ill, "; ")
	}
}

// restartEverywhere restarts the processes node by node: the next one begins when the one before is well again.
func (b services) restartEverywhere(ctx context.Context, r api.ServiceRequest, p api.Progress) (*api.Outcome, error) {
	self := b.self
	if s := b.cfg.Services.Service(r.Service); s != nil {
		before := s.RestartsDone()
		if p != nil {
			p(api.Step{Text: "restarting " + r.Service + " on " + self, State: "running"})
		}
		s.OrderRestart(decide.Restart{Why: "ordered by " + r.Who, Ordered: true})
		if err := b.until(ctx, b.patience(r.Service), nil, func(*api.Status) (bool, string) {
			return s.RestartsDone() > before && s.IsSettled(), r.Service + " is not well on " + self + " yet"
		}); err != nil {
			return nil, err
		}
		if why := s.WhyUnwell(); why != "" {
			return nil, &api.Error{Code: api.CodeFailed, What: r.Service + " does not run on " + self + " after the restart: the other nodes were left alone", Why: why, Do: "hanode status"}
		}
	}
	if r.Via != "" {
		return &api.Outcome{Service: r.Service, To: self, Text: "restarted on " + self}, nil
	}
	for _, m := range b.others() {
		cl := b.forward(&m)
		_, err := cl.Service(ctx, r, p)
		cl.Close()
		if err != nil {
			return nil, err
		}
	}
	return b.one(ctx, api.Order{Who: r.Who, Reason: r.Reason}, "restart", fmt.Sprintf("%s was restarted node by node, ordered by %s", r.Service, r.Who), r.Service+" was restarted on all nodes, one after the other", &state.Command{})
}

// mixed refuses a service whose addresses are announced at different moments: it has one moment.
func mixed(s *cluster.Spec) []spec.Problem {
	var out []spec.Problem
	for i := range s.Services {
		v := s.Services[i].VIPs
		for k := range v {
			if v[k].Announce != v[0].Announce {
				out = append(out, spec.Problem{Service: s.Services[i].Name, Where: "vip " + v[k].Prefix.String(), What: fmt.Sprintf("announce = %q, and the first address of the service says %q", v[k].Announce, v[0].Announce),
					Remedy: "give all addresses of a service the same announce"})
				break
			}
		}
	}
	return out
}
