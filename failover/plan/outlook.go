package plan

import (
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
)

// Fate classifies an Outlook. The values are those of the API.
type Fate string

const (
	FateNone     Fate = "none"
	FateFailover Fate = "failover"
	FateUnknown  Fate = "unknown" // the node that is promoted is not ready, or a network partition hides what the decision depends on
	FateManual   Fate = "manual"
	FateHeld     Fate = "held"
	FateDown     Fate = "down"
)

// Outlook is what happens to a service if its active node fails now.
type Outlook struct {
	Fate      Fate
	Protected bool
	Spent     bool     // a node could take over, but the failover limit delays that unless the active node is lost
	Blind     bool     // this member lacks an input of the decision
	Text      string   // "automatic failover to b", "DOWN until a returns"
	Reasons   []string // no-standby, standby-behind, one-vote, witness-lost, no-spare-vote, approval-needed, paused, held, start-order

	Next    cluster.MemberNo // the node that is promoted if a failover takes place
	Standby cluster.MemberNo // Next, if it reports no problem
	Unable  cluster.MemberNo // Next, if it reports a problem
	Stale   cluster.MemberNo // Next, if its data may be outdated
}

// Outlook describes the verdict that Decide would reach after a failure of the active node, which affects all of that node's services.
func (v *View) Outlook(s *Service) Outlook {
	active := s.Lock.Holder.Node
	if s.Spec == nil || active == 0 {
		return Outlook{Fate: FateNone, Text: "-", Reasons: []string{"no-standby"}}
	}
	then := v.atTurnOf(s)
	if !then.Silent(active) {
		then = then.withMemberLost(active)
	}
	failed := then.afterFailure(s)
	d := then.Decide(failed)
	next := v.Member(d.target())
	if next == nil {
		next = then.ifConfirmed(failed)
	}
	o, behind := v.candidate(s, next), v.catchingUp(s)
	o.Reasons = v.obstacles(s, v.Member(o.Standby), behind)
	if o.Spent = v.Spent(s) && next != nil && v.carries(next, active) && !d.Blocked; o.Spent {
		o.Reasons = append(o.Reasons, "held")
	}
	switch {
	case s.Lock.Held:
		o.Fate, o.Text = FateHeld, "held: failover limit reached"
	case next == nil || !v.carries(next, active):
		o.Fate, o.Text = FateDown, "DOWN until "+v.name(active)+" returns"
		if m := v.awaitedUndrain(s); m != nil {
			o.Text = "DOWN until " + m.Name + " is undrained"
		}
	case o.Spent && s.Untracked != 0:
		o.Fate, o.Text, o.Blind = FateUnknown, "unknown: an older release may hold it", true
	case d.Blocked:
		o.Fate, o.Text = FateManual, "manual failover to "+next.Name
		if len(s.Spec.Approvers) > 0 && !s.Paused && s.Spec.Failover != "manual" {
			o.Text = "failover to " + next.Name + " after approval"
		}
		if o.Standby == 0 {
			o.Text += " (not ready)"
		}
	case failed.awaited(true) != "" && !d.Move:
		v.awaitSibling(&o, failed.awaited(true))
	case o.Standby == 0:
		o.Fate, o.Text = FateUnknown, "tries "+next.Name+", which is not ready"
	default:
		o.Fate, o.Text, o.Protected = FateFailover, "automatic failover to "+next.Name, len(o.Reasons) == 0
		v.doubtPrerequisites(s, &o)
	}
	if why := v.whyUnforeseeable(s); why != "" {
		if o.Fate, o.Text, o.Protected, o.Spent, o.Blind = FateUnknown, "unknown: "+why, false, false, true; len(o.Reasons) == 0 {
			o.Reasons = []string{"no-spare-vote"}
		}
	}
	if m := v.Member(active); o.Protected && m != nil && v.clash(s, m) != "" { // it is about to stop there, and needs the standby for that
		o.Protected = false
	}
	if o.Standby != 0 && behind { // a further replica is catching up, which does not prevent the failover
		o.Protected, o.Reasons = false, append(o.Reasons, "standby-behind")
	}
	return o
}

