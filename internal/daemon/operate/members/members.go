package members

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/plan"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/internal/daemon/admit"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/membership"
)

// reachable refuses addresses with which no path to a running member would be left: the others send there from now on, the member listens there only after its next start.
func (b *Handlers) reachable(name string, addrs []netip.AddrPort) error {
	left := map[cluster.NodeID]bool{} // by the member at the other end: does a path that works now stay one?
	var keep netip.AddrPort
	c := b.Cluster.Detail()
	// While a member has just started, not all paths are up yet.
	fresh := slices.ContainsFunc(c.View().Members, func(m plan.Member) bool { return m.Fresh })
	m := c.State().MemberByName(name)
	if m == nil {
		return nil
	}
	was := m.Addrs
	for _, l := range b.Mesh.Links() {
		here, there, others := l.Remote, l.Local.String(), addrTexts(b.Mesh.Self().Addrs)
		if o := c.State().MemberByID(l.Peer); m.No == c.Self() && o != nil {
			here, there, others = l.Local, l.Remote.String(), o.Addrs
		} else if l.Peer != m.ID {
			continue
		}
		if !l.Up {
			fresh = fresh || slices.Contains(addrs, here) // the daemon may have been restarted a moment ago, unnoticed so far
			continue
		}
		if !keep.IsValid() {
			keep = here
		}
		i := slices.Index(addrs, here)
		// Members with as many addresses as each other talk first to first, second to second.
		left[l.Peer] = left[l.Peer] || i >= 0 && (len(addrs) != len(others) || i == slices.Index(others, there))
	}
	if !slices.Contains(slices.Collect(maps.Values(left)), false) {
		return nil
	}
	next := addrTexts(addrs)
	if i := slices.Index(was, keep.String()); len(next) > 1 && i >= 0 && i < len(next) {
		next[i] = keep.String()
	} else {
		next = append([]string{keep.String()}, next...)
	}
	return &plan.Refusal{Soon: fresh, What: "change of " + name + " refused", Why: fmt.Sprintf("the member would become unreachable, because its running daemon listens on %s", keep),
		Do: fmt.Sprintf("keep that address until the daemon has restarted. Run hanode member set %s --advertise %s, restart hanode on %s, then repeat this command", name, strings.Join(next, " --link "), name)}
}

func addrTexts(in []netip.AddrPort) (out []string) {
	for _, a := range in {
		out = append(out, a.String())
	}
	return out
}

func (b *Handlers) canLose(what, name string, first bool) error {
	if err := b.Commits.NoQuorum(); err != nil {
		return err
	}
	return admit.Removal(b.Cluster.Snapshot(), what, name, first)
}

func (b *Handlers) MemberRemove(ctx context.Context, r api.MemberRequest, _ api.Progress) (*api.Outcome, error) {
	c := b.Cluster.Snapshot() // both rules must agree on whether the member is reachable
	if err := cmp.Or(b.Commits.NoQuorum(), admit.Removal(c, "removal", r.Name, false)); err != nil {
		return nil, err
	}
	if err := b.Commits.CheckBase(ctx, r.Order); err != nil {
		return nil, err
	}
	if err := admit.RefusePinned(c, "removal", r.Name); err != nil && !r.Plan && !slices.Contains(r.VerifiedOff, r.Name) {
		return nil, err
	}
	removal := b.assessRemoval(ctx, "removal", r.Name)
	b.warnOfFormerVolumes(ctx, &removal, r.Name)
	if err := removal.Check(r.Order); err != nil {
		return nil, err
	}
	warnings := slices.Concat(b.votesLeft(r.Name), removal.warnings, b.stillNamed(r.Name))
	if r.Plan {
		plan := &api.Plan{Order: "removal of " + r.Name, Steps: []api.Step{{N: 1, Of: 1, Text: "remove " + r.Name + " from the cluster"}}, Warnings: warnings}
		if admit.WhyPinned(c, r.Name) != "" {
			plan.VerifiedOff = []string{r.Name}
		}
		return &api.Outcome{Plan: b.Commits.Based(removal.Fill(plan, r.Order))}, nil
	}
	return b.Commits.CommitOne(ctx, r.Order, "member-remove", "remove "+r.Name, r.Name+" was removed from the cluster by "+r.Who+removal.Discarded(),
		strings.Join(append([]string{r.Name + " was removed"}, warnings...), ". Note: "), &state.Command{MemberRemove: &state.MemberRemove{Name: r.Name}})
}

