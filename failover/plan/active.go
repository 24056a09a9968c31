package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
)

// Refusal is an order that is not carried out, with the way on.
type Refusal struct {
	What string // "switchover of web to b refused"
	Why  string
	Do   string
	Soon bool // a node that could take the service has just been started: the answer may be another one in a moment

	NotInSync bool   // the target is not in the in-sync set
	Standbys  string // the part of Why that gives the reason for each standby, if no target was named
}

func (r *Refusal) Error() string { return r.What + ": " + r.Why + "; " + r.Do }

// Active is what the active knows of its own tenure.
type Active struct {
	GaveUp    string                             // the processes or checks have failed for good; the text says how
	Unreached string                             // it runs, and its clients do not reach it here; the text says why
	Outdated  string                             // its readers get no current data here; the text says why
	NoClients bool                               // none of them reaches it
	Retrying  string                             // it has failed, and is being restarted only because no other node could take over
	NeverRan  bool                               // it has not worked in this tenure, and a failed start is recorded when it leaves
	Heard     map[cluster.MemberNo]time.Duration // for how long each other node has been heard without a break
}

// Leave says whether the active should give the service up of its own accord, to whom and why.
func (v *View) Leave(s *Service, a Active) (to *Member, kind, why string) {
	self := v.Member(v.Self)
	switch {
	case self == nil || s.Paused || s.Lock.Held || s.Spec == nil || v.Leaderless || !v.mayLeave(s, self, a):
		return nil, "", ""
	case s.Approved && v.StaleSuccessor(s) != nil:
		return v.StaleSuccessor(s), "failover", orElse(a.GaveUp, "the service has failed")
	case v.asks(s) != "":
	case a.GaveUp != "" || a.Retrying != "":
		to := v.other(s.unstuck())
		if a.NeverRan { // a service that has worked here is better off with a restart than on a node without its network
			to = v.otherDespitePing(s.unstuck())
		}
		if to != nil && v.mayFailOver(s, a, to) {
			return to, "failover", cmp.Or(a.GaveUp, a.Retrying)
		}
	case a.Unreached != "" && s.FailingFor >= v.RetryAfter(s):
		// Whoever is not ready may be cut off by the same switch: then it is better to stay.
		// A service that may still have clients is not given to a node on which its start is expected to fail.
		if to := v.bestOther(s.unstuck(), false); to != nil && s.Reports[to.No].Ready && (a.NoClients || s.pastFailure(to.No) == "") {
			return to, "failover", a.Unreached
		}
	}
	switch why := v.Unwanted(s); {
	case why != "":
		if to := v.other(s.unstuck()); to != nil {
			return to, "drain", why
		}
	case s.Spec.Readers != nil:
		return v.moveReaders(s, self, a.Outdated)
	case v.failbackIsDue(s, self, a):
		pref := v.byName(s.Spec.Nodes[0])
		if v.strandsDependent(s, pref) {
			return nil, "", ""
		}
		if v.isPair() { // it is sticky for as long as it runs here
			s = s.unstuck()
		}
		if why, _ := v.rank(s, pref, pref.Name, 0); why == "" && s.Reports[pref.No].Ready && !s.Reports[pref.No].Unhealthy && !v.strandsCompetitor(s, pref) {
			return pref, "failback", fmt.Sprintf("the preferred node %s has been healthy for %s", pref.Name, s.Spec.FailbackAfter)
		}
	}
	return nil, "", ""
}

// mayLeave reports whether the active node has a reason to look for another node.
func (v *View) mayLeave(s *Service, self *Member, a Active) bool {
	switch {
	case s.Approved || a.GaveUp != "" || a.Retrying != "" || a.Unreached != "" || v.Unwanted(s) != "":
		return true
	case s.Spec.Readers != nil:
		return a.Outdated != "" || v.hasPrimary(s, self)
	}
	return v.failbackIsDue(s, self, a)
}

// failbackIsDue reports whether the preferred node has been reachable for long enough.
func (v *View) failbackIsDue(s *Service, self *Member, a Active) bool {
	if s.Spec.Failback != "automatic" || len(s.Spec.Nodes) == 0 || s.Spec.Nodes[0] == self.Name {
		return false
	}
	pref := v.byName(s.Spec.Nodes[0])
	return pref != nil && a.Heard[pref.No] >= s.Spec.FailbackAfter
}

// Stays reports whether neither Leave nor GiveWay has a reason to move a service, and both need no v.Others to say so.
// Here v.Others needs only the services that CanEvict it, without Facts and Coming. It may count a service as active that no longer is.
func (v *View) Stays(s *Service, a Active) bool {
	self := v.Member(v.Self)
	return self == nil || s.Spec == nil || !v.mayLeave(s, self, a) && v.clash(s, self) == ""
}

