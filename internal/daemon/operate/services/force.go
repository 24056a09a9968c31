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
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/inventory"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/replication/loss"
)

// Force gives a service to a node although the group may not: because the witness was lost and the active may be going on alone, or is
// off. If the old active still runs, two serve: that is the operator's risk, who has typed that it is off.
func (b *Handlers) Force(ctx context.Context, r api.ForceRequest, _ api.Progress) (*api.Outcome, error) {
	if err := b.Commits.HeldHere("force", r.Service); err != nil {
		return nil, err
	}
	if r.Base != 0 {
		if err := b.Commits.CheckBaseOf(ctx, r.Order, r.Service); err != nil {
			return nil, err
		}
	}
	what := fmt.Sprintf("forced failover of %s to %s refused", r.Service, r.To)
	c := b.Cluster.Detail(r.Service)
	s, to := c.State().ServiceByName(r.Service), c.State().MemberByName(r.To)
	switch {
	case s == nil || to == nil:
		return nil, api.Errorf(api.CodeUsage, "service %s or node %s does not exist; hanode status lists the services and nodes", r.Service, r.To)
	case s.Lock.Holder.Node != 0 && s.Lock.Holder.Node != to.No && (c.Alive(s.Lock.Holder.Node) || s.Lock.Holder.Node == c.Self()):
		holder := c.State().MemberName(s.Lock.Holder.Node)
		if !s.Stopped && !serves(c, s) {
			return nil, api.Refusal(what, holder+" is reachable, so it may still resume the service",
				"follow the remedy in hanode status. If "+holder+" cannot be repaired, power it off and repeat this command on "+r.To)
		}
		return nil, api.Refusal(what, holder+" is active and reachable, so there is no need to force a failover", "hanode switchover "+r.Service+" --to "+r.To)
	case s.Lock.AwaitsFence(to.No):
		unclean := c.State().MemberName(s.Lock.Unclean.Node)
		return nil, api.Refusal(what, "the service requires fencing, and "+unclean+" is not confirmed to be off", "power "+unclean+" off, then run hanode fence confirm "+unclean)
	case s.Lock.Holder.Node == to.No && serves(c, s):
		return nil, api.Refusal(what, r.To+" is already running the service", "hanode status")
	case to.No != c.Self() && !c.Alive(to.No):
		return nil, api.Refusal(what, r.To+" is unreachable. It could not run the service, and forcing it would invalidate all other replicas", "start "+r.To+", or choose a node that hanode status shows as up")
	}
	var old string // "": no node holds the service
	if s.Lock.Holder.Node != 0 {
		old = c.State().MemberName(s.Lock.Holder.Node)
	}
	cmd := &state.ForceGrant{Service: s.No, Loses: r.Loses.Text}
	cmd.Grant = lock.Grant{Epoch: s.Lock.Epoch, To: lock.Holder{Node: to.No, Inc: c.State().Group.Admission(to.No).Inc}, TTL: c.State().Timing().TTL}
	cmd.Off = old == "" || old == r.To || slices.Contains(r.VerifiedOff, old) // nobody but the target has the lease: it may take up what it has refused
	risk := forceRisk(c.State(), s, to.No, time.Now())
	inv := b.Replicas.Inventory(ctx, r.Service)
	if target := inv.Find(r.To); s.AwaitsFirstStart() && target != nil && !target.HasData {
		return nil, api.Refusal(what, r.To+" has no usable data of the service", "run hanode service start "+r.Service+", which says how to provide any missing files")
	}
	if look, _ := c.Look(s.No); look.Facts != nil && look.Facts.Reports[to.No].Replica == cluster.ReplicaFailed {
		if target := inv.Find(r.To); target != nil && !target.Reachable {
			return nil, api.Refusal(what, r.To+" cannot open its replica, and forcing it would invalidate all other replicas. "+target.Why,
				"mount or repair its disk, or choose another node")
		}
	}
	plan := forcePlan(&r, old, risk, inv)
	if r.Plan {
		return &api.Outcome{Service: r.Service, Plan: b.Commits.Based(plan)}, nil
	}
	if cmd.Off && !r.AcceptLoss {
		return nil, api.Refusal(what, "the potential data loss was not accepted", "hanode force "+r.Service+" --to "+r.To+" --accept-loss")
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
	if target := inv.Find(r.To); target != nil && target.Distrusted != "" {
		text += ". Its replica was changed outside hanode, so the other replicas stay unchanged until you discard them"
	} else if !plan.Risk.None() && len(inv.Replicas) > 0 {
		text += ". Other replicas save the writes that " + r.To + " is missing as a divergent set. If they cannot, they stay unchanged and raise an alarm"
		next = append(next, "hanode volume divergent list "+r.Service)
	}
	return &api.Outcome{Service: r.Service, From: old, To: r.To, Epoch: uint64(out.Epoch), Decision: api.DecisionID(out.Decision), OutageMs: api.Ms(-time.Millisecond), ReadyMs: api.Ms(-time.Millisecond),
		Text: text, Next: next}, nil
}

// riskHasGrown reports whether more is at risk than the operator has accepted. A request without a risk accepts any.
// The age does not count, because it grows while the operator reads the plan.
func riskHasGrown(accepted, now api.Risk) bool {
	return accepted != (api.Risk{}) && (now.Operations > accepted.Operations || now.Unknown && !accepted.Unknown)
}

// forcePlan states what a forced grant loses, and names a newer replica. old is the node that holds the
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
		plan.Warnings = append(plan.Warnings, "the replica on "+r.To+" may be damaged, because "+target.Distrusted)
	}
	if k := p.Newer; k != nil {
		instead := fmt.Sprintf("hanode site switchover %s --to %s --accept-loss", r.Service, k.Site)
		if k.Site == p.Target.Site {
			if instead = fmt.Sprintf("hanode force %s --to %s --accept-loss", r.Service, k.Node); old != "" && old != k.Node {
				instead += " --i-have-verified-off " + old
			}
		}
		plan.Warnings = append(plan.Warnings, p.NewerNote("run this instead: "+instead))
	}
	return plan
}

// serves says whether the active does what it should.
func serves(c *snapshot.Detail, s *state.Service) bool {
	look, _ := c.Look(s.No)
	if look.Facts == nil {
		return false
	}
	r := look.Facts.Reports[s.Lock.Holder.Node]
	return r.Serving && !r.Unhealthy && !look.Facts.Released
}

// forceRisk says what a forced grant may lose. How much that is only the old active could say, and it cannot be asked: the log knows no more than since when
// the target need not hold everything. One that was rebooted since may have lost what was not synced. While the active goes on without the witness even a target in sync
// proves nothing, because it may have gone on alone.
func forceRisk(st *state.State, s *state.Service, to cluster.MemberNo, now time.Time) (r api.Risk) {
	if spec := st.Compiled(); spec != nil && claim.ReplicatesItself(spec.Service(s.Name)) {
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
