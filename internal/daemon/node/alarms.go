package node

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/raft"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/notify"
	"github.com/hanode/hanode/failover/plan"
	"github.com/hanode/hanode/failover/remedy"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/incident"
	"github.com/hanode/hanode/internal/daemon/admit"
	"github.com/hanode/hanode/internal/daemon/status"
	"github.com/hanode/hanode/netid/vip"
)

// raise sets an alarm, or renews its text. words are those that its text leaves open.
func (n *Node) raise(k *alarm.Kind, object string, words ...any) {
	n.raiseAlarm(k.Of(object, words...))
}

func (n *Node) raiseAlarm(a alarm.Alarm) {
	if expected := n.expected.Load(); expected != nil && slices.Contains(*expected, incident.Key{Code: a.Code, Object: a.Object}) {
		a.Severity = alarm.Info
	}
	if n.alerts.Raise(notify.Alarm{Alarm: a, Since: time.Now()}) {
		n.log.Warn(a.Text, "alarm", a.Code, "object", a.Object, "do", a.Remedy)
	}
}

// clear ends an alarm.
func (n *Node) clear(k *alarm.Kind, object string) { n.end(k.Code, object) }

// bound raises an alarm, ends it, or leaves it as it is.
func (n *Node) bound(k *alarm.Kind, object string, bad, good bool, words ...any) {
	switch {
	case bad:
		n.raise(k, object, words...)
	case good:
		n.clear(k, object)
	}
}

// look is a look at all objects of some kinds of alarms.
type look struct {
	n     *Node
	found map[[2]string]bool // code and object
}

func (n *Node) look() look { return look{n, map[[2]string]bool{}} }

func (l look) raise(k *alarm.Kind, object string, words ...any) {
	l.found[[2]string{k.Code, object}] = true
	l.n.raise(k, object, words...)
}

// keep leaves an alarm as it is, whether it is active or not.
func (l look) keep(k *alarm.Kind, object string) { l.found[[2]string{k.Code, object}] = true }

// clearOthers ends the alarms of these kinds that the look has not found again.
func (l look) clearOthers(kinds ...*alarm.Kind) {
	for _, a := range l.n.standing() {
		if !l.found[[2]string{a.Code, a.Object}] && slices.ContainsFunc(kinds, func(k *alarm.Kind) bool { return k.Code == a.Code }) {
			l.n.end(a.Code, a.Object)
		}
	}
}

// clearCopy ends what is said of a service's data here, which are served no more.
func (n *Node) clearCopy(service string) {
	for _, a := range n.standing() {
		if name, _, _ := strings.Cut(a.Object, "/"); a.Ends == alarm.WithCopy && name == service {
			n.end(a.Code, a.Object)
		}
	}
}

func (n *Node) end(code, object string) {
	if n.alerts.Clear(code, object) {
		n.log.Info("alarm cleared", "alarm", code, "object", object)
	}
}

// standing lists all alarms, the oldest first.
func (n *Node) standing() []notify.Standing {
	return slices.DeleteFunc(n.alerts.Standing(), func(a notify.Standing) bool {
		over := a.Lasts > 0 && time.Since(a.Last) > a.Lasts
		if over {
			n.end(a.Code, a.Object)
		}
		return over
	})
}

func (n *Node) onRaftAlarm(a raft.Alarm) {
	name := n.dir.Identity.Name
	if stalled := a.Kind == raft.AlarmStalled; stalled || a.Kind == raft.AlarmRecovered {
		n.logStall.update(func(s *remedy.LogStall) { *s = remedy.LogStall{Stalled: stalled} })
		n.conscience.onDisk(stalled)
	}
	switch a.Kind {
	case raft.AlarmSetBack:
		n.raise(alarm.SetBack, a.Member, a.Text)
	case raft.AlarmReplaced:
		n.clear(alarm.SetBack, a.Member)
	case raft.AlarmRecovered:
		n.clear(alarm.StoreStalled, name)
		n.clear(alarm.StoreHopeless, name)
	case raft.AlarmHopeless:
		n.raise(alarm.StoreHopeless, name, a.Text)
		n.logStall.update(func(s *remedy.LogStall) { s.Lasting = true })
	case raft.AlarmStalled:
		n.raise(alarm.StoreStalled, name, a.Text)
	case raft.AlarmDiskFull:
		n.raise(alarm.StoreDiskFull, name, a.Text)
	case raft.AlarmBallast:
		n.raise(alarm.StoreBallast, name, a.Text)
	}
}

