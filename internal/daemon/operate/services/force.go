package services

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/claim"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/internal/daemon/admit"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/inventory"
	"github.com/hanode/hanode/replication/loss"
)

// forceGrace is how long the target of a forced failover may still report the failure that made it necessary.
const forceGrace = 10 * time.Second

// Force gives a service to a node although the group may not: because the witness was lost and the active may be going on alone, or is
// off. If the old active still runs, two serve: that is the operator's risk, who has typed that it is off.
func (b *Handlers) Force(ctx context.Context, r api.ForceRequest, p api.Progress) (*api.Outcome, error) {
	if c := b.Cluster.Snapshot(); c.Err() == nil && !c.Joined() {
		return nil, admit.NotJoined(c)
	}
	if err := b.Commits.HeldHere("force", r.Service); err != nil {
		return nil, err
	}
	if r.Base != 0 {
		if err := b.Commits.CheckBaseOf(ctx, r.Order, r.Service); err != nil {
			return nil, err
		}
	}
	c := b.Cluster.Detail(r.Service) // before the inventory, so that the log refuses the grant if the service has moved since
	inv := b.Replicas.Inventory(ctx, r.Service)
	cmd, err := admit.Force(c, inv, r)
	if err != nil {
		return nil, err
	}
	what, s := admit.ForceRefused(r), c.State().ServiceByName(r.Service)
	var old string // "": no node holds the service
	if s.Lock.Holder.Node != 0 {
		old = c.State().MemberName(s.Lock.Holder.Node)
	}
	plan := forcePlan(&r, old, forceRisk(c.State(), s, cmd.To.Node, time.Now()), inv)
	if r.Plan {
		plan.Warnings = append(plan.Warnings, b.newerReplica(ctx, &r, old, inv)...)
		return &api.Outcome{Service: r.Service, Plan: b.Commits.Based(plan)}, nil
	}
	if cmd.Off && !r.AcceptLoss {
		return nil, api.Refusal(what, "the potential data loss was not accepted", "").Offer("to accept it,", admit.ForceCommand(r.Service, r.To, old))
	}
	if !cmd.Off {
		return nil, api.Refusal(what, "you have not confirmed that "+old+" is powered off", "make sure that it is powered off, then confirm this at the prompt or with --accept-loss and --i-have-verified-off")
	}
	if riskHasGrown(r.Loses, plan.Risk) {
		return nil, &api.Error{Code: api.CodeMoved, What: what, Do: "review the plan again with --plan",
			Why: "the potential data loss has grown since the plan was made: " + plan.Risk.Text}
	}
	lost, sentence := "writes that only "+old+" has", fmt.Sprintf("%s was forced to %s after %s confirmed that %s is powered off", r.Service, r.To, r.Who, old)
	if old == r.To || old == "" {
		lost, sentence = "writes that are missing on "+r.To, fmt.Sprintf("%s runs %s from its own replica; %s accepted the loss of any missing writes", r.To, r.Service, r.Who)
	}
	if plan.Risk.Verdict == api.RiskLost {
		lost += "; " + plan.Risk.Text
	}
	out, err := b.Commits.Commit(ctx, commit.Signed(r.Order, &state.Command{Force: cmd, Decision: &state.Decision{Kind: "force", Service: r.Service, From: old, To: r.To, EpochFrom: cmd.Epoch,
		OrderedBy: r.Who, Reason: r.Reason, Lost: lost, Sentence: sentence}}))
	if err != nil {
		return nil, err
	}
	text, next := fmt.Sprintf("%s is now assigned to %s, epoch %d", r.Service, r.To, out.Epoch), []string{"hanode status"}
	if target := inv.Find(r.To); s.Lock.Durable {
		text += ". The other nodes keep their data directories as divergent data and clone " + r.To + ", or raise an alarm if they cannot"
	} else if target != nil && target.Distrusted != "" {
		text += ". Its replica was changed outside hanode, so the other replicas stay unchanged until you discard them"
	} else if !plan.Risk.None() && len(inv.Replicas) > 0 {
		text += ". Other replicas save the writes that " + r.To + " is missing as a divergent set. If they cannot, they stay unchanged and raise an alarm"
		next = append(next, "hanode volume divergent list "+r.Service)
	}
	if api.WantsConfirmation(ctx) && !s.Stopped {
		commit.TellStep(p, "%s", text)
		if _, err := b.Mover.Served(ctx, r.Service, "forced failover", forceGrace, p); err != nil {
			return nil, commit.NotYet(err, api.DecisionID(out.Decision))
		}
	}
	return &api.Outcome{Service: r.Service, From: old, To: r.To, Epoch: uint64(out.Epoch), Decision: api.DecisionID(out.Decision), OutageMs: api.Ms(-time.Millisecond), ReadyMs: api.Ms(-time.Millisecond),
		Text: text, Next: next}, nil
}

// riskHasGrown reports whether more is at risk than the operator has accepted. A request without a risk accepts any.
// The age does not count, because it grows while the operator reads the plan.
func riskHasGrown(accepted, now api.Risk) bool {
	return accepted != (api.Risk{}) && (now.Operations > accepted.Operations || now.Unknown && !accepted.Unknown)
}

