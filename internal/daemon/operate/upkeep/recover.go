package upkeep

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/internal/daemon/admit"
	"github.com/hanode/hanode/internal/daemon/inventory"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/replication/loss"
)

// Recover forks the cluster to this node. If another member lives, two clusters serve, and what one of them writes will be set aside: that is the operator's risk, who has
// said that all others are off. What this node itself can see of that it checks.
func (b *Handlers) Recover(ctx context.Context, r api.RecoverRequest, _ api.Progress) (*api.Outcome, error) {
	const what = "recover refused"
	var others, missing []string
	var age time.Duration
	var services, withData []string
	if r.Keep != b.Self || r.Via != "" {
		return nil, api.Refusal(what, "recover can only keep the node that it runs on, which is "+b.Self, "run it on "+r.Keep+" with --keep "+r.Keep)
	}
	st, err := b.Member.StoredState() // a daemon that has started without a quorum has not applied its log
	if err != nil {
		return nil, api.Errorf(api.CodeFailed, "cannot read the Raft log of %s: %v", b.Self, err)
	}
	self := st.MemberByName(b.Self)
	if self == nil || self.Removed {
		return nil, api.Refusal(what, "the log on "+b.Self+" does not list it as a member", "run it on another node, or use hanode restore")
	}
	linked := func(m *state.Member) bool {
		return slices.ContainsFunc(b.Mesh.Links(), func(l link.LinkState) bool { return l.Peer == m.ID && l.Up })
	}
	c := b.Cluster.Snapshot()
	if err := c.Err(); err != nil {
		return nil, err
	}
	joined := c.Joined()
	if err := admit.Recover(c); err != nil {
		return nil, err
	}
	for i := range st.Members {
		m := &st.Members[i]
		if m.Removed || m.No == self.No {
			continue
		}
		others = append(others, m.Name)
		if c.Alive(m.No) || !joined && linked(m) {
			return nil, api.Refusal(what, m.Name+" is still reachable, so it is not powered off", "power it off, or repair enough members to restore the quorum")
		}
		if !slices.Contains(r.VerifiedOff, m.Name) {
			missing = append(missing, m.Name)
		}
	}
	for _, name := range r.VerifiedOff {
		if !slices.Contains(others, name) {
			return nil, api.Errorf(api.CodeUsage, "%s is not one of the other members (%s)", name, strings.Join(others, ", "))
		}
	}
	if st.LogTime != 0 {
		age = time.Duration(time.Now().UnixMilli()-st.LogTime) * time.Millisecond
	}
	for i := range st.Services {
		s := &st.Services[i]
		if s.Lock.Ticket.Elsewhere() { // this site's replicas only follow
			services = append(services, s.Name+" (owned by site "+s.Lock.Ticket.Other+")")
			continue
		}
		held := "no active node"
		if s.Lock.Holder.Node != 0 {
			held = "last active on " + st.MemberName(s.Lock.Holder.Node)
		}
		if s.Lock.Data {
			withData = append(withData, s.Name)
			held += map[bool]string{true: ", in sync here at that time", false: ", NOT in sync here"}[s.Lock.InSync.Has(self.No)]
		}
		services = append(services, s.Name+" ("+held+")")
	}
	plan := &api.Plan{Order: "recover: fork the cluster to " + r.Keep, VerifiedOff: others, OutageMs: api.Ms(-time.Millisecond),
		Risk: api.Risk{Unknown: true, AgeMs: api.Ms(age), Text: fmt.Sprintf("this member's latest state is %s old. Services: %s. Anything that the other members wrote since then is saved as divergent writes, or stays in the data directory of a replicated database. If one of them is still running, this causes split brain",
			human.Duration(age.Round(time.Second)), cmp.Or(strings.Join(services, ", "), "none"))},
		Steps: []api.Step{{N: 1, Of: 3, Text: "stop this daemon and its services"}, {N: 2, Of: 3, Text: "create a new cluster with only " + r.Keep + " and raise all epochs by 2^32"},
			{N: 3, Of: 3, Text: "start as its only member; " + strings.Join(others, ", ") + " must join again"}}}
	var risk api.Risk
	if joined {
		risk, plan.Warnings = b.examineReplicas(ctx, withData)
	} else if len(withData) > 0 { // no volume server runs
		risk, plan.Warnings = inventory.UnexaminedRisk(st, b.Self, "", "first stop hanode on "+b.Self+" and run this at the other site")
	}
	if !risk.None() { // the end of the log is at risk in any case
		plan.Risk.Verdict, plan.Risk.Operations, plan.Risk.Text = risk.Verdict, risk.Operations, risk.Text+"; "+plan.Risk.Text
	}
	atRisk, relink := len(plan.Warnings) > 0, relinkNotes(st)
	plan.Warnings = append(plan.Warnings, relink...)
	if r.Plan {
		return &api.Outcome{Plan: plan, OutageMs: api.Ms(-time.Millisecond), ReadyMs: api.Ms(-time.Millisecond)}, nil
	}
	if len(missing) > 0 {
		return nil, api.Refusal(what, "you have not confirmed that these members are powered off: "+strings.Join(missing, ", "), "").
			Offer("make sure that they are, then", api.OpRecover.Command(api.RecoverRequest{Keep: r.Keep, VerifiedOff: others}))
	}
	id, err := b.RequestRecovery(others, r.Who, r.Reason)
	if err != nil {
		return nil, api.Errorf(api.CodeFailed, "cannot write the recovery request to disk: %v", err)
	}
	out := &api.Outcome{To: r.Keep, OutageMs: api.Ms(-time.Millisecond), ReadyMs: api.Ms(-time.Millisecond),
		Text: fmt.Sprintf("the daemon is restarting as the only member of cluster %s", id), Next: rejoin(st, others)}
	if atRisk {
		out.Text += ". At risk: " + plan.Risk.Text
	}
	out.Text = strings.Join(append([]string{out.Text}, relink...), ". Note: ")
	b.End(true)
	return out, nil
}

