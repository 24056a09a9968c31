package cluster

import "strconv"

// What the log and a volume server exchange about `hanode rewind to`. See "Rewind" in docs/protocol.md.

// UndoPrefix begins the name of the bookmark that a rewind sets before it changes anything.
const UndoPrefix = "before-rewind-"

// UndoBookmark names the restore point that undoes the rewind with this number.
func UndoBookmark(number uint64) string { return UndoPrefix + strconv.FormatUint(number, 10) }

// RewindOutcome is how a rewind ended, or why it has not ended.
type RewindOutcome string

const (
	Rewound      RewindOutcome = "rewound"     // the volumes are at the restore point
	NotRewound   RewindOutcome = "not-rewound" // the attempt ended before its commit, and nothing was changed
	RewindFailed RewindOutcome = "failed"      // the patch is committed, but cannot be applied; every promotion tries again
)

// PendingRewind is a rewind for which the log has no result yet.
type PendingRewind struct {
	Number  uint64   `json:"number"`
	To      Position `json:"to"`
	Attempt Epoch    `json:"attempt,omitempty"`  // the Grant that may stage the patch; 0: there has been none yet
	Grant   Epoch    `json:"grant,omitempty"`    // the latest Grant since the request
	NoUndo  bool     `json:"no_undo,omitempty"`  // the operator has given up the present state
	InPlace bool     `json:"in_place,omitempty"` // with NoUndo: the disks have no space for a patch that contains the data
}

// MayStage reports whether the current tenure is the one attempt of the rewind (R2).
func (p PendingRewind) MayStage() bool { return p.Attempt != 0 && p.Attempt == p.Grant }

// RewindResult is what a promotion has found or done.
type RewindResult struct {
	Number  uint64        `pb:"1" json:"number"`
	Attempt Epoch         `pb:"2" json:"attempt"` // identifies the rewind at both sites; 0: it was never granted
	Grant   Epoch         `pb:"3" json:"grant"`   // of the tenure that reports
	Outcome RewindOutcome `pb:"4" json:"outcome"`
	Why     string        `pb:"5" json:"why,omitempty"`
	Files   int64         `pb:"6" json:"files,omitempty"`
	Bytes   int64         `pb:"7" json:"bytes,omitempty"`
	TookMs  int64         `pb:"8" json:"took_ms,omitempty"` // to stage and apply; 0: unknown, because another tenure began it
	Seq     uint64        `pb:"9" json:"seq,omitempty"`     // a replica that has this operation has the whole rewind
}
