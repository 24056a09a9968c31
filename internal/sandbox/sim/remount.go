package sim

import (
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
)

// backing is the state of the file system below a replica (D21). If it fails, the volume server exits, and the replica loses
// what was not durable although the host keeps its boot ID.
type backing struct {
	failed    bool // until it is mounted again
	remounted bool // until the replica is resynced or promoted
	reports   uint64

	// A Grant to a standby can be on its way when its file system fails. One that is proposed before racesUntil counts as a second
	// failure, however late it commits.
	racesUntil, grantProposed int64
}

// grantInFlight bounds the time from a heartbeat to the proposal of a Grant that relies on it.
const grantInFlight = 5 * time.Second

func (w *world) noteGrantProposal(c *state.Command) {
	if g := c.Grant; g != nil && w.o.Remounts {
		w.hosts[g.To.Node-1].volume(g.Service).fs.grantProposed = w.t
	}
}

// failFileSystems breaks a random replica's file system every few seconds, and remounts it later.
func (w *world) failFileSystems() {
	if w.healed {
		return
	}
	w.after(w.between(100*time.Millisecond, 4*time.Second), w.failFileSystems)
	h := w.pick()
	for _, v := range h.volumes {
		if v.facts.HasData && !v.fs.failed {
			v.failFileSystem(w.span())
		}
	}
}

func (v *volume) failFileSystem(repairIn time.Duration) {
	h, w := v.h, v.h.w
	w.log(h, "FAULT: the file system of service %d fails for %v", v.no, repairIn)
	active := v.open()
	v.fs.failed, v.fs.remounted = true, true
	v.depose()
	v.lostPower()
	if h.up && !active {
		v.fs.racesUntil = w.t + int64(grantInFlight)
		if w.acked(v.no).promoting == v {
			w.checkAcked(v, "power")
		}
	}
	v.reportOwn()
	v.giveUp()
	w.after(repairIn, func() {
		w.log(h, "remounts the file system of service %d", v.no)
		v.fs.failed = false
		v.pollRemounted()
	})
}

// giveUp ends the tenure of a replica that cannot be opened.
func (v *volume) giveUp() {
	if v.h.up {
		v.h.post(decide.DiskFailed{Service: v.no, Text: "I/O error", Ended: true})
	}
}

// pollRemounted repeats the report, as the daemon does, so that a lost proposal is retried.
func (v *volume) pollRemounted() {
	v.reportOwn()
	if v.fs.remounted && !v.fs.failed {
		v.h.w.after(time.Second, v.pollRemounted)
	}
}

// verified notes that the replica was resynced or promoted.
func (v *volume) verified() {
	if v.fs.remounted {
		v.fs.remounted = false
		v.reportOwn()
	}
}

// mustLeaveSet reports whether the replica may not be repaired yet, because the log still lists it as in sync (D5).
func (v *volume) mustLeaveSet(source *volume) bool {
	return v.fs.remounted && (source.facts.InSync | source.waits).Has(no(v.h.i))
}

// reportOwn reports the position and the state of the replica to the core.
func (v *volume) reportOwn() {
	if !v.h.up || v.run != v.h.life {
		return
	}
	v.fs.reports++
	before := v.facts.Facts
	r := decide.OwnReplica{Service: v.no, Seq: v.fs.reports, Before: &before, Alone: v.flag != 0}
	switch {
	case v.h.w.o.Plant == "remount-unreported":
	case v.fs.failed && v.h.w.o.Plant != "grant-before-open":
		r.State = cluster.ReplicaFailed
	case v.fs.remounted && !v.fs.failed:
		r.State = cluster.ReplicaRemounted
	}
	own := decide.Replica{Service: v.no}
	own.Member, own.Pos, own.Good, own.Connected = no(v.h.i), v.last(), !v.fs.failed, !v.fs.failed
	v.h.post(own)
	v.h.post(r)
}

// holderCannotReturn reports whether the operator can see that the last active node will not resume the service.
func holderCannotReturn(l *lock.Service, g *lock.Group) bool {
	return g.Admission(l.Holder.Node).Inc != l.Holder.Inc || l.Remounted(l.Holder.Node)
}
