package status

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/claim"
	"github.com/hanode/hanode/failover/plan"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/replication/loss"
)

// RecoverAfter is how long a site must have been without quorum before recover is accepted.
const RecoverAfter = 60 * time.Second

// outage is what keeps this site from starting a service that it holds. Its methods are pure.
type outage struct {
	service string
	self    string
	nodes   []string // that may run it
	members []string // of this site, with witnesses
	up      []string // those of members that are reachable
	hasData bool
	loss    claim.Loss // of a failover to an in-sync node

	quorumLost time.Duration // 0: there is a quorum
	automatic  bool          // a node starts it without an operator
	unblock    []string      // the arguments of a command that lets an in-sync node start it
	unblocks   string        // what that command does
	failing    []string      // in-sync nodes that report that they cannot run it
	inSync     []string
	lastActive string // "": the log names none
}

func outageOf(self string, c *snapshot.Detail, view *plan.View, s *state.Service) *outage {
	st := c.State()
	look, _ := c.Look(s.No)
	f := look.Facts
	if f == nil || f.Spec == nil || f.Spec.Run == "everywhere" || s.Stopped {
		return nil
	}
	failover := claim.Promotion{Spec: f.Spec, InSync: true, Stale: look.Outlook.Stale != 0}
	if f.PowerLost {
		failover.CachesLost = plan.WhyAllLostWrites(&s.Lock)
	}
	o := &outage{service: s.Name, self: self, nodes: f.Spec.Nodes, inSync: inSyncNames(st, s), hasData: s.Lock.Data, loss: failover.Loss()}
	for i := range st.Members {
		m := &st.Members[i]
		if m.Removed {
			continue
		}
		o.members = append(o.members, m.Name)
		if m.No == c.Self() || c.Alive(m.No) {
			o.up = append(o.up, m.Name)
		}
		if m.No == s.Lock.Holder.Node {
			o.lastActive = m.Name
		}
	}
	if _, _, _, quorum := c.Quorum(); !quorum {
		o.quorumLost = max(c.QuorumLost(), 1)
		return o
	}
	o.automatic = look.Moving || !c.Joined()
	o.findCandidates(st, s, f)
	switch {
	case s.Lock.Held:
		o.unblockWith("Reset the failover limit", "service", "clear", s.Name)
	case look.Unfenced != "":
		o.unblockWith("Power "+look.Unfenced+" off manually, then confirm that it is off", "fence", "confirm", look.Unfenced)
	case look.Awaits == "" || view.Decide(f).Move:
	case f.Paused:
		o.unblockWith("Resume automatic failover", "resume", s.Name)
	case len(f.Spec.Approvers) > 0:
		o.unblockWith("Approve the pending failover", "approve", s.Name)
	default:
		o.unblockWith("Confirm the pending failover", "failover", s.Name)
	}
	return o
}

func (o *outage) unblockWith(what string, args ...string) {
	o.automatic, o.unblocks, o.unblock = false, what, args
}

// findCandidates looks at the reachable nodes to which the log would grant the service.
func (o *outage) findCandidates(st *state.State, s *state.Service, f *plan.Service) {
	// After a power loss of all in-sync nodes, the one with the most data starts once all are back.
	allBack := s.Lock.AllRebooted(&st.Group) && !slices.ContainsFunc(s.Lock.InSync.List(), func(n cluster.MemberNo) bool { return !slices.Contains(o.up, st.MemberName(n)) })
	for _, name := range o.nodes {
		m := st.MemberByName(name)
		if m == nil || !slices.Contains(o.up, name) || s.Lock.Sticky && m.No != s.Lock.Holder.Node {
			continue
		}
		switch may := s.Lock.MayHold(&st.Group, lock.Holder{Node: m.No, Inc: st.Group.Admission(m.No).Inc}); {
		case may != lock.Accepted && may != lock.NotAdmitted && !(may == lock.Rebooted && allBack):
		case f.Reports[m.No].Unhealthy, f.Reports[m.No].Replica == cluster.ReplicaDistrusted:
			o.failing = append(o.failing, name)
		case m.Drained:
			o.unblocks, o.unblock = "Allow the drained node "+name+" to run services again", []string{"member", "undrain", name}
		case f.Avoids.Has(m.No):
			o.unblocks, o.unblock = "Allow "+s.Name+" to run on "+name+" again", []string{"service", "avoid", s.Name, "--clear"}
		default:
			o.automatic = true
		}
	}
}

// unblocking is the remedy that lets the cluster fail over normally; nil: there is none.
func (o *outage) unblocking() *api.Remedy {
	if o.automatic || o.unblock == nil {
		return nil
	}
	return &api.Remedy{Command: append([]string{"hanode"}, o.unblock...), Node: o.self, CanLoseData: o.loss.Severe(), Text: o.unblocks + ". " + o.loss.Forecast()}
}

// stuck says that only force or recover can start the service at this site.
func (o *outage) stuck() bool {
	return o.quorumLost >= RecoverAfter || o.quorumLost == 0 && !o.automatic && o.unblock == nil
}

// lastResort is force or recover on the reachable node of this site that has the newest consistent
// data. It is nil if there is none, or if the service fails for a reason other than its data.
func (o *outage) lastResort(inv loss.Inventory) *api.Remedy {
	if !o.stuck() {
		return nil
	}
	if o.quorumLost == 0 && slices.ContainsFunc(o.failing, func(node string) bool { r := inv.Find(node); return r == nil || r.Usable() && r.Distrusted == "" }) {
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
	case o.quorumLost > 0:
		return o.recoverOn(node)
	}
	r := &api.Remedy{Command: []string{"hanode", "force", o.service, "--to", node, "--accept-loss"}, Node: node, CanLoseData: o.hasData || o.loss.Severe(), Text: "Start " + o.service + " on " + node + "."}
	if o.hasData {
		r.Text = fmt.Sprintf("Start %s on %s, which has the newest reachable replica. Acknowledged writes may be lost. Add --plan to see what is at risk.", o.service, node)
	}
	if target := inv.Find(node); target != nil && target.Distrusted != "" {
		r.Text += " That replica was changed outside hanode, so inspect its files first."
	}
	if o.lastActive != "" && o.lastActive != node {
		r.Command, r.VerifyOff = append(r.Command, "--i-have-verified-off="+o.lastActive), []string{o.lastActive}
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

func (o *outage) recoverOn(node string) *api.Remedy {
	others := slices.DeleteFunc(slices.Clone(o.members), func(m string) bool { return m == node })
	return &api.Remedy{Command: []string{"hanode", "recover", "--keep", node, "--i-have-verified-off=" + strings.Join(others, ",")}, Node: node, CanLoseData: true, VerifyOff: others,
		Text: fmt.Sprintf("If quorum cannot be restored, make sure that all other members (%s) are powered off, then create a new cluster from %s alone. Writes that exist only on those members will be missing.",
			strings.Join(others, ", "), node)}
}