// mayFailOver reports whether a failed service moves to a node now. A restart is interrupted only for a node that could start it at once.
// The failover limit does not delay the search for a node on which it starts. Each such move should rule out one node, but a record
// of a failed start can be lost, so a node also remembers that it has made one.
func (v *View) mayFailOver(s *Service, a Active, to *Member) bool {
	r := s.Reports[to.No]
	searching := a.NeverRan && !s.Searched && s.pastFailure(to.No) == ""
	return (a.GaveUp != "" || r.Ready || r.PingFails) && (searching || s.FailingFor >= v.RetryAfter(s))
}

// Unwanted returns why an operator has ruled this node out for a service, or "".
func (v *View) Unwanted(s *Service) string {
	switch self := v.Member(v.Self); {
	case self == nil || s.Spec == nil:
	case !slices.Contains(s.Spec.Nodes, self.Name):
		return self.Name + " was removed from the service's node list"
	case self.Drained:
		return self.Name + " is drained"
	case s.Avoids.Has(self.No):
		return s.Name + " is set to avoid " + self.Name
	}
	return ""
}

// unstuck is the service as it is when the active gives it up itself: before its Release it ends the state in which nobody else may take it, because the
// witness was lost.
func (s *Service) unstuck() *Service {
	if !s.Lock.Sticky {
		return s
	}
	out, l := *s, *s.Lock
	l.Sticky = false
	out.Lock = &l
	return &out
}

// other is the best node beside the active that can take the service now. Only an operator's confirmation admits one that fails a ping.
func (v *View) other(s *Service) *Member {
	if s.Approved {
		return v.otherDespitePing(s)
	}
	return v.bestOther(s, false)
}

// otherDespitePing also admits a node that only fails a ping, if the service has failed here (see unhealthy). That node comes before
// one on which the start is expected to fail, or the service would alternate between nodes on which it cannot run.
func (v *View) otherDespitePing(s *Service) *Member {
	best, noPing := v.bestOther(s, false), v.bestOther(s, true)
	if best == nil || noPing != nil && s.pastFailure(best.No) != "" && s.pastFailure(noPing.No) == "" {
		return noPing
	}
	return best
}

// bestOther chooses among the nodes that fail a ping, or among the rest.
func (v *View) bestOther(s *Service, pingFails bool) *Member {
	var best *Member
	bestRank := -1
	for i, name := range s.Spec.Nodes {
		m := v.byName(name)
		why, rank := v.score(s, m, name, i)
		if why != "" || m.No == v.Self || s.unhealthy(m.No) || s.Reports[m.No].PingFails != pingFails {
			continue
		}
		if rank > bestRank {
			best, bestRank = m, rank
		}
	}
	return best
}

// Successor is the best other node that can take over at once from an active that cannot go on.
func (v *View) Successor(s *Service) *Member {
	if v.Leaderless {
		return nil
	}
	return v.otherDespitePing(s.unstuck())
}

// Switchover checks an operator's order to move the service to a named node, or to the best one, and answers where it goes.
func (v *View) Switchover(s *Service, to string) (*Member, *Refusal) {
	what := fmt.Sprintf("switchover of %s refused", s.Name)
	if to != "" {
		what = fmt.Sprintf("switchover of %s to %s refused", s.Name, to)
	}
	no := func(why, do string) (*Member, *Refusal) { return nil, &Refusal{What: what, Why: why, Do: do} }
	self := v.Member(v.Self)
	switch {
	case s.Spec != nil && s.Spec.Run == "everywhere":
		return no(`the service has run = "everywhere", so it cannot be moved`, "move the services that require it, or run hanode service restart "+s.Name)
	case s.Rewind != nil:
		return no("the service is being rewound to "+s.Rewind.Point, "wait until the rewind has finished; see hanode explain "+s.Name)
	case s.Stopped:
		return no("the service is stopped", "hanode service start "+s.Name)
	case s.Lock.Held:
		return no("the service is held: "+s.HeldWhy, "hanode service clear "+s.Name)
	case self != nil && to == self.Name && (s.Released || self.Inc != s.Lock.Holder.Inc):
		return no("the service has no active node", "hanode status "+s.Name)
	case self != nil && to == self.Name:
		return no(to+" is already the active node", "no action is needed; see hanode status")
	case self != nil && s.Spec != nil && s.Lock.Data && s.Lock.InSync.Without(v.Self) == 0 && !slices.Contains(s.Spec.Nodes, self.Name):
		return no(self.Name+" is not in the nodes of the service, so it does not replicate to them", "add "+self.Name+" to nodes again. When another node is in sync, repeat the switchover, and then remove "+self.Name)
	case v.Leaderless:
		return no("the cluster has no leader, so no other node could be promoted", "look for stalled state disks and blocked connections in hanode alarm list")
	}
	if (s.RunsAsync || NeverInSync(s.Spec)) && s.Lock.InSync.Without(v.Self) == 0 {
		restart := fmt.Sprintf("run hanode service stop %[1]s and hanode service start %[1]s, and try again when the service is protected", s.Name)
		if NeverInSync(s.Spec) {
			return no("its volumes are in mode async, so no standby is ever in sync", `apply mode = "sync-on-fsync", `+restart)
		}
		return no("its volumes are still in mode async, so no standby is in sync until the new mode takes effect", restart)
	}
	if m := v.StaleSuccessor(s); m != nil && !s.Approved {
		return no(m.Name+" is not ready as a standby, so its data may be outdated", "to promote "+m.Name+" anyway, run hanode failover "+s.Name)
	}
	if chain := v.requiredHere(s); len(chain) > 0 && v.canLeave(chain[len(chain)-1], to) {
		do := "to move them together, run hanode switchover " + chain[len(chain)-1]
		if to != "" {
			do += " --to " + to
		}
		return no(s.Name+" requires "+strings.Join(chain, ", which requires ")+", which is active on "+v.name(v.Self), do)
	}
	s = s.unstuck()
	var refusal *Refusal
	m := v.byName(to)
	switch {
	case to == "":
		if m = v.otherDespitePing(s); m == nil {
			refusal = v.refuseAll(s)
		}
	case m == nil:
		return no(fmt.Sprintf("there is no node named %s", to), "choose a node from hanode member list")
	default:
		refusal = v.refuseTarget(s, to)
	}
	if refusal != nil {
		refusal.What = what
		return nil, refusal
	}
	return m, nil
}

