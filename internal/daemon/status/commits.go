package status

import (
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
)

// blockedAfter exceeds the time after which a primary with a quorum drops a standby.
const blockedAfter = 2 * time.Second

// addWaitingCommits covers a primary in mode strict that cannot drop its last standby, because it has no quorum.
func addWaitingCommits(v *api.Service, spec *cluster.ServiceSpec, quorum bool) {
	primary := v.Replication.Replica(v.Active)
	if quorum || primary == nil || primary.State != api.DatabasePrimary || !spec.Replication.Strict() {
		return
	}
	if !slices.ContainsFunc(v.Replication.Replicas, func(r api.DatabaseReplica) bool { return r.Lag != nil && r.Lag.Ms.D() < blockedAfter }) {
		v.Replication.Blocked, v.Note = true, "commits are waiting, because no standby responds and the replication mode is strict"
	}
}

// addFailoverCost qualifies the forecast for a database whose failover blocks commits, or can lose some. spec may be nil.
func addFailoverCost(v *api.Service, spec *cluster.ServiceSpec) {
	switch {
	case spec == nil || v.Outlook != api.OutlookFailover && v.Outlook != api.OutlookManual:
	case v.CommitsNeed(v.Active):
		v.IfActiveFails += ", reads only"
	case spec.Replication.Async():
		v.IfActiveFails += ", may lose " + human.Duration(spec.Replication.MaxLoss())
	}
}
