package services

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/claim"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/forecast"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/admit"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/local"
	"github.com/hanode/hanode/internal/daemon/moves"
)

// Service starts, stops, restarts or clears a service, and returns when that is done.
func (b *Handlers) Service(ctx context.Context, r api.ServiceRequest, p api.Progress) (*api.Outcome, error) {
	if members := b.namedGroup(r); members != nil {
		return b.group(ctx, r, members, p)
	}
	if r.WholeGroup && b.Cluster.Snapshot().Tenant(r.Service).No != 0 {
		return nil, api.Errorf(api.CodeUsage, "%s is not in a group; run the command without --group", r.Service)
	}
	return b.oneService(ctx, r, p)
}

// wants are the words of the log for the actions.
var wants = map[string]string{api.ActionStart: "run", api.ActionStop: "stop", api.ActionRestart: "restart", api.ActionClear: "clear"}

func (b *Handlers) oneService(ctx context.Context, r api.ServiceRequest, p api.Progress) (*api.Outcome, error) {
	switch r.Action {
	case api.ActionAvoid, api.ActionAllow, api.ActionMoveAt, api.ActionMoveCancel:
		return b.later(ctx, r, p)
	}
	want := wants[r.Action]
	if err := b.Commits.HeldHere(r.Action, r.Service); err != nil {
		if r.Action == api.ActionClear || r.Action == api.ActionStart && b.Cluster.Snapshot().Tenant(r.Service).Stopped {
			return b.Desire(ctx, r.Order, r.Service, want, 0) // so that it can come back
		}
		return nil, err
	}
	if r.Action == api.ActionRestart && !r.Plan {
		return b.restart(ctx, r, p)
	}
	out, err := b.Desire(ctx, r.Order, r.Service, want, 0)
	if err != nil || r.Plan {
		return out, err
	}
	return b.awaitAction(ctx, r, out, p)
}

// awaitAction waits for the effect of a recorded action, and completes its outcome.
func (b *Handlers) awaitAction(ctx context.Context, r api.ServiceRequest, out *api.Outcome, p api.Progress) (_ *api.Outcome, err error) {
	switch r.Action {
	case api.ActionStop:
		if err = b.stopped(ctx, r.Service, out.Decision, p); err == nil {
			err = b.awaitRelease(ctx, r.Service, p)
		}
		out.Text, out.Next = r.Service+" is stopped on all nodes", []string{"hanode service start " + r.Service}
	case api.ActionStart:
		var now *api.Service
		if now, err = b.Mover.Served(ctx, r.Service, "start", 0, p); err == nil {
			out.Text, out.To = fmt.Sprintf("%s is active on %s", r.Service, now.Active), now.Active
			if now.Run == "everywhere" {
				out.Text = r.Service + " is running on at least one node"
			}
			out.Text = moves.WithNotes(out.Text, b.Mover.CheckNotes(ctx, r.Service)...)
		}
	default:
		out.Text = r.Service + " is cleared: its failures and its failover count are reset"
	}
	return out, commit.NotYet(err, out.Decision)
}

// restart is carried out by the active, which alone knows when its processes run again.
func (b *Handlers) restart(ctx context.Context, r api.ServiceRequest, p api.Progress) (*api.Outcome, error) {
	switch t := b.Cluster.Snapshot().Tenant(r.Service); {
	case t.No == 0:
		return nil, api.NoService(r.Service)
	case t.Everywhere && t.Stopped:
		return nil, api.Refusal("restart of "+r.Service+" refused", "the service is stopped", "hanode service start "+r.Service)
	case t.Everywhere:
		if r.Via == "" { // only once, because the restarts can change the base
			if err := b.Commits.CheckBase(ctx, r.Order); err != nil {
				return nil, err
			}
		}
		return b.restartEverywhere(ctx, r, p)
	case t.Stopped || !t.Heard:
		return nil, api.Refusal("restart of "+r.Service+" refused", "the service has no active node, or its active node is unreachable", "hanode explain "+r.Service)
	case !t.Here && r.Via == "":
		c := b.Peers.Forward(t.Holder)
		defer c.Close()
		return api.OpService.Call(ctx, c, r, p)
	}
	s, err := commit.Persist(ctx, p, func() (local.Service, error) {
		if b.Local.BeingMade(r.Service) {
			return nil, decide.ErrMadeAnew
		}
		return b.Local.Service(r.Service), nil
	})
	if s == nil {
		b.Local.Retry() // it is tried at once
		return nil, &api.Error{Code: api.CodeFailed, What: r.Service + " cannot run on " + b.Self, Why: cmp.Or(b.Local.Unmade(r.Service), cmp.Or(err, decide.ErrMadeAnew).Error()),
			Do: "fix the cause; hanode retries automatically. See hanode status"}
	}
	before := s.RestartsDone()
	out, err := b.Desire(ctx, r.Order, r.Service, "restart", 0)
	if err != nil {
		return nil, err
	}
	self := b.Self
	err = b.Reporter.UntilService(ctx, r.Service, p, func(st *api.Service) bool { return s.RestartsDone() > before || st.Active != self })
	if err != nil {
		return nil, commit.NotYet(err, out.Decision)
	}
	now, err := b.Mover.Served(ctx, r.Service, "restart", 0, p)
	if err != nil {
		return nil, commit.NotYet(err, out.Decision)
	}
	notes := append(b.Mover.CheckNotes(ctx, r.Service), moves.RestartLoss(b.Cluster.Snapshot().State().Compiled().Service(r.Service))...)
	if now.Active != self {
		notes = append(notes, "the service has since moved to "+now.Active)
	}
	out.Text, out.To = moves.WithNotes(fmt.Sprintf("the processes of %s were restarted on %s", r.Service, self), notes...), now.Active
	return out, nil
}

