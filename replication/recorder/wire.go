// Package recorder is the process that owns the archive of one service on one node, and the client through which the daemon and the
// volume server use it. It records, mounts snapshots, and copies files out of them.
//
// Requests and responses are gob values on a Unix socket. Both ends are always the same binary. A snapshot that a connection has
// opened is closed with that connection, unless it has a time limit of its own.
package recorder

import (
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/archive"
	"github.com/hanode/hanode/replication/delta"
)

type kind int

const (
	kindStatus kind = iota + 1
	kindResolve
	kindWaitFor
	kindMount
	kindUnmount
	kindFind
	kindRestore
	kindOpen
	kindRepair
	kindFetch

	// These read the snapshot that the connection has opened.
	kindInode
	kindEntry
	kindList
	kindNames
	kindRead
	kindExtents
	kindDiff
)

type request struct {
	Kind   kind
	When   delta.When
	Pos    cluster.Position
	Mount  MountRequest
	ID     string
	Volume uint8
	Path   []string
	To     string
	Limit  int

	Nodes []string // from which to repair
	Data  []byte   // from the recorder of another node
	Err   string   // why there is none

	Ref    delta.Ref
	Name   string
	After  uint64
	Block  delta.Block
	Within delta.Extent
}

type response struct {
	Err     string
	Miss    *delta.Miss
	Refused bool
	RelayTo string // the node to which a repair sends Data

	Status   Status
	Point    delta.Found
	Mounts   []MountInfo
	History  archive.History
	Restored archive.Restored

	Inode   *delta.Inode
	ID      replication.FileID
	Entries []delta.Entry
	Names   []delta.Name
	Data    []byte
	Extents []delta.Extent
	Diff    delta.Diff
}

// Status is the state of a recorder.
type Status struct {
	archive.Status
	Mounts []MountInfo
}

// MountRequest asks for a snapshot of all volumes to be mounted.
type MountRequest struct {
	When    delta.When
	Purpose string // for people, such as "backup offsite"
	// Dir receives one mount point for each volume, named after it. Make a parent accessible only to root.
	// If it is empty, the recorder chooses such a directory.
	Dir string
	// Writable keeps writes in scratch space, which is discarded. The mounts then honor the volumes' suid and dev keys.
	Writable bool
	// For is how long the snapshot stays mounted. With 0, it stays until Mount.Close is called or the caller exits.
	For time.Duration
}

// MountInfo describes a mounted snapshot.
type MountInfo struct {
	ID       string
	Point    delta.Found
	Paths    map[string]string // mount point by volume
	Purpose  string
	Writable bool
	Until    time.Time
}