// canLeave reports whether a switchover of another service would be accepted.
func (v *View) canLeave(service, to string) bool {
	f := v.neighbour(service).Facts
	if f == nil {
		return false
	}
	m, _ := v.Switchover(f, to)
	return m != nil
}

// refuseAll joins the refusals of all standbys.
func (v *View) refuseAll(s *Service) *Refusal {
	var reasons, steps []string
	notInSync := false
	for _, name := range s.Spec.Nodes {
		if r := v.refuseTarget(s, name); r != nil && name != v.name(v.Self) {
			notInSync = notInSync || r.NotInSync
			if reasons = append(reasons, r.Why); !slices.Contains(steps, r.Do) {
				steps = append(steps, r.Do)
			}
		}
	}
	if len(reasons) == 0 {
		reasons, steps = []string{"the service has only one node"}, []string{"add a node to the service with hanode spec edit"}
	}
	why := strings.Join(reasons, "; ")
	return &Refusal{Why: "no other node can take over now: " + why, Standbys: why, Do: strings.Join(steps, "; or "), Soon: v.justStarted(s, ""), NotInSync: notInSync}
}

// refuseTarget returns why a planned move to a node is not possible now, or nil. The caller sets What.
func (v *View) refuseTarget(s *Service, to string) *Refusal {
	m, r := v.byName(to), &Refusal{Soon: v.justStarted(s, to)}
	if r.Why, _ = v.rank(s, m, to, 0); m == nil {
		r.Do = "add " + to + " to the cluster"
		return r
	}
	switch _, reported := s.Reports[m.No]; {
	case r.Why != "" && s.Lock.MayHold(v.Group, lock.Holder{Node: m.No, Inc: m.Inc}) == lock.NotInSync:
		r.Do, r.NotInSync = v.untilInSync(s, m), true
	case r.Why != "" && m.Drained:
		r.Do, r.Soon = "run hanode member undrain "+to, false
	case m.Own >= v.Timing.Kick:
		r.Do = "check power, network and the daemon on " + to
	case r.Why != "":
		r.Do = "try again when hanode status shows that " + to + " can take over"
	case !reported:
		r.Why, r.Do = to+" has not yet reported that it is ready to take over", "try again in a moment; if the problem persists, run hanode status on "+to
	case s.unhealthy(m.No) && s.Spec.Readers != nil:
		r.Why = to + " is not ready, because it has no current replica of " + s.Spec.Readers.Database + " or another prerequisite is missing"
		r.Do = "run hanode alarm list to see the cause on " + to + ", and hanode status " + s.Spec.Readers.Database
	case s.unhealthy(m.No):
		r.Why = to + " is not ready, because a prerequisite is missing there or the service failed there recently"
		r.Do = "run hanode alarm list to see the cause on " + to + ", then fix it or run hanode service clear " + s.Name
	default:
		return nil
	}
	return r
}

