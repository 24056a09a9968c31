package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/claim"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/plan"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/admit"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/replication/loss"
)

// outage is what keeps this site from starting a service that it holds. Its methods are pure.
type outage struct {
	cluster *snapshot.Detail
	service string
	self    string
	nodes   []string // that may run it
	members []string // of this site, with witnesses
	up      []string // those of members that are reachable
	hasData bool
	loss    claim.Loss // of a failover to an in-sync node

	noQuorum   bool
	mayRecover bool
	automatic  bool        // force is not the remedy, because the log would grant it to a running node
	unblock    api.Command // lets an in-sync node start it
	unblocks   string      // what that command does
	failing    []string    // in-sync nodes that report that they cannot run it
	inSync     []string
	lastActive string   // "": the log names none
	next       string   // the node that starts it once it is unblocked; "": none
	unhealthy  []string // the nodes that report a problem with it
	displaced  string   // a warning that another service would take its place on next
}

func outageOf(self string, c *snapshot.Detail, view *plan.View, s *state.Service) *outage {
	st := c.State()
	look, _ := c.Look(s.No)
	f := look.Facts
	if f == nil || f.Spec == nil || f.Spec.Run == "everywhere" || s.Stopped {
		return nil
	}
	failover := decide.PromotionEvidence(st, s)
	failover.Stale = look.Outlook.Stale != 0
	if f.PowerLost {
		failover.CachesLost = plan.WhyAllLostWrites(&s.Lock)
	}
	o := &outage{cluster: c, service: s.Name, self: self, nodes: f.Spec.Nodes, inSync: inSyncNames(st, s), hasData: s.Lock.Data, loss: failover.Loss()}
	if s.Lock.Sticky { // force needs its name even if it has been removed
		o.lastActive = st.MemberName(s.Lock.Holder.Node)
	}
	for i := range st.Members {
		m := &st.Members[i]
		if m.Removed {
			continue
		}
		o.members = append(o.members, m.Name)
		if m.No == c.Self() || c.Alive(m.No) {
			o.up = append(o.up, m.Name)
		}
		if r := f.Reports[m.No]; r.Unhealthy && r.Replica != cluster.ReplicaDistrusted {
			o.unhealthy = append(o.unhealthy, m.Name)
		}
		if m.No == s.Lock.Holder.Node {
			o.lastActive = m.Name
		}
	}
	if _, _, _, quorum := c.Quorum(); !quorum {
		o.noQuorum, o.mayRecover = true, admit.Recover(c.Snapshot) == nil
		return o
	}
	if !c.Joined() || c.Leader() == 0 { // this node's log may be outdated
		o.automatic = true
		return o
	}
	o.automatic = look.Moving
	o.findCandidates(st, view, s, f)
	next := cmp.Or(view.IfUnblocked(f, false), view.IfUnblocked(f, true))
	if next != nil {
		o.next, o.displaced = next.Name, displacementWarning(view, f, next)
	}
	d, holder := view.Decide(f), f.Reports[s.Lock.Holder.Node]
	failedThere := holder.Serving && holder.Unhealthy && !f.Released
	reset := api.OpService.Command(api.ServiceRequest{Action: api.ActionClear, Service: s.Name})
	switch {
	case failedThere && !s.Lock.Held && view.Spent(f) && next != nil && (f.StartFailed.Has(next.No) || slices.Contains(st.NodesWithoutPage(s), o.next)): // a failover would not help
	case s.Lock.Held:
		o.unblockWith("Reset the failover limit", reset)
	case failedThere && next != nil && view.Spent(f) && !look.Moving && !f.Paused && !view.NeedsApproval(f) && !f.Stale(next.No) && !f.Reports[next.No].PingFails:
		o.unblockWith(fmt.Sprintf("Look for the cause with hanode service logs %s. If it does not affect %s, reset the failover limit to fail over now", s.Name, o.next), reset)
	case look.Unfenced != "":
		o.unblockWith("Power "+look.Unfenced+" off manually, then confirm that it is off", api.OpFenceConfirm.Command(api.FenceRequest{Node: look.Unfenced}))
	case next == nil:
	case st.Member(next.No).Drained && next.No != f.Target:
		o.unblockWith("Allow the drained node "+o.next+" to run services again", api.OpUndrain.Command(api.MemberRequest{Name: o.next}))
	case f.Avoids.Has(next.No) && next.No != f.Target:
		o.unblockWith("Allow "+s.Name+" to run on "+o.next+" again", api.OpService.Command(api.ServiceRequest{Action: api.ActionAllow, Service: s.Name}))
	case f.Paused && !d.Move:
		o.unblockWith("Resume automatic failover", api.OpResume.Command(api.PauseRequest{Service: s.Name}))
	case !d.Blocked && !failedThere, f.Approved, !view.NeedsApproval(f) && !f.Stale(next.No):
	case len(f.Spec.Approvers) > 0:
		o.unblockWith("Approve the pending failover", api.OpApprove.Command(api.ApproveRequest{Service: s.Name, Yes: true}))
	default:
		o.unblockWith("Confirm the pending failover", api.OpFailover.Command(api.MoveRequest{Service: s.Name}))
	}
	return o
}

func (o *outage) unblockWith(what string, c api.Command) {
	o.automatic, o.unblocks, o.unblock = false, what, c
}