// forcePlan states what a forced grant loses. old is the node that holds the
// service, if any. logged is what the log alone can say.
func forcePlan(r *api.ForceRequest, old string, logged api.Risk, inv loss.Inventory) *api.Plan {
	plan := &api.Plan{Order: fmt.Sprintf("forced failover of %s to %s", r.Service, r.To), OutageMs: api.NotKnown, Steps: []api.Step{{N: 1, Of: 1, Text: "promote " + r.To + " to run " + r.Service + " from its current data"}}}
	var notes []string
	if old == r.To {
		logged = api.Risk{Unknown: true}
		notes = append(notes, "any writes that are missing on "+r.To+" are lost")
	} else if old != "" {
		plan.Order, plan.VerifiedOff = fmt.Sprintf("forced failover of %s, %s to %s", r.Service, old, r.To), []string{old}
		plan.Steps[0].Text = "assign " + r.Service + " to " + r.To + " without confirmation from " + old
		notes = append(notes, "if "+old+" is still running, this causes split brain")
	}
	plan.Risk = logged
	p := inventory.PromotionOf(inv, r.To)
	// If no other replica has more, the writes that the log fears for may be gone already.
	if len(inv.Replicas) > 0 && (!p.Safe() || logged.None()) {
		plan.Risk = inventory.RiskOf(p.Answer)
		plan.Risk.AgeMs, plan.Risk.Unknown = logged.AgeMs, plan.Risk.Unknown || logged.Unknown
		notes = slices.Insert(notes, 0, plan.Risk.Text)
		if off := inv.Find(old); p.Verdict == loss.Lost && off != nil && !off.Reachable {
			notes = slices.Insert(notes, 1, old+" is unreachable and may have more writes")
		}
		if logged.AgeMs > 0 {
			notes = slices.Insert(notes, 1, fmt.Sprintf("%s has been out of sync for up to %s", r.To, human.Duration(logged.AgeMs.D())))
		}
	}
	if n := len(notes) - 1; plan.Risk.None() && len(plan.VerifiedOff) > 0 { // the danger comes first, not the word "nothing"
		plan.Risk.Verdict, notes = cmp.Or(plan.Risk.Verdict, plan.Risk.Text), []string{notes[n], "otherwise " + plan.Risk.Text}
	}
	plan.Risk.Text = cmp.Or(strings.Join(notes, "; "), plan.Risk.Text)
	if target := inv.Find(r.To); target != nil && target.Distrusted != "" {
		why, others := target.Distrusted, "they stay unchanged until you discard them"
		if target.Native {
			why, _, _ = strings.Cut(why, ". ") // its remedy is this command
			others = "their nodes keep it as divergent data before they clone " + r.To
		}
		plan.Warnings = append(plan.Warnings, "the replica on "+r.To+" is not trusted, because "+why+". The service continues without the data of the other replicas, but "+others)
	}
	return plan
}

// newerReplica warns about a replica that is newer than the target's, and says how to continue from it.
func (b *Handlers) newerReplica(ctx context.Context, r *api.ForceRequest, old string, inv loss.Inventory) []string {
	p := inventory.PromotionOf(inv, r.To)
	if p.Newer == nil {
		return nil
	}
	instead := api.OpSiteSwitchover.Command(api.SiteMoveRequest{Service: r.Service, To: p.Newer.Site, AcceptLoss: true})
	if p.Newer.Site == p.Target.Site {
		instead = admit.ForceCommand(r.Service, p.Newer.Node, old)
	}
	return []string{p.NewerNote("cancel this command and " + b.Admission.Advise(ctx, instead))}
}

// forceRisk says what a forced grant may lose. How much that is only the old active could say, and it cannot be asked: the log knows no more than since when
// the target need not hold everything. One that was rebooted since may have lost what was not synced. While the active goes on without the witness even a target in sync
// proves nothing, because it may have gone on alone.
func forceRisk(st *state.State, s *state.Service, to cluster.MemberNo, now time.Time) (r api.Risk) {
	if spec := st.Compiled(); spec != nil && (claim.ReplicatesItself(spec.Service(s.Name)) || s.Lock.Durable && spec.Service(s.Name).Replication.Async()) {
		return api.Risk{Unknown: true}
	}
	may := s.Lock.MayHold(&st.Group, lock.Holder{Node: to, Inc: st.Group.Admission(to).Inc})
	target := claim.Target{NoVolumes: claim.Current(!s.Lock.Data), HasLastWrite: claim.Current(may == lock.Accepted && !s.Lock.Sticky)}
	if c := target.Risk(); c.None() {
		return api.RiskOf(c)
	}
	r.Unknown = true
	for i := len(st.Decisions) - 1; i >= 0; i-- {
		d := &st.Decisions[i]
		if d.Service != s.Name {
			continue
		}
		if d.Kind == "in-sync" {
			break
		}
		r.AgeMs = api.Ms(now.Sub(time.UnixMilli(d.At)))
	}
	return r
}