// untilInSync is the remedy for a target that is not in sync. A forced failover is possible only if the target is reachable and the active node is not.
func (v *View) untilInSync(s *Service, to *Member) string {
	wait := "wait until " + to.Name + " is in sync (hanode wait " + s.Name + " --for in-sync)"
	switch {
	case to.Own >= v.Timing.Kick:
		return "check power and network on " + to.Name + ", then " + wait
	case s.Reports[to.No].Replica == cluster.ReplicaDistrusted:
		return "run hanode alarm list to see how to repair the replica on " + to.Name + ", which was changed outside hanode"
	case s.Detached.Has(to.No) && s.Spec.Replication != nil:
		return "see hanode status " + s.Name + " for why " + to.Name + " is not replicating, then " + wait
	case s.Detached.Has(to.No):
		return fmt.Sprintf("see hanode alarm list for why %[1]s is not replicating. If it was disconnected, run hanode volume connect %[2]s --node %[1]s. Then %[3]s", to.Name, s.Name, wait)
	case !v.Silent(s.Lock.Holder.Node):
		return wait
	}
	return wait + ". If the active node is lost, hanode status shows how to start the service"
}

// justStarted says whether a node that could be meant, to or any other one than the active, began its present run a moment ago, or is about to accept readers.
func (v *View) justStarted(s *Service, to string) bool {
	return slices.ContainsFunc(s.Spec.Nodes, func(name string) bool {
		m := v.byName(name)
		return m != nil && (m.Fresh || v.expectsReaders(s, m)) && m.No != v.Self && (to == "" || to == name)
	})
}

// able says whether a node has said of late that nothing stands against its taking the service. Silence is no readiness.
func (v *View) able(s *Service, m *Member) bool {
	r, said := s.Reports[m.No]
	return said && !r.Unhealthy && !s.Stale(m.No)
}

// carries reports whether a standby could get and keep a lease without the active node. It must reach a majority of the voters,
// and so must one of those voters, or there would be no leader.
func (v *View) carries(standby *Member, active cluster.MemberNo) bool {
	reached := v.reachedBy(standby, active)
	if !v.Group.Majority(reached) {
		return false
	}
	return v.Group.IsVoter(standby.No) || slices.ContainsFunc((reached&v.Group.Voters()).List(), func(n cluster.MemberNo) bool {
		return v.Group.Majority(v.reachedBy(v.Member(n), active))
	})
}

// reachedBy returns a member and the running members that it reaches, except for one that is lost.
func (v *View) reachedBy(from *Member, lost cluster.MemberNo) cluster.MemberSet {
	reached := cluster.SetOf(from.No)
	for i := range v.Members {
		if m := &v.Members[i]; m.No != lost && m.Age < v.Timing.Kick && !from.Cut.Has(m.No) {
			reached = reached.With(m.No)
		}
	}
	return reached
}

// asks says whose word a failover of this service waits for; "": it waits for nobody's. An order (hanode failover) and an approval are one and the
// same entry of the log, for one epoch: it does not outlive the failover that it was given for.
func (v *View) asks(s *Service) string {
	switch {
	case s.Approved:
		return ""
	case s.Approver != "":
		return "the failover was declined by " + s.Approver + ". The service stays down until " + v.name(s.Lock.Holder.Node) + " returns or you run hanode approve " + s.Name
	case len(s.Spec.Approvers) > 0:
		return "the failover needs approval from " + strings.Join(s.Spec.Approvers, " or ") + ". Run hanode approve " + s.Name + " or hanode decline " + s.Name
	case s.Spec.Failover == "manual":
		return "the service has failover = manual. To confirm the failover, run hanode failover " + s.Name
	}
	return ""
}

// NeedsApproval reports whether a failover must wait for an operator.
func (v *View) NeedsApproval(s *Service) bool { return v.asks(s) != "" }

// Awaits is the order without which nobody takes over a service that its active has lost or cannot run; "": it waits for no person, or nobody could take it.
func (v *View) Awaits(s *Service) string {
	if s.Spec == nil || s.Stopped || s.Lock.Held || s.Approved || !s.Paused && v.asks(s) == "" && !KeepsOwnState(s.Spec) {
		return ""
	}
	o := v.Outlook(s)
	stale := v.StaleSuccessor(s) != nil
	unready := stale || (o.Stale != 0 || s.Reports[o.Next].WasReady) && v.Decide(s).Blocked
	switch {
	case o.Standby == 0 && !unready:
		return ""
	case s.Paused:
		return "hanode resume " + s.Name
	case s.Approver != "":
		return "hanode approve " + s.Name
	case len(s.Spec.Approvers) > 0:
		return "hanode approve " + s.Name + " or hanode decline " + s.Name
	case s.Spec.Failover == "manual", o.Stale != 0, stale:
		return "hanode failover " + s.Name
	}
	return ""
}

// mayReturn says that the previous active itself can serve again: that is no failover, and nobody is asked.
func (v *View) mayReturn(s *Service) bool {
	m := v.Member(s.Lock.Holder.Node)
	if m == nil || s.Reports[m.No].Unhealthy {
		return false
	}
	why, _ := v.rank(s, m, m.Name, 0)
	return why == ""
}