// MayRecover predicts whether Recover would accept a request, without reading the disk.
func (b *Handlers) MayRecover() bool {
	c := b.Cluster.Snapshot()
	if c.Err() != nil || admit.Recover(c) != nil {
		return false
	}
	if !c.Joined() && slices.ContainsFunc(b.Mesh.Links(), func(l link.LinkState) bool { return l.Up }) {
		return false
	}
	return !slices.ContainsFunc(c.State().Members, func(m state.Member) bool { return !m.Removed && m.No != c.Self() && c.Alive(m.No) })
}

// relinkNotes tell the operator to restore each link, because another site does not know the new cluster.
func relinkNotes(st *state.State) (notes []string) {
	for _, g := range st.Guests {
		note := fmt.Sprintf("recover breaks the link with %s, and shared services stay down until it is restored. Afterwards, %s",
			g.Site, api.HowToRelink(membership.SiteOf(st), g.Site))
		if !slices.Contains(notes, note) {
			notes = append(notes, note)
		}
	}
	return notes
}

// examineReplicas asks the loss rule about a recover, and names every newer replica.
// No other member is reachable, so such a replica is at the other site.
func (b *Handlers) examineReplicas(ctx context.Context, services []string) (_ api.Risk, notes []string) {
	var answers []loss.Answer
	for _, inv := range b.Replicas.Inventories(ctx, services) {
		p := inventory.PromotionOf(inv, b.Self)
		answers = append(answers, p.Answer)
		if p.Newer != nil {
			notes = append(notes, p.NewerNote(fmt.Sprintf("first stop hanode on %s, and run on %s: %s",
				b.Self, p.Newer.Node, api.OpSiteFailover.Command(api.SiteMoveRequest{Service: inv.Service, VerifiedOff: []string{b.Sites.Own()}}))))
		}
	}
	return inventory.RiskOf(answers...), notes
}

// rejoin is how each old member comes back: its state directory is put aside, never used again; its data stay where they are and are compared.
func rejoin(st *state.State, others []string) []string {
	next := []string{"hanode status"}
	for _, name := range others {
		m := st.MemberByName(name)
		if m == nil {
			continue
		}
		role, dir, join := "node", "/var/lib/hanode", "hanode join"
		if m.Role == cluster.RoleWitness {
			role, dir, join = "witness", "/var/lib/hanode-witness", "hanode-witness join"
		}
		line := fmt.Sprintf("hanode token create --role %s   # then on %s: mv %s %s.before-recover && %s --token TOKEN --name %s %s", role, name, dir, dir, join, name, strings.Join(membership.LocationOf(m).Flags(), " "))
		next = append(next, line)
	}
	return next
}