// stopped waits for the end of a service that a decision has ordered to stop. An active that cannot stop it says so in the log, goes on, and tries again.
func (b *Handlers) stopped(ctx context.Context, service, ordered string, p api.Progress) error {
	var kept *state.Decision
	var unreachable string
	err := b.Reporter.UntilService(ctx, service, p, func(s *api.Service) bool {
		kept = b.restored(service, "stop", ordered)
		c := b.Cluster.Snapshot()
		if rec := c.State().ServiceByName(service); rec != nil && admit.MayRunAlone(c, rec) {
			unreachable = s.PinnedTo
		}
		return s.State == api.StateStopped || kept != nil || unreachable != ""
	})
	if err == nil && unreachable != "" {
		failure := &api.Error{Code: api.CodeFailed, What: service + " may still be running", Why: "it is pinned to " + unreachable + ", which is unreachable and has not received the stop",
			Do: "bring back " + unreachable + ", which then stops it"}
		return failure.Offer("to cancel the stop, so that hanode status shows how to take the service over,", api.OpService.Command(api.ServiceRequest{Action: api.ActionStart, Service: service}))
	}
	if err != nil || kept == nil {
		return err
	}
	return &api.Error{Code: api.CodeFailed, What: service + " could not be stopped yet", Why: kept.Sentence,
		Do: fmt.Sprintf("fix the cause on %s; hanode retries automatically. To cancel the stop, run hanode service start %s", kept.From, service)}
}

// restored is the decision by which a planned move of a service was given up since another decision; nil: there is none.
func (b *Handlers) restored(service, kind, since string) *state.Decision {
	after, err := strconv.ParseUint(strings.TrimPrefix(since, "D-"), 10, 64)
	if err != nil {
		return nil
	}
	all := b.Cluster.Snapshot().State().Decisions
	for i := len(all) - 1; i >= 0 && all[i].ID > after; i-- {
		if d := &all[i]; d.Service == service && d.Kind == kind && d.Outcome == "restored" {
			return d
		}
	}
	return nil
}

// restartEverywhere restarts the processes node by node: the next one begins when the one before is well again.
func (b *Handlers) restartEverywhere(ctx context.Context, r api.ServiceRequest, p api.Progress) (*api.Outcome, error) {
	self := b.Self
	c := b.Cluster.Detail(r.Service)
	barred := c.Barred(c.Tenant(r.Service).No)
	if s := b.Local.Service(r.Service); s != nil && barred == "" {
		before := s.RestartsDone()
		if p != nil {
			p(api.Step{Text: "restarting " + r.Service + " on " + self, State: "running"})
		}
		s.OrderRestart(decide.Restart{Why: "requested by " + r.Who, Ordered: true})
		spec, notReadyAt := c.State().Compiled().Service(r.Service), time.Now()
		if err := b.Reporter.Until(ctx, b.Reporter.Patience(r.Service), nil, func(*api.Status) (bool, string) {
			settled := s.RestartsDone() > before && s.IsSettled()
			if !settled {
				notReadyAt = time.Now()
			}
			tested := spec != nil && forecast.ProvesReadiness(spec) && b.Mover.PausedChecks(r.Service) == nil
			served := claim.Serving{Ready: claim.Current(settled), Tested: claim.Current(tested), ReadyFor: time.Since(notReadyAt)}.Success()
			return served.Holds() || settled && s.WhyUnwell() != "", r.Service + " is not healthy on " + self + " yet"
		}); err != nil {
			return nil, err
		}
		if why := s.WhyUnwell(); why != "" {
			return nil, &api.Error{Code: api.CodeFailed, What: r.Service + " is not running on " + self + " after the restart, so the remaining nodes were not restarted", Why: why, Do: "hanode status"}
		}
	}
	if r.Via != "" {
		return &api.Outcome{Service: r.Service, To: self, Text: "restarted on " + self}, nil
	}
	for _, m := range b.Peers.OtherNodes() {
		cl := b.Peers.Forward(&m)
		_, err := api.OpService.Call(ctx, cl, r, p)
		cl.Close()
		if err != nil {
			return nil, err
		}
	}
	return b.Commits.CommitOne(ctx, api.Order{Who: r.Who, Reason: r.Reason}, "restart", "restart "+r.Service, fmt.Sprintf("%s was restarted one node at a time by %s", r.Service, r.Who), r.Service+" was restarted on all nodes, one at a time", &state.Command{})
}

