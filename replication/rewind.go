package replication

// RewindDir is the staging directory of a rewind, in the root of a volume. It counts only if IsStaging accepts it.
// While it exists, the volume is not in a state that a service has written, so it has no restore point.
const RewindDir = ".hanode-rewind"

// The names of a patch in the staging directory of the first volume: while it is written, after the commit, and after the finish.
const (
	PatchDraft     = "patch.tmp"
	PatchCommitted = "patch"
	PatchApplied   = "done"
)

// StagingMode is the st_mode of a staging directory.
const StagingMode = 0o040700

// IsStaging reports whether an inode with the name RewindDir is a staging directory (R6).
func IsStaging(mode, uid uint32) bool { return mode == StagingMode && uid == 0 }

// Flags of the operations of a rewind.
const (
	// FlagRewind marks every operation that stages, applies or removes a patch.
	FlagRewind uint32 = 1 << 19
	// FlagDurable marks an operation that no replica may apply before its own journal is durable through it.
	// Otherwise a power failure could leave the files ahead of the patch that explains them.
	FlagDurable uint32 = 1 << 20
)
