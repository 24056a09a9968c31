package services

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/plan"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/inventory"
	"github.com/hanode/hanode/internal/daemon/moves"
	"github.com/hanode/hanode/internal/daemon/status"
)

// lost is what an approver is asked about: a service whose active is lost, or unwell for good.
type lost struct {
	epoch     cluster.Epoch
	approvers []string
	holder    string
	alive     bool // the active serves
	unwell    bool // and says that the service is not well
	held      bool
	automatic bool   // its failover does not depend on an operator
	vacant    bool   // no node holds it, so there is no failover to approve
	stale     string // the node that would be promoted, if its data may be outdated
	handsOver bool   // the active node has failed, and hands the service over to that node after an approval
	cacheLost string // why no replica has the writes that were not fsynced; "": one has them
}

func (b *Handlers) lost(service string) (lost, error) {
	var out lost
	c := b.Cluster.Detail(service)
	s := c.State().ServiceByName(service)
	if s == nil {
		return out, api.NoService(service)
	}
	view := c.View()
	sv := status.ServiceStatus(c, view, s)
	look, ok := c.Look(s.No)
	out.epoch, out.holder, out.alive = s.Lock.Epoch, c.State().MemberName(s.Lock.Holder.Node), sv.Active != ""
	out.vacant = s.Lock.Holder.Node == 0
	if s.Lock.AllRebooted(&c.State().Group) {
		out.cacheLost = plan.WhyAllLostWrites(&s.Lock)
	}
	if ok && look.Facts.Spec != nil {
		out.approvers, out.held = look.Facts.Spec.Approvers, look.Facts.Lock.Held
		out.unwell = look.Facts.Reports[s.Lock.Holder.Node].Unhealthy
		if n := look.Outlook.Stale; n != 0 {
			out.stale = c.State().MemberName(n)
		}
		if to := view.StaleSuccessor(look.Facts); to != nil {
			out.stale, out.handsOver = to.Name, true
		}
		out.automatic = !view.NeedsApproval(look.Facts) && !look.Facts.Approved && !look.Facts.Paused && out.stale == ""
	}
	return out, nil
}

// mayApprove says whether an operator is one of the approvers: under the name that asks, or the one that logged in: "root (alice)".
// In "alice (web)", the parenthesis names the web console and not a user.
func mayApprove(approvers []string, who string) bool {
	name, login, _ := strings.Cut(strings.TrimSuffix(who, ")"), " (")
	return len(approvers) == 0 || slices.Contains(approvers, name) || login != "" && login != "web" && slices.Contains(approvers, login)
}

// Approve takes an approver's word on the loss of the present active.
func (b *Handlers) Approve(ctx context.Context, r api.ApproveRequest, p api.Progress) (*api.Outcome, error) {
	l, err := b.lost(r.Service)
	if err := cmp.Or(err, b.Commits.HeldHere("approval", r.Service)); err != nil {
		return nil, err
	}
	verb := map[bool]string{true: "approval", false: "rejection"}[r.Yes] + " of the failover"
	switch {
	case !mayApprove(l.approvers, r.Who):
		return nil, api.Denied(fmt.Sprintf("%s is not an approver of %s (approvers: %s)", r.Who, r.Service, strings.Join(l.approvers, ", ")), "ask one of the approvers to run this command")
	case l.vacant:
		return nil, api.Refusal(verb+" of "+r.Service+" refused", "no node is assigned to "+r.Service+", so no failover is waiting for approval", "hanode explain "+r.Service)
	case l.alive && !l.unwell:
		return nil, api.Refusal(verb+" of "+r.Service+" refused", fmt.Sprintf("no failover is waiting for approval, because %s is active on %s", r.Service, l.holder), "").
			Offer("to move it now,", api.OpSwitchover.Command(api.MoveRequest{Service: r.Service}))
	case l.alive && l.automatic && r.Yes:
		why := fmt.Sprintf("no failover is waiting for approval, because %s has automatic failover. It is unhealthy on %s", r.Service, l.holder)
		if st, err := b.Reporter.Status(ctx, api.StatusQuery{}); err == nil && st.Service(r.Service) != nil { // only its active node knows the cause
			why = strings.TrimSuffix(why+": "+st.Service(r.Service).Note, ": ")
		}
		return nil, api.Refusal(verb+" of "+r.Service+" refused", why, "hanode explain "+r.Service)
	}
	return b.Mover.ConfirmMoves(ctx, moves.KindFailover, api.MoveRequest{Order: r.Order, Service: r.Service}, p, func() ([]*api.Outcome, error) {
		return single(b.word(ctx, r.Order, r.Service, r.Yes, l, p))
	})
}

