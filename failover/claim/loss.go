package claim

import (
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/plan"
	"github.com/hanode/hanode/internal/base/human"
)

// Loss says which writes a promotion may lose.
type Loss struct {
	extent extent
	text   string
}

const noLoss = "no acknowledged writes"

type extent int

const (
	anyWrites extent = iota
	unsyncedWrites
	asyncCommits
	noWrites
	notStored // hanode stores no data for the service, and nothing suggests that the service has any
)

// String completes "Data lost:".
func (l Loss) String() string {
	if l.text == "" {
		return "unknown"
	}
	return l.text
}

// Forecast is the loss as a sentence, for a promotion that has not happened yet.
func (l Loss) Forecast() string {
	switch l.extent {
	case noWrites:
		return "No acknowledged write is lost."
	case asyncCommits:
		return "No synchronous commit is lost."
	case unsyncedWrites:
		return "No fsynced write is lost. Writes that were not fsynced may be lost."
	}
	return "Data loss: " + l.String() + "."
}

// Severe reports whether data may be lost that the application considers durable.
func (l Loss) Severe() bool { return l.extent == anyWrites }

// Promotion is the evidence about the start of a service on a node.
type Promotion struct {
	Spec *cluster.ServiceSpec

	InSync            bool // the lock admits the node's replica without force
	SameNode          bool // the node was also the last active one
	NeverServed       bool // no node of this site has accepted a write since the service was created or arrived
	Flushed           bool // the last active node stopped the service, and replicated everything
	FlushedAtShutdown bool // the log records that the volumes were synced to disk when the cluster shut down

	Stale         bool   // see plan.Service.Stale
	Forked        bool   // recover or restore has declared the replica to be in sync, without comparing it
	Recreated     bool   // the service was removed and applied again, and its earlier files exist
	CachesLost    string // why all in-sync replicas lost their unsynced writes, or ""
	LostOnArrival string // what the move from the other site may have lost, or ""
}

// Loss counts a write that the mode does not protect as kept only with evidence of a flush (S3).
func (p Promotion) Loss() Loss {
	const unsynced = "possibly writes that were not fsynced"
	none, s := Loss{noWrites, noLoss}, p.Spec
	hasMode := func(mode string) bool {
		return slices.ContainsFunc(s.Volumes, func(v cluster.VolumeSpec) bool { return v.Mode == mode })
	}
	switch {
	case s == nil || !p.InSync:
		return Loss{}
	case p.Forked && s.HasData():
		return Loss{text: "unknown, because the cluster was recovered or restored, and its former members may have had newer writes"}
	case p.Recreated:
		return Loss{text: "unknown, because the service was removed and applied again; the decision of that apply names anything that was discarded"}
	case p.NeverServed && p.LostOnArrival != "":
		return Loss{text: p.LostOnArrival}
	case s.Replication.Async() && !p.SameNode && !p.Flushed && !p.NeverServed:
		return Loss{text: "possibly the commits of the last " + human.Duration(s.Replication.MaxLoss()) + ", because replication is asynchronous"}
	case s.Replication != nil: // a session can turn synchronous_commit off
		return Loss{asyncCommits, "no synchronous commits"}
	case ReplicatesItself(s):
		return Loss{text: "unknown, because " + OwnReplication}
	case p.Stale:
		return Loss{text: "unknown, because the standby was not ready, and any state that the service replicates itself may be outdated"}
	case !storesData(s):
		return Loss{notStored, "unknown, because hanode stores no data for this service"}
	case p.FlushedAtShutdown && len(s.Memories)+len(s.Disks) == 0:
		return none
	case p.CachesLost == "" && (p.NeverServed || p.Flushed):
		return none
	case !p.SameNode && !p.Flushed && hasMode("async"):
		return Loss{text: "possibly the latest writes, because replication is asynchronous"}
	case p.CachesLost != "" && len(s.Memories) > 0:
		return Loss{text: unsynced + " and the contents of memory regions, because " + p.CachesLost}
	case p.CachesLost != "":
		return Loss{unsyncedWrites, unsynced + ", because " + p.CachesLost}
	}
	var files Loss
	switch {
	case len(s.Disks) > 0, !p.SameNode && hasMode("sync-on-fsync"):
		files = Loss{unsyncedWrites, unsynced}
	case slices.ContainsFunc(s.Volumes, cluster.VolumeSpec.Image):
		files = Loss{unsyncedWrites, unsynced + ", because no flush of the image was recorded"}
	default:
		files = none
	}
	if !slices.ContainsFunc(s.Memories, func(m cluster.MemorySpec) bool { return m.Checkpoint == "timed" || m.Checkpoint == "async" }) {
		return files
	}
	text := "possibly changes to memory since the last replicated checkpoint"
	if files != none {
		text += ", and " + files.text
	}
	return Loss{text: text}
}

// RestartLoss is the loss when a failed service is restarted on its active node. atRisk is false if no replica depends on its processes.
func RestartLoss(s *cluster.ServiceSpec) (loss Loss, atRisk bool) {
	if !ReplicatesItself(s) {
		return Loss{}, false
	}
	return Loss{text: "unknown, because the service was restarted in place with only the data that it had saved, and its standby may have copied that state"}, true
}

// RecordedLoss checks the loss that a decision has recorded against the service's spec at that time, which may be nil.
// A leader with an older version denies any loss even if hanode does not hold the data, and a site move judges only the volumes.
func RecordedLoss(text string, s *cluster.ServiceSpec) string {
	if s != nil && !storesData(s) && slices.Contains([]string{noLoss, "nothing acknowledged", Nothing}, text) {
		return Promotion{Spec: s, InSync: true}.Loss().String()
	}
	return text
}

// OwnReplication is the reason why nothing is known about the data of a service for which ReplicatesItself is true.
const OwnReplication = "hanode does not replicate this service's data, and cannot know whether its standby has every write"

// ReplicatesItself reports whether the standbys of a service have state, although hanode stores no data for it.
func ReplicatesItself(s *cluster.ServiceSpec) bool { return plan.KeepsOwnState(s) && !storesData(s) }

func storesData(s *cluster.ServiceSpec) bool { return s.HasData() || len(s.Disks) > 0 }
