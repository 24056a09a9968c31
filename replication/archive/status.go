// Package archive keeps past states of a service's volumes on one node: a mirror that is a few seconds old, and reverse deltas with the
// values that each second overwrote. It reads the journal and the trees through a feed, so writers never wait for it.
//
// See docs/internals/rewind.md for the formats and the reasons.
package archive

import (
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/delta"
)

// Phase says what the recorder is doing. The values appear in the API.
type Phase string

const (
	Recording Phase = "recording"
	Syncing   Phase = "syncing" // the mirror is being compared with the replica
	Waiting   Phase = "waiting" // the feed is unavailable
	Paused    Phase = "paused"  // no disk space, or a write error
)

// Status is the state of an archive.
type Status struct {
	Phase   Phase
	Why     string        // why it is not recording
	For     time.Duration // how long it has not been recording
	Stalled time.Duration // while recording: how long ago it last had everything that the replica had
	Pos     cluster.Position
	Current time.Time // the archive has everything that was acknowledged before this time; zero: unknown

	Earliest, Latest time.Time // zero: no time has a restore point
	Ranges           []delta.Range
	Gaps             []delta.Gap
	Bookmarks        []delta.Found

	MirrorBytes, HistoryBytes, MaxBytes, FreeBytes, MinFreeBytes int64

	Short string // why restore points expire early
	Tight string // why they soon may
	// Expiring is the last delta file that only open snapshots keep, or 0. Their restore points up to it expire after they close.
	Expiring uint64

	Damaged     string // what the scrub or a read has found, and what became of it
	Findings    uint64 // grows when more damage is found
	NeedsRepair bool
	Suspect     bool // the mirror differed from the replica although its checksums were right
}

// Lag returns how far the archive is behind the service. ok is false if that is unknown.
func (s *Status) Lag(now time.Time) (lag time.Duration, ok bool) {
	return max(now.Sub(s.Current), 0), !s.Current.IsZero()
}

// Follows reports whether the archive is recording, from a replica that follows the active node, and is at most maxLag behind.
func (s *Status) Follows(now time.Time, maxLag time.Duration) bool {
	lag, ok := s.Lag(now)
	return s.Phase == Recording && s.Stalled <= maxLag && ok && lag <= maxLag
}

// Change is a change of a path between two restore points.
type Change struct {
	Kind    string // created, modified, attributes, replaced, moved, deleted
	MovedTo string
	Before  delta.Found // the last restore point before the change
	Size    int64       // at that restore point; -1: the path did not exist
}

// History lists the changes of a path, newest first.
type History struct {
	Exists  bool // in the latest state
	Changes []Change
	More    bool
}

// Restored describes a copy that was made from a snapshot.
type Restored struct {
	Point        delta.Found
	Path         string
	Files, Bytes int64
}
