package replication

// Replay decides which operations a replay of the journal repeats (D19).
//
// A replay is correct over any state of the files that its own operations have produced. After a power failure, the files
// can also contain operations that the journal has lost. Repeating an earlier rename could then remove a file's only name.
type Replay struct {
	Marker uint64 // the highest sequence number that the tree has stored before an operation; 0: none
	End    uint64 // the journal's last record
}

// NeedsMarker reports whether a tree must store an operation's sequence number before applying it. A create needs no marker:
// no earlier operation refers to its inode, and a replay does not change an entry that contains an unexpected inode.
func (k Kind) NeedsMarker() bool { return k == Link || k == Unlink || k == Rmdir || k == Rename }

// Ahead reports whether the directories are newer than the journal. They then contain every operation that was synced.
func (r Replay) Ahead() bool { return r.Marker > r.End }

// KeepsNames reports whether an operation must leave the directories as they are.
func (r Replay) KeepsNames(k Kind) bool { return r.Ahead() && (k == Create || k.NeedsMarker()) }