// findCandidates looks at the reachable nodes to which the log would grant the service.
func (o *outage) findCandidates(st *state.State, view *plan.View, s *state.Service, f *plan.Service) {
	// After a power loss of all in-sync nodes, the one with the most data starts once all are back.
	allBack := s.Lock.AllRebooted(&st.Group) && !slices.ContainsFunc(s.Lock.InSync.List(), func(n cluster.MemberNo) bool { return !slices.Contains(o.up, st.MemberName(n)) })
	for _, name := range o.nodes {
		m := st.MemberByName(name)
		if m == nil || view.Silent(m.No) || s.Lock.Sticky && m.No != s.Lock.Holder.Node {
			continue
		}
		switch may := s.Lock.MayHold(&st.Group, lock.Holder{Node: m.No, Inc: st.Group.Admission(m.No).Inc}); {
		case may != lock.Accepted && may != lock.NotAdmitted && !(may == lock.Rebooted && allBack):
		case f.Reports[m.No].Unhealthy, f.Reports[m.No].Replica == cluster.ReplicaDistrusted:
			o.failing = append(o.failing, name)
		default:
			o.automatic = true
		}
	}
}

// unblocking is the remedy that lets the cluster fail over normally; nil: there is none.
func (o *outage) unblocking() *api.Remedy {
	if o.automatic || o.unblock.Op == nil {
		return nil
	}
	r := o.unblock.On(o.self, "", o.unblocks+". "+o.loss.Forecast()+o.warnAbout(o.next)+o.displaced)
	r.CanLoseData = o.loss.Severe()
	if r.CanLoseData && o.lastActive != "" && !slices.Contains(o.up, o.lastActive) {
		r.Text = fmt.Sprintf("First try to start %s, which was active and may have newer writes. If %s stays down: %s", o.lastActive, o.service, r.Text)
	}
	return r
}

// warnAbout returns a sentence for a remedy that starts the service on a node where it may fail, or "".
func (o *outage) warnAbout(node string) string {
	if !slices.Contains(o.unhealthy, node) {
		return ""
	}
	return " " + node + " reports a problem with the service, so check hanode alarm list first."
}

func displacementWarning(view *plan.View, f *plan.Service, on *plan.Member) string {
	other := view.Displacer(f, on)
	if other == nil {
		return ""
	}
	text := fmt.Sprintf(" %s would then start on %s and displace %s.", other.Name, on.Name, f.Name)
	if other.Reports[on.No].Unhealthy {
		text += fmt.Sprintf(" %s reports a problem with %s, so check hanode alarm list first.", on.Name, other.Name)
	}
	return text
}

// stuck says that only force or recover can start the service at this site.
func (o *outage) stuck() bool {
	return o.mayRecover || !o.noQuorum && !o.automatic && o.unblock.Op == nil
}

// lastResort is force or recover on the reachable node of this site that has the newest consistent
// data. It is nil if there is none, or if the service fails for a reason other than its data.
func (o *outage) lastResort(inv loss.Inventory) *api.Remedy {
	if !o.stuck() {
		return nil
	}
	if !o.noQuorum && slices.ContainsFunc(o.failing, func(node string) bool { r := inv.Find(node); return r == nil || r.Usable() && r.Distrusted == "" }) {
		return nil
	}
	node := ""
	if o.hasData {
		inv.Replicas = slices.DeleteFunc(slices.Clone(inv.Replicas), func(r loss.Replica) bool { return !slices.Contains(o.nodes, r.Node) })
		if newest := inv.Newest(); newest != nil {
			node = newest.Node
		}
	} else if i := slices.IndexFunc(o.nodes, func(n string) bool { return slices.Contains(o.up, n) }); i >= 0 {
		node = o.nodes[i]
	}
	switch {
	case node == "":
		return nil
	case o.noQuorum:
		return o.recoverOn(node)
	}
	r := admit.ForceCommand(o.service, node, o.lastActive).On(node, "", "Start "+o.service+" on "+node+".")
	r.CanLoseData = o.hasData || o.loss.Severe()
	if o.hasData {
		r.Text = fmt.Sprintf("Start %s on %s, which has the newest reachable replica. Acknowledged writes may be lost. Add --plan to see what is at risk.", o.service, node)
	}
	if target := inv.Find(node); target != nil && target.Native {
		r.Text = fmt.Sprintf("Start %s on %s, unless hanode status %[1]s shows a later position on another node. Acknowledged writes may be lost.", o.service, node)
	} else if target != nil && target.Distrusted != "" {
		r.Text += " That replica was changed outside hanode, so inspect its files first."
	}
	if r.Text += o.warnAbout(node); len(r.VerifyOff) > 0 {
		r.Text = fmt.Sprintf("If %s cannot be repaired, make sure that it is powered off. %s", o.lastActive, r.Text)
	}
	missing := slices.DeleteFunc(slices.Clone(o.inSync), func(n string) bool {
		replica := inv.Find(n)
		return n == o.lastActive || replica == nil || replica.Usable()
	})
	if len(missing) > 0 {
		r.Text = fmt.Sprintf("First try to start or repair %s, whose replica was in sync and may have more data. As a last resort: %s", strings.Join(missing, " or "), r.Text)
	}
	return r
}

// whyNoForceHere lets the other site, which does not have this log, check a remedy. That site examines the replicas itself.
func (o *outage) whyNoForceHere() string {
	if err := admit.ForceRemedy(o.cluster, loss.Inventory{}, admit.ForceCommand(o.service, o.self, o.lastActive).On(o.self, "", "")); err != nil {
		return api.AsError(err).Why
	}
	return ""
}

func (o *outage) recoverOn(node string) *api.Remedy {
	others := slices.DeleteFunc(slices.Clone(o.members), func(m string) bool { return m == node })
	return api.OpRecover.Command(api.RecoverRequest{Keep: node, VerifiedOff: others}).On(node, "",
		fmt.Sprintf("If quorum cannot be restored, make sure that all other members (%s) are powered off, then create a new cluster from %s alone. Writes that exist only on those members will be missing.",
			strings.Join(others, ", "), node))
}
