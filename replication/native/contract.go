// Package native contains the rules for a database that replicates its own data (N1 to N9 in docs/protocol.md).
//
// The log's in-sync set decides which standby may be promoted, as it does for volumes. Primary keeps that set true: it selects the
// standbys that commits wait for, and reports when one may join. Judge and Rejoin decide what a node may do with its own replica.
//
// The package is pure. A driver (replication/postgres or replication/script) observes and controls the database, and
// internal/daemon/replicator connects the two with the deciding core.
package native

import (
	"errors"

	"github.com/hanode/hanode/cluster"
)

// Position is an offset in the database's log. It grows with each write, and is comparable between a primary and its standbys.
type Position uint64

// Sample is one observation of a running database.
type Sample struct {
	Primary  bool
	Position Position // the end of the log that is on disk
	Applied  Position // the end of what queries see
	Stored   Position // a position that Stored.Reached can verify later; 0: none

	Streaming bool // a standby is receiving from its source
	Idle      bool // it neither leads nor follows, as after each start of a database with a script (N9)
	Paused    bool // a standby has stopped replaying, so its promotion could fail or end early

	Waiting string // the external command for which a standby's replay is waiting, or ""

	Overridden bool      // the primary's settings no longer make commits wait as requested
	Standbys   []Standby // those that are connected to the primary for the current tenure

	Restarted bool              // the primary was idle, so earlier positions mean nothing (N9)
	Lost      cluster.MemberSet // the standbys that report Peer.Restarted, or whose acknowledgments do not arrive
}

// Peer is what a node tells the others about a database that does not know them itself (N9).
type Peer struct {
	Identity string `json:"identity,omitempty"`

	Tenure  cluster.Epoch     `json:"tenure,omitempty"`  // of a primary that is serving
	Run     string            `json:"run,omitempty"`     // changes with each promotion
	Counted cluster.MemberSet `json:"counted,omitempty"` // see Primary.Counted

	Follows   string   `json:"follows,omitempty"` // the Run from which a standby is streaming
	Restarted bool     `json:"restarted,omitempty"`
	Position  Position `json:"position,omitempty"`
	Applied   Position `json:"applied,omitempty"`
}

// Standby is what a primary knows about one standby.
type Standby struct {
	Member    cluster.MemberNo
	Position  Position
	Applied   Position
	Streaming bool // it has caught up at least once, so its acknowledgments can release commits

	Cloning       bool
	Copied, Total int64 // of the clone, in bytes; Total is 0 while it is unknown
}

// Waits names the standbys that must all have a commit before it returns.
type Waits struct {
	Tenure  cluster.Epoch // only standbys that were attached in this tenure count (N4)
	Members cluster.MemberSet
	Blocked bool // no commit may return
}

// Stored describes the data of a database that is not running.
type Stored struct {
	Empty     bool
	Directory uint64 // changes when the data directory is replaced
	Identity  string // the same for all replicas of one database
	Standby   bool   // it must start as a standby
	Served    bool   // it last ran as a primary, and is not a backup that has yet to be recovered
	Reached   bool   // it contains the position in the receipt
	Restarted bool   // it is a standby that has not kept what it acknowledged before its last stop (N9)
}

// Relation is how a replica's history relates to the primary's.
type Relation uint8

const (
	Behind    Relation = iota // it can catch up by streaming
	Gap                       // the primary no longer has the log that it needs
	Diverged                  // it has writes that the primary does not have, and can save them
	Unrelated                 // the two cannot be compared, or the writes cannot be saved separately
)

// Comparison is the result of asking a primary about a replica.
type Comparison struct {
	Tenure   cluster.Epoch // that the primary announces
	Identity string        // of the primary
	Relation Relation
	Counted  bool     // the primary relies on this replica, and attaching it again would discard what it has not replayed (N9)
	Fork     Position // where a diverged replica leaves the primary's history
	Evidence string   // for the log: why the relation is Unrelated
}

// Divergent is data that a node has saved because the primary does not have it.
type Divergent struct {
	Path    string
	Whole   bool  // it is a complete data directory, and not only the end of the log
	Commits int64 // -1: unknown
}

// ErrRefused marks the error of a database that is running, but does not let its driver in.
var ErrRefused = errors.New("the database refused the connection")

// ErrRunning marks the error of a data directory that is used by a server which hanode has not started.
var ErrRunning = errors.New("is already running")

// ErrNoPrimary marks the error of a source that is unreachable or is not serving yet. Waiting is the only remedy.
var ErrNoPrimary = errors.New("the primary is not available")
