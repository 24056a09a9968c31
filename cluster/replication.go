package cluster

import "time"

// The engines of a replication block. All but EnginePostgres are controlled by a script.
const (
	EnginePostgres = "postgres"
	EngineMariaDB  = "mariadb"
	EngineRedis    = "redis"
	EngineScript   = "script"
)

// The modes of a replication block.
const (
	ReplicationSync   = "sync"   // commits wait for the in-sync standbys, and continue if there is none
	ReplicationStrict = "strict" // commits also wait while no standby is in sync
	ReplicationAsync  = "async"  // commits do not wait, and a standby is in sync while it is within MaxLag
)

// The limits of the steps before a database is stopped for a planned move.
const (
	HandoverCheckpoint = 20 * time.Second // the move then continues without the checkpoint
	HandoverDrain      = 5 * time.Second  // the move is then abandoned
)

// ReplicationSpec is a replication block. The service's hot process replicates its own data, and hanode decides which node it follows.
type ReplicationSpec struct {
	Engine         string        `json:"engine"`
	Script         string        `json:"script,omitempty"`
	Mode           string        `json:"mode"`
	MaxLag         time.Duration `json:"max_lag"`
	DataDirectory  string        `json:"data_directory"`
	PasswordFile   string        `json:"password_file"`
	Port           int           `json:"port"`
	MaxRetainedWAL int64         `json:"max_retained_wal"`
}

// CountsBytes reports whether the engine's positions are offsets in its log.
func (r *ReplicationSpec) CountsBytes() bool {
	return r.Engine != EngineMariaDB && r.Engine != EngineScript
}

// Async reports whether commits return before a standby has them. r may be nil.
func (r *ReplicationSpec) Async() bool { return r != nil && r.Mode == ReplicationAsync }

// MaxLoss is the longest period of commits that a failover loses in mode async. A primary needs the extra time to notice the lag,
// or that the database no longer answers, and to start waiting.
func (r *ReplicationSpec) MaxLoss() time.Duration { return r.MaxLag + 3*time.Second }

// Strict reports whether commits wait while there is no standby. r may be nil.
func (r *ReplicationSpec) Strict() bool { return r != nil && r.Mode == ReplicationStrict }

// Database returns the process that a replication block controls, or nil.
func (s *ServiceSpec) Database() *ProcessSpec {
	for i := range s.Processes {
		if s.Replication != nil && s.Processes[i].Standby == "hot" {
			return &s.Processes[i]
		}
	}
	return nil
}

// ChangesInSync reports whether a replica that was in sync under one spec must prove it again under the next (D16). Either may be nil.
func ChangesInSync(was, is *ServiceSpec) bool {
	if was == nil || is == nil || was.Replication == nil && is.Replication == nil {
		return ChangesVolumes(was, is)
	}
	a, b := was.Replication, is.Replication
	return a == nil || b == nil || a.Async() && (!b.Async() || b.MaxLag < a.MaxLag) || a.DataDirectory != b.DataDirectory || a.Engine != b.Engine
}

// ReadersSpec is a readers block. Its service runs next to a current standby of a database, or else next to the primary.
type ReadersSpec struct {
	Database string        `json:"database"` // a service with a replication block
	MaxLag   time.Duration `json:"max_lag"`
}
