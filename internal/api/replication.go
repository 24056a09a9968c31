package api

// ReasonReadersOutdated is the reason for which a service with a readers block is not protected if its active node has no current replica.
const ReasonReadersOutdated = "readers-outdated"

// Replication describes a database that replicates its own data.
type Replication struct {
	Engine    string                `json:"engine"`
	Mode      string                `json:"mode"`    // sync, strict, async
	Blocked   bool                  `json:"blocked"` // in mode strict, commits are waiting because there is no standby
	Replicas  List[DatabaseReplica] `json:"replicas"`
	Divergent List[DivergentData]   `json:"divergent"`
}

// The states of a DatabaseReplica.
const (
	DatabaseUnknown    = "unknown"
	DatabasePrimary    = "primary"
	DatabaseStreaming  = "streaming"
	DatabaseConnecting = "connecting"
	DatabaseStarting   = "starting"
	DatabaseStopped    = "stopped"
	DatabaseRewinding  = "rewinding"
	DatabaseCloning    = "cloning"
	DatabaseUnusable   = "unusable"
)

// DatabaseReplica is the database on one node. Service.InSync says whether it can be promoted.
type DatabaseReplica struct {
	Member   string       `json:"member"`
	State    string       `json:"state"`
	Position string       `json:"position,omitempty"` // in the database's notation
	Lag      *DatabaseLag `json:"lag,omitempty"`      // absent unless the primary has just measured it
	Clone    *CloneState  `json:"clone,omitempty"`
	Why      string       `json:"why,omitempty"` // it is not streaming
}

// DatabaseLag is how far a standby is behind its primary.
type DatabaseLag struct {
	Bytes       int64  `json:"bytes"` // not yet stored by the standby; -1: the positions are not bytes
	Ms          Millis `json:"ms"`
	ReplayBytes int64  `json:"replay_bytes"` // stored, but not yet visible to queries; -1: as for Bytes

	ReplayEntries int64 `json:"replay_entries,omitempty"` // replaces ReplayBytes if that is -1
}

// CloneState is the progress of a clone.
type CloneState struct {
	DoneBytes  int64 `json:"done_bytes"`
	TotalBytes int64 `json:"total_bytes"`
}

// DivergentData is a directory with writes that the primary does not have.
type DivergentData struct {
	Member  string `json:"member"`
	Path    string `json:"path"`
	Whole   bool   `json:"whole"`   // it is a complete data directory, and not only WAL
	Commits int64  `json:"commits"` // -1: unknown
}

// Replica returns the replica on a node, or nil. r may be nil.
func (r *Replication) Replica(node string) *DatabaseReplica {
	for i := 0; r != nil && i < len(r.Replicas); i++ {
		if r.Replicas[i].Member == node {
			return &r.Replicas[i]
		}
	}
	return nil
}