// noteMove raises an alarm for each unplanned move, until somebody acknowledges it. It runs on the loop.
func (n *Node) noteMove(cmd *state.Command, o state.Outcome) {
	if o.Err() != nil {
		return
	}
	if a := cmd.AckAlarm; a != nil && a.Code == alarm.FailedOver.Code {
		n.clear(alarm.FailedOver, a.Object)
		for _, s := range n.list() {
			if a.Object == "" {
				n.clear(alarm.FailedOver, s.Name)
			}
		}
	}
	if cmd.Join != nil {
		n.incidents.Joined(n.m.StateNow(), cmd)
	}
	if !n.admitted.Load() { // the log replays what happened before this run
		return
	}
	n.noteDecision(cmd, o)
	if d := cmd.Decision; cmd.Grant != nil && d != nil && unplanned(d) {
		n.raise(alarm.FailedOver, d.Service, d.From, d.To, d.Sentence, api.DecisionID(o.Decision))
	}
}

// unplanned reports whether a grant moved a service because of a fault. A drain, a failback and the shutdown of a daemon
// are carried out by the cluster too, but an operator has requested or configured them.
func unplanned(d *state.Decision) bool {
	switch {
	case d.OrderedBy != "policy" || d.From == api.NoMember || d.From == d.To, d.Kind == "start": // a recreated service starts "from" its last node
		return false
	case d.Kind == "switchover": // a node that is overloaded also switches over, and that is a fault
		return !api.IsShutdownReason(d.From, d.Reason)
	}
	return d.Kind != "drain" && d.Kind != "failback"
}

// witnessGone is how long a member must have been silent for the alarm: as long as the active waits until it goes on without its witness.
const witnessGone = 5 * time.Second

// startWithoutQuorum is how long a daemon that has just started may wait for a quorum without an alarm.
const startWithoutQuorum = time.Minute

// watchMembers raises an alarm for each silent node, for each voting witness that nobody has heard for long (the next failure is not survived), for a lost
// quorum, and for each service that is held: nothing moves that until an operator says so.
func (n *Node) watchMembers() {
	var nodes, witnesses []string
	held, missed := map[string]string{}, map[string]state.Appointment{}
	spareVote := false
	c := n.m.Snapshot()
	if c.Err() != nil {
		return
	}
	_, total, needed, quorum := c.Quorum()
	awaits := status.Awaiting(c, needed, total)
	if total == 0 { // the state is loaded only once there is a leader
		quorum, awaits = n.m.Now().Sub(n.begun) < startWithoutQuorum, "the other members"
	}
	var reachable cluster.MemberSet
	for i := range c.State().Members {
		switch m := &c.State().Members[i]; {
		case m.Removed:
		case m.No == c.Self() || c.Age(m.No) < witnessGone:
			reachable = reachable.With(m.No)
		case m.Role == cluster.RoleNode:
			nodes = append(nodes, m.Name)
		case m.Role == cluster.RoleWitness && c.State().Group.IsVoter(m.No) && n.m.Now().Sub(n.begun) >= witnessGone:
			witnesses = append(witnesses, m.Name)
		}
	}
	spareVote = plan.SurvivesAny(&c.State().Group, reachable)
	for i := range c.State().Services {
		if s := &c.State().Services[i]; s.Lock.Held {
			held[s.Name] = s.HeldWhy
		}
		if a := c.State().Services[i].Appointment; a != nil && a.Missed != "" {
			missed[a.Service] = *a
		}
	}
	look := n.look()
	for _, name := range nodes {
		switch m := c.State().MemberByName(name); {
		case !m.Drained && c.ShutDown(m.No):
			look.raise(alarm.NodeShutDown, name)
		case !quorum || admit.Removal(c, "replacement", name, false) != nil:
			look.raise(alarm.NodeNotReplaceable, name)
		case m.Drained:
			look.raise(alarm.DrainedNodeOffline.At(alarm.Info), name)
		default:
			look.raise(alarm.NodeSilent, name)
		}
	}
	for _, name := range witnesses {
		switch {
		case spareVote:
			look.raise(alarm.WitnessUnreachable, name)
		case !quorum:
			look.raise(alarm.WitnessAndQuorumLost, name)
		default:
			look.raise(alarm.WitnessLost, name)
		}
	}
	for name, why := range held {
		look.raise(alarm.Held, name, why)
	}
	for name, a := range missed {
		look.raise(alarm.SwitchoverMissed, name, a.To, time.UnixMilli(a.At).Format("2006-01-02 15:04 MST"), a.Missed)
	}
	look.clearOthers(alarm.NodeSilent, alarm.WitnessLost, alarm.WitnessUnreachable, alarm.Held, alarm.SwitchoverMissed)
	n.bound(alarm.NoQuorum, n.dir.Identity.Cluster, !quorum, quorum, awaits)
}

