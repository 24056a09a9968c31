package ticket

// Move identifies a planned move by its Give. A command may release or take back only its own move (T2), because the
// service may have accepted writes between two moves.
type Move struct {
	Index uint64 // of the Give in the log
	Rev   uint64 // of the ticket after the Give
}

// LeavesIn reports whether the ticket is still leaving in m. latestGive is the log index of its latest Give, or 0 if
// that is no longer known. The answer depends only on replicated state, because a node that catches up from a
// snapshot does not see the entries in between.
func (r Record) LeavesIn(m Move, latestGive uint64) bool {
	// A TakeBack and a new Give add two revisions. Changes of the mode can do the same, so the index decides then.
	return r.Phase == Leaving && (r.Rev < m.Rev+2 || latestGive != 0 && latestGive == m.Index)
}