// desirePlan is what stop, restart and the like do with a service that is served by on, if by anybody.
func desirePlan(want, service string, on []string) *api.Plan {
	p := &api.Plan{Order: verbOf(want) + " " + service, Steps: []api.Step{{N: 1, Of: 1, Text: verbOf(want) + " " + service, Who: on}}, Risk: api.NoReplicaAffected}
	if len(on) > 0 && want == "stop" {
		p.OutageMs = api.NotKnown
	}
	return p
}

// verbOf is the command for a desired state.
func verbOf(want string) string {
	if want == "run" {
		return "start"
	}
	return want
}

// recorded says that the log has a desired state for one or more services.
func recorded(want, services string) string {
	switch want {
	case "pause":
		return "automatic actions are paused for " + services
	case "resume":
		return "automatic actions are resumed for " + services
	}
	return fmt.Sprintf("the request to %s %s was recorded", verbOf(want), services)
}

func (b *Handlers) Desire(ctx context.Context, o api.Order, service, want string, until int64) (*api.Outcome, error) {
	if want == "" {
		return nil, api.Errorf(api.CodeUsage, "unknown action for service %s; choose start, stop, restart or clear", service)
	}
	only := ""
	if want == "pause" || want == "resume" { // a start or a stop may depend on the rest of a group
		only = service
	}
	if err := b.Commits.CheckBaseOf(ctx, o, only); err != nil {
		return nil, err
	}
	t := b.Cluster.Snapshot().Tenant(service)
	if t.No == 0 {
		return nil, api.NoService(service)
	}
	if want == "run" {
		if err := b.checkRestored(ctx, service); err != nil {
			return nil, err
		}
	}
	var on []string // who serves it
	switch {
	case t.Stopped:
	case t.Everywhere:
		on = t.Nodes
	case t.Holder != nil:
		on = []string{t.Name()}
	}
	readmitted := ""
	if want == "clear" {
		readmitted = b.excludedFrom(service)
	}
	if o.Plan {
		if err := b.Commits.NoQuorum(); err != nil {
			return nil, err
		}
		plan := desirePlan(want, service, on)
		if readmitted != "" {
			plan.Risk, plan.Discard = api.Risk{Unknown: true, Verdict: api.RiskUnknown, Text: readmissionRisk(service, readmitted)}, []string{service}
			plan.Warnings = []string{"to readmit " + readmitted + " anyway, add --discard " + service}
		}
		if want == "restart" && t.Everywhere {
			plan.Warnings = b.dependentsMove(service)
		}
		if want == "run" {
			addRestoreRisk(plan, b.Cluster.Snapshot().State(), service)
		}
		if want == "stop" {
			plan.Warnings = append(b.Replicas.StopWarnings(ctx, service), b.readersFail(service)...)
		}
		if (want == "stop" || want == "restart") && len(on) > 0 {
			AddStopRisk(plan, b.Cluster.Snapshot().State().Compiled().Service(service))
		}
		if want == "restart" && len(on) > 0 {
			plan.ExpectedMs = AddOutage(plan, service, forecast.Of(b.History(), service, forecast.Restart))
		}
		return &api.Outcome{Service: service, Plan: b.Commits.Based(plan)}, nil
	}
	if readmitted != "" && !slices.Contains(o.Discard, service) {
		return nil, api.Refusal("clear of "+service+" refused", readmissionRisk(service, readmitted),
			"restore the connection, and the exclusion ends automatically. If the other nodes are permanently lost, add --discard "+service)
	}
	cmd := commit.Signed(o, &state.Command{Desired: &state.Desired{Service: service, Want: want, Until: until},
		Decision: &state.Decision{Kind: want, Service: service, From: t.Name(), OrderedBy: o.Who, Reason: o.Reason, Outcome: "done",
			Sentence: fmt.Sprintf("%s asked to %s %s", o.Who, verbOf(want), service)}})
	out, err := b.Commits.Commit(ctx, cmd)
	if err != nil {
		return nil, err
	}
	return &api.Outcome{Service: service, Decision: api.DecisionID(out.Decision), Text: recorded(want, service), Next: []string{"hanode status"}}, nil
}