func (n *Node) onVIP(e vip.Event) {
	switch e.Kind {
	case vip.Duplicate:
		if s := n.byNo(e.Service); s == nil || !s.IsActive() {
			return // the next active has it already, and here it is on its way out, behind a shut gate
		}
		n.raise(alarm.DuplicateAddress, e.Prefix.Addr().String(), e)
	case vip.MACConflict:
		if s := n.byNo(e.Service); s != nil && s.IsActive() {
			name := s.LatestSpec().Name
			// The remedy offers an address that differs from the one in conflict, even if the other cluster was restored from this one's backup.
			n.raise(alarm.MACConflict, name, e, cluster.DeriveMAC(n.dir.Identity.ClusterID+e.MAC.String(), name))
		}
	default:
		n.log.Warn(e.String(), "interface", e.Interface, "address", e.Prefix.String())
	}
}

// alertBroken raises an alarm for an alert that tells nobody. The alarm itself is told by the others.
func (n *Node) alertBroken(name string, err error) {
	if err == nil {
		n.clear(alarm.AlertBroken, name)
		return
	}
	n.raise(alarm.AlertBroken, name, err)
}

// Days before the end of a certificate at which its alarm is raised and becomes worse. It is renewed by itself when 30 days are left, so that the first
// says that this has not worked for a day.
const (
	certOverdue = 29
	certSoon    = 7
	certNow     = 1
)

// watchCerts raises an alarm for each certificate that was not renewed in time.
func (n *Node) watchCerts() {
	if _, agreed := n.m.AgreedTime(); !agreed {
		return // the alarm clock, or those about silent members, say what is wrong
	}
	certs, err := n.operator.Members.CertStatus(n.ctx)
	if err != nil {
		return // the daemon ends
	}
	for _, c := range certs.Members {
		if c.State == "unknown" {
			continue
		}
		severity, state := certAlarm(c)
		n.bound(alarm.CertExpires.At(severity), c.Member, severity != "", severity == "", state)
	}
}

// certAlarm is how bad it is; "": all is well.
func certAlarm(c api.Cert) (severity, state string) {
	left := c.LeftMs.D()
	days := int(left / (24 * time.Hour))
	state = fmt.Sprintf("expires in %s and has not been renewed", api.Counted(int64(days), "day"))
	switch {
	case left <= 0:
		return alarm.Crit, "has expired. Existing members still accept it, but new members cannot join through it"
	case days < certNow:
		return alarm.Crit, "expires within a day and has not been renewed"
	case days < certSoon:
		return alarm.Warn, state
	case days < certOverdue:
		return alarm.Info, state
	}
	return "", ""
}
