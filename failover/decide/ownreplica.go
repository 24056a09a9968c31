package decide

import (
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lease"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/plan"
)

// OwnReplica reports the state of this node's replica (D21). The node sends one at each change, and one every second while its
// volume server runs.
type OwnReplica struct {
	Service cluster.ServiceNo
	Seq     uint64 // orders the reports, which come from several goroutines
	State   cluster.ReplicaState
	Async   bool // the volume server was started with all volumes in mode async, whatever the spec says now
	Alone   bool // the replica has the durable flag of an active node that continued alone; valid only with Before

	// Before is what the log said before the volume server was asked for State; nil: it was not asked.
	// Only this order shows that a replica was in sync and remounted at the same time.
	Before *cluster.Facts
}

func (OwnReplica) event() {}

func (c *Core) onOwnReplica(e OwnReplica) {
	v := c.find(e.Service)
	if v == nil || c.rec(v) == nil || e.Seq <= v.data.own.Seq {
		return
	}
	was := c.replicaState(v)
	v.data.own = e
	now, l := c.replicaState(v), &c.rec(v).Lock
	if now != was && l.InSync.Has(c.self) { // a Grant may depend on it
		c.nextBeat = min(c.nextBeat, c.soon())
	}
	lost := now == cluster.ReplicaRemounted || now == cluster.ReplicaDistrusted
	if f := e.Before; lost && c.recordsRemounts() && f != nil && f.InSync.Has(c.self) && !f.Rebooted && plan.VouchesForReplicas(l) {
		c.proposeOnce(&v.data.reporting, &state.Command{Remount: &state.Remount{Service: v.no, Remount: lock.Remount{Epoch: f.Epoch, Gen: f.Gen, Node: c.me()},
			Distrusted: now == cluster.ReplicaDistrusted && c.st.FeatureLevel >= cluster.LevelEvidence}})
	}
	if lost { // D21 decides from now on
		v.data.suspectIn = 0
	}
}

// Distrusts reports whether a node has said that its replica of a service starts only by force.
func (c *Core) Distrusts(no cluster.ServiceNo, node cluster.MemberNo) bool {
	v := c.find(no)
	return v != nil && c.facts(v).Reports[node].Replica == cluster.ReplicaDistrusted
}

// unstickForStandby ends the sticky state of a service that has stopped here and cannot resume, so that a standby can take over.
func (c *Core) unstickForStandby(v *service) {
	s := c.rec(v)
	if s == nil || !s.Lock.Sticky || s.Lock.Holder.Node != c.self || c.now < v.data.retry {
		return
	}
	l, me := &s.Lock, c.st.MemberName(c.self)
	alone, known := c.continuedAlone(v, l)
	if !known {
		return
	}
	rebooted := l.MayHold(&c.st.Group, c.me()) == lock.Rebooted && !l.AllRebooted(&c.st.Group)
	var why string
	switch r := c.ownReport(v).Replica; {
	case alone && rebooted && l.Holder != c.me():
		why = " had accepted writes alone before it restarted, so no other replica is in sync"
	case alone:
		return
	case s.Stopped, l.Holder.Inc == 0:
		why = " has stopped the service, so any node may start it"
	case rebooted, r != cluster.ReplicaOpen && r != cluster.ReplicaClosed:
		why = " cannot resume the service from its replica, so an in-sync standby may take over"
	case v.data.yielded != 0 && v.data.yielded == v.grant:
		why = " has given up the service after a failure, so a standby may take over"
	case c.view().Unwanted(c.facts(v)) != "":
		why = " may not run the service any more, so a standby may take over"
	default:
		if _, back := c.witness(); !back || !c.displaced(v) {
			return
		}
		why = " cannot resume the service because of other services, so a standby may take over"
	}
	v.data.retry = c.now.Add(c.renewEvery())
	c.proposeOnce(&v.data.unsticking, &state.Command{
		Sticky: &state.Sticky{Service: v.no, Sticky: lock.Sticky{Epoch: l.Epoch, Gen: l.Gen, Holder: l.Holder, Off: true, Alone: alone}},
		Decision: &state.Decision{Kind: "witness", Service: s.Name, From: me, To: me, OrderedBy: "policy", EpochFrom: l.Epoch, EpochTo: l.Epoch, Outcome: "done",
			Sentence: me + why}})
}