// MemberReplace makes a token with which a new member takes the place of one that is gone.
func (b *Handlers) MemberReplace(ctx context.Context, r api.MemberRequest, _ api.Progress) (*api.Outcome, error) {
	if err := cmp.Or(b.canLose("replacement", r.Name, false), admit.RefusePinned(b.Cluster.Snapshot(), "replacement", r.Name)); err != nil {
		return nil, err
	}
	role := ""
	if m := b.Cluster.Snapshot().State().MemberByName(r.Name); m != nil {
		role = m.Role.String()
	}
	if err := b.Commits.CheckBase(ctx, r.Order); err != nil {
		return nil, err
	}
	removal := b.assessRemoval(ctx, "replacement", r.Name)
	b.warnOfFormerVolumes(ctx, &removal, r.Name)
	if err := removal.Check(r.Order); err != nil {
		return nil, err
	}
	text := strings.Join(append([]string{"join the new " + role + " with this token; it replaces " + r.Name}, removal.warnings...), ". Note: ")
	if r.By != "" && r.By != r.Name {
		ignored := fmt.Sprintf("--by has no effect. To use %s instead, update the node lists in the spec, then run %s", r.By, api.OpMemberRemove.Command(api.MemberRequest{Name: r.Name}))
		text, removal.warnings = text+". "+ignored, append(removal.warnings, ignored)
	}
	if r.Plan {
		plan := &api.Plan{Order: "replacement of " + r.Name, Warnings: removal.warnings, Steps: []api.Step{
			{N: 1, Of: 3, Text: "create a token for the new " + role, Who: []string{b.Self}},
			{N: 2, Of: 3, Text: "join the new member with the token (manual step)"},
			{N: 3, Of: 3, Text: "remove the old " + r.Name + " from the voters"}}}
		return &api.Outcome{Plan: b.Commits.Based(removal.Fill(plan, r.Order))}, nil
	}
	r.Reason = strings.TrimPrefix(r.Reason+removal.Discarded(), "; ")
	t, err := b.makeToken(ctx, api.TokenRequest{Order: r.Order, Role: role, Replace: r.Name})
	if err != nil {
		return nil, err
	}
	return &api.Outcome{Token: t, Text: text, Decision: t.Decision}, nil
}

// Leave takes this node out of the cluster when other nodes have its services. With force, those stop that nobody can take.
func (b *Handlers) Leave(ctx context.Context, r api.LeaveRequest, p api.Progress) (*api.Outcome, error) {
	name := b.Self
	if err := b.Commits.CheckBase(ctx, r.Order); err != nil {
		return nil, err
	}
	if err := b.canLose("removal", name, true); err != nil {
		return nil, err
	}
	leaving, err := b.leaving(ctx, name, p)
	if err != nil {
		return nil, err
	}
	if left := stuck(leaving); len(left) > 0 && !r.Force {
		refusal := refuseStuck("removal of "+name, leaving)
		refusal.Do += ". To stop " + commit.ServiceList(left) + " instead, run hanode leave --force"
		return nil, refusal
	}
	// MemberRemove checks again after the drain. This check keeps a refused command from moving or stopping anything.
	removal := b.assessRemoval(ctx, "removal", name)
	b.assessUnreleased(&removal)
	if err := removal.Check(r.Order); err != nil {
		return nil, err
	}
	unverified, err := b.Verifier.VerifyMoves(ctx, r.Order, "removal of "+name, p, movesOf(name, leaving)...)
	if err != nil {
		return nil, err
	}
	of := api.MemberRequest{Order: api.Order{Who: r.Who, Via: r.Via, Reason: cmp.Or(r.Reason, name+" is leaving the cluster"), Plan: r.Plan, Discard: r.Discard},
		Name: name, AllowDown: r.Force}
	if r.Plan {
		plan := drainPlan(of, leaving, b.Services.History())
		plan.Warnings = slices.Concat(b.votesLeft(name), plan.Warnings, unverified, removal.warnings, b.stillNamed(name))
		removal.Fill(plan, r.Order)
		plan.Order = "removal of " + name
		plan.Steps[len(plan.Steps)-1].Text = "remove " + name + " from the cluster and stop its daemon"
		return &api.Outcome{Plan: b.Commits.Based(plan)}, nil
	}
	self := b.Cluster.Snapshot().State().MemberByName(name)
	wasDrained := self != nil && self.Drained
	if len(leaving) > 0 {
		drain := of
		drain.SkipVerify = true // it has been done above
		_, err = b.Drain(ctx, drain, p)
	}
	var out *api.Outcome
	if err == nil {
		out, err = b.MemberRemove(ctx, of, p)
	}
	if err != nil {
		if len(leaving) > 0 && !wasDrained {
			_, _ = b.Undrain(context.WithoutCancel(ctx), of, nil) // it stays, and may have services again
		}
		return nil, err
	}
	b.End(false)
	return out, nil
}

// TokenCreate makes a token with which one machine can join. The use of a token that replaces a member removes that member.
func (b *Handlers) TokenCreate(ctx context.Context, r api.TokenRequest) (*api.Token, error) {
	if r.Replace != "" {
		removal := b.assessRemoval(ctx, "replacement", r.Replace)
		removal.Command = api.OpMemberReplace.Command(api.MemberRequest{Name: r.Replace}).String()
		if err := cmp.Or(admit.RefusePinned(b.Cluster.Snapshot(), "replacement", r.Replace), removal.Check(api.Order{Discard: r.Discard})); err != nil {
			return nil, err
		}
	}
	return b.makeToken(ctx, r)
}

func (b *Handlers) makeToken(ctx context.Context, r api.TokenRequest) (*api.Token, error) {
	role, err := pki.ParseRole(r.Role)
	if err != nil {
		return nil, api.Errorf(api.CodeUsage, "%v", err)
	}
	ttl := r.TTLMs.D()
	if ttl == 0 {
		ttl = 10 * time.Minute
	}
	t, decision, err := b.Member.MakeToken(ctx, membership.Invitation{Role: role, Name: r.Replace, Replace: r.Replace, TTL: ttl, Who: r.Who, Reason: r.Reason})
	if err != nil {
		return nil, cmp.Or[error](b.Commits.NoQuorum(), api.Errorf(api.CodeFailed, "%v", err))
	}
	return &api.Token{Token: t.String(), Role: r.Role, Expires: api.At(t.Expires), Replace: r.Replace, Decision: api.DecisionID(decision)}, nil
}
