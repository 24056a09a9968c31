package data

import (
	"sync/atomic"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/decide"
)

// reportSeq is shared by all services, because a change of the spec can replace the Copy of one.
var reportSeq atomic.Uint64

// NextReport returns the next value of decide.OwnReplica.Seq.
func NextReport() uint64 { return reportSeq.Add(1) }

// ownReplica returns the report for the core, which the caller sends after it has released mu. For before, see decide.OwnReplica.
func (v *Copy) ownReplica(before *cluster.Facts) decide.OwnReplica {
	r := decide.OwnReplica{Service: v.No, Seq: NextReport(), Before: before, Async: v.runsAsync(), Alone: v.last.Alone}
	switch {
	case v.server == nil && !v.since.IsZero():
		r.State = cluster.ReplicaFailed
	case !v.isOpen() || v.grant != 0:
		r.State = cluster.ReplicaClosed
	case v.distrusted != "":
		r.State = cluster.ReplicaDistrusted
	case v.remounted:
		r.State = cluster.ReplicaRemounted
	}
	return r
}

// runsAsync reports whether the volume server was started with modes in which no standby gets in sync. The caller holds mu.
func (v *Copy) runsAsync() bool { return v.terms != nil && !canBeInSync(v.terms.Volumes) }

// reportReplica notifies the core that a volume server has started, has failed to start, is being promoted or is exiting.
func (v *Copy) reportReplica() {
	v.mu.Lock()
	r := v.ownReplica(nil)
	v.mu.Unlock()
	v.Member.Step(r)
}