// continuedAlone reports whether this node has acknowledged writes that an in-sync replica may be missing. It is known only after the
// tenure has been fenced: by a Release, or by the start of this run (V0). A later run needs the flag from an intact replica.
func (c *Core) continuedAlone(v *service, l *lock.Service) (alone, known bool) {
	spec, own, files := c.spec(v), &v.data.own, v.data.replicas[c.self]
	switch {
	case l.Holder == c.me():
		return v.data.alone != 0, v.holder.Phase == lease.Released && v.holder.Epoch == l.Epoch
	case !c.joined, spec == nil, v.holder.Epoch > l.Epoch:
		return false, false
	case l.Holder.Inc == 0: // the service was deleted, and has a new in-sync set
		return false, !v.closing && v.holder.Phase != lease.Fenced
	case !l.Data:
		return false, true
	case own.Before == nil, !files.Good, files.Pos.Epoch == 0, own.State != cluster.ReplicaOpen && own.State != cluster.ReplicaRemounted:
		return false, false
	}
	// A memory region continues alone without waiting for the flag.
	return own.Alone, own.Alone || !slices.ContainsFunc(spec.Memories, func(m cluster.MemorySpec) bool { return m.Checkpoint == "sync" })
}

// displaced reports whether other services keep a service off this node.
func (c *Core) displaced(v *service) bool {
	view := c.view()
	c.neighbours(view)
	_, why := view.GiveWay(c.facts(v))
	return why != ""
}

// proposeOnce proposes a command unless its previous proposal is still pending.
func (c *Core) proposeOnce(pending *bool, cmd *state.Command) {
	if !*pending {
		*pending = true
		c.propose(cmd, func(*Core, state.Outcome, error) { *pending = false })
	}
}

// openWithin is how long a Grant waits for a closed replica before another node is chosen.
const openWithin = 2 * time.Minute

func (c *Core) tendReplica(v *service) {
	// The standbys of a stopped database are closed until it is started.
	if s := c.rec(v); v.holder.Renews() || c.replicaState(v) != cluster.ReplicaClosed || s != nil && s.Lock.Durable && s.Stopped {
		v.data.closedAt = 0
	} else if v.data.closedAt == 0 {
		v.data.closedAt = c.now
	}
	if !v.holder.Renews() {
		c.unstickForStandby(v)
	}
}

func (c *Core) recordsRemounts() bool { return c.st.FeatureLevel >= state.KnowsMachines }

// replicaState is ReplicaClosed during a tenure, so that a heartbeat from before its end cannot justify the next Grant.
func (c *Core) replicaState(v *service) cluster.ReplicaState {
	switch {
	case !v.data.told.HasData && c.joined:
		return cluster.ReplicaOpen
	case v.data.own.State == cluster.ReplicaFailed:
	case v.data.own.Seq == 0, v.holder.Renews():
		return cluster.ReplicaClosed
	}
	return v.data.own.State
}

// reportReplica adds the state of the replica to this node's report. If the log cannot record a remount yet, the node
// reports itself as unhealthy, so that a failover prefers another in-sync replica.
func (c *Core) reportReplica(v *service, r *plan.Report) {
	// A return to a disk that has just failed would drop the healthy standby while its takeover waits for approval.
	if f := &v.data.told; v.data.suspectIn != 0 && v.data.suspectIn == f.Grant && slices.ContainsFunc(f.InSync.Without(c.self).List(), c.Alive) {
		r.Ready, r.Unhealthy = false, true
	}
	switch r.Replica = c.replicaState(v); {
	case r.Replica == cluster.ReplicaFailed:
		r.OpenError = v.data.replicas[c.self].Failed
	case r.Replica == cluster.ReplicaClosed && v.data.closedAt != 0 && c.now.Sub(v.data.closedAt) >= openWithin:
		r.Replica = cluster.ReplicaFailed
	case r.Replica == cluster.ReplicaClosed && !r.Serving && c.rec(v) != nil && c.rec(v).Lock.Durable: // its recovery can take minutes
		r.Ready = false
	case r.Replica == cluster.ReplicaDistrusted && c.st.FeatureLevel < cluster.LevelEvidence:
		r.Replica, r.Ready, r.Unhealthy = cluster.ReplicaFailed, false, true
	case r.Replica == cluster.ReplicaDistrusted:
		r.Ready = false
	case r.Replica == cluster.ReplicaRemounted && !c.recordsRemounts():
		if r.Replica = cluster.ReplicaOpen; v.data.told.InSync.Without(c.self) != 0 {
			r.Ready, r.Unhealthy = false, true
		}
	}
}

// rankedPosition is the position with which this node's replica competes after a power loss of all. A distrusted replica outranks none.
func (c *Core) rankedPosition(v *service) (_ cluster.Position, known bool) {
	if v.data.own.State == cluster.ReplicaDistrusted {
		return cluster.Position{}, true
	}
	own := v.data.replicas[c.self]
	return own.Pos, own.Good
}