// awaitedUndrain returns the drained replica without which a service, or one that it depends on, could not resume, or nil.
func (v *View) awaitedUndrain(s *Service) *Member {
	for _, name := range v.prerequisites(s.Spec) {
		if n := v.neighbour(name); n != nil && n.Facts != nil && n.Active == s.Lock.Holder.Node {
			if m := v.drainedReplica(n.Facts); m != nil && v.bestStandby(n.Facts) == nil {
				return m
			}
		}
	}
	return v.drainedReplica(s)
}

// drainedReplica returns a drained standby that is in sync, or nil. After a reboot, the active node could not resume without it.
func (v *View) drainedReplica(s *Service) *Member {
	active := s.Lock.Holder.Node
	for _, name := range s.Spec.Nodes {
		if m := v.byName(name); m != nil && m.Drained && m.No != active && s.Lock.Data && v.carries(m, active) {
			undrained := *m
			undrained.Drained = false
			if why, _ := v.withRequiredOn(s, m).rank(s, &undrained, name, 0); why == "" {
				return m
			}
		}
	}
	return nil
}

// withRequiredOn returns the view after those services of the active node that s requires have moved to a node, if they may run there.
func (v *View) withRequiredOn(s *Service, m *Member) *View {
	if len(s.Spec.Requires) == 0 {
		return v
	}
	then := *v
	then.Others = slices.Clone(v.Others)
	for _, name := range s.Spec.Requires {
		if n := then.neighbour(name); n != nil && n.Active == s.Lock.Holder.Node && slices.Contains(n.Spec.Nodes, m.Name) {
			n.Active = m.No
		}
	}
	return &then
}

func (v *View) candidate(s *Service, next *Member) (o Outlook) {
	if next == nil {
		return o
	}
	o.Next = next.No
	if s.Stale(next.No) {
		o.Stale = next.No
	}
	if v.able(s, next) {
		o.Standby = next.No
	} else if _, reported := s.Reports[next.No]; reported {
		o.Unable = next.No
	}
	return o
}

// catchingUp reports whether a reachable standby is not in sync.
func (v *View) catchingUp(s *Service) bool {
	return slices.ContainsFunc(s.Spec.Nodes, func(name string) bool {
		m := v.byName(name)
		return m != nil && m.No != s.Lock.Holder.Node && m.Own < v.Timing.Kick &&
			s.Lock.MayHold(v.Group, lock.Holder{Node: m.No, Inc: m.Inc}) == lock.NotInSync
	})
}

// obstacles lists the reasons why a service is not protected, of which a verdict names only the first. standby may be nil.
func (v *View) obstacles(s *Service, standby *Member, behind bool) (reasons []string) {
	add := func(applies bool, reason string) {
		if applies {
			reasons = append(reasons, reason)
		}
	}
	noQuorum := v.whyNoQuorum(standby, s.Lock.Holder.Node)
	add(standby == nil && behind, "standby-behind")
	add(s.Lock.Sticky && v.isPair(), "one-vote")
	add(s.Lock.Sticky && !v.isPair(), "witness-lost")
	add(!s.Lock.Sticky && noQuorum != "", noQuorum)
	add(s.Paused, "paused")
	add(s.Lock.Held, "held")
	add(standby != nil && s.awaited(true) != "", ReasonStartOrder)
	add(standby != nil && !s.Paused && !s.Lock.Held && v.NeedsApproval(s), "approval-needed")
	add(standby == nil && len(reasons) == 0, "no-standby")
	return reasons
}

// awaitSibling sets the outlook of a service that would have to wait for an earlier member of its group.
func (v *View) awaitSibling(o *Outlook, name string) {
	o.Fate, o.Text = FateDown, "DOWN until "+name+" is ready"
	if len(o.Reasons) > 0 {
		return
	}
	o.Reasons = []string{ReasonStartOrder}
	if n := v.neighbour(name); n != nil && n.Facts != nil {
		if first := v.Outlook(n.Facts); slices.Equal(first.Reasons, []string{"approval-needed"}) {
			o.Reasons = first.Reasons // this is by design, so an upgrade must not wait for it to end
		}
	}
}