// word has an approver's word committed, and waits for what follows from a yes.
func (b *Handlers) word(ctx context.Context, o api.Order, service string, yes bool, l lost, p api.Progress) (*api.Outcome, error) {
	began := time.Now()
	sentence := fmt.Sprintf("%s approved the failover of %s from %s", o.Who, service, l.holder)
	text := "the failover of " + service + " is approved"
	if !yes {
		sentence = fmt.Sprintf("%s declined the failover of %s from %s", o.Who, service, l.holder)
		text = fmt.Sprintf("%s will not fail over until an approver approves it, and otherwise waits for %s to return", service, l.holder)
	}
	kind := map[bool]string{true: "approve", false: "decline"}[yes]
	out, err := b.Commits.CommitOne(ctx, o, kind, fmt.Sprintf("%s the failover of %s from %s", kind, service, l.holder), sentence, text,
		&state.Command{Approval: &state.Approval{Service: service, Epoch: l.epoch, Yes: yes, Who: o.Who, At: time.Now().UnixMilli()}})
	if err == nil && o.Plan && yes {
		out.Plan.OutageMs = api.NotKnown
		out.Plan.Risk = b.Replicas.MoveRisk(ctx, inventory.Move{Service: service, From: l.holder})
		if l.cacheLost != "" && out.Plan.Risk.None() {
			out.Plan.Risk = api.Risk{Unknown: true, Verdict: api.RiskUnknown, Text: "writes that were not fsynced may already be lost, because " + l.cacheLost}
		}
		if l.stale != "" {
			out.Plan.Risk = api.Risk{Unknown: true, Verdict: api.RiskUnknown,
				Text: "unknown, because " + l.stale + " is not ready as a standby. Any data that " + service + " replicates itself may be outdated there"}
		}
	}
	if err != nil || o.Plan || !yes {
		return out, err
	}
	if p != nil {
		p(api.Step{Text: text, State: "done"})
	}
	if err := b.Reporter.UntilService(ctx, service, p, func(s *api.Service) bool { return cluster.Epoch(s.Epoch) > l.epoch && s.Active != "" }); err != nil {
		return nil, commit.NotYet(err, out.Decision)
	}
	return b.Mover.AwaitArrival(ctx, moves.Arrival{Service: service, Before: l.epoch, Began: began, Starting: moves.BriefStart}, p)
}

// failoverLost is the order to fail over although the active cannot be asked: it is an approval, and the group takes over by the rules.
// The promotion of a stale standby needs the same approval.
func (b *Handlers) failoverLost(ctx context.Context, r api.MoveRequest, p api.Progress) (*api.Outcome, bool, error) {
	l, err := b.lost(r.Service)
	confirms := l.handsOver && (r.To == "" || r.To == l.stale)
	if err != nil || l.alive && !confirms || l.vacant {
		return nil, false, err
	}
	if !mayApprove(l.approvers, r.Who) {
		return nil, true, api.Denied(fmt.Sprintf("%s is not an approver of %s (approvers: %s)", r.Who, r.Service, strings.Join(l.approvers, ", ")), "ask one of the approvers to run hanode approve "+r.Service)
	}
	if l.held {
		return nil, true, api.Refusal("failover of "+r.Service+" refused", "the service is held because it reached its failover limit", "").
			Offer("to reset the limit,", api.OpService.Command(api.ServiceRequest{Action: api.ActionClear, Service: r.Service}))
	}
	if r.To == l.holder {
		return nil, true, api.Refusal("failover of "+r.Service+" refused", l.holder+" is unreachable", "hanode status")
	}
	if st, err := b.Reporter.Status(ctx, api.StatusQuery{}); err == nil {
		if err := needsForce(st.Service(r.Service)); err != nil {
			return nil, true, err
		}
	}
	out, err := b.word(ctx, r.Order, r.Service, true, l, p)
	return out, true, err
}

// needsForce refuses the failover of a service that only force can start. It would otherwise wait until its timeout.
func needsForce(s *api.Service) error {
	if s == nil || !s.Remedy.Is(api.OpForce.Operation) {
		return nil
	}
	return s.Remedy.Refusal("failover of "+s.Name+" refused", "no reachable node can take over safely")
}
