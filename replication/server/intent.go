package server

import (
	"path/filepath"

	"github.com/hanode/hanode/replication/intent"
	"github.com/hanode/hanode/replication/journal"
)

// openIntent opens the write-intent log, and updates st, which the caller stores before anything is applied. After a power failure it returns the ranges
// in which the files may contain writes that the journal has lost. If the log cannot tell, st.ExactFrom becomes 0, which rules out a bounded resync.
//
// Older versions drop ExactFrom when they start, and an order to compare all content clears Boot.
func (w *works) openIntent(st *journal.State) []intent.Range {
	fs, dir := watchedDisk{w.state.FS, &w.disk}, filepath.Join(w.start.Volumes[0].Backing, "journal")
	if w.dirty && st.Boot != "" && st.ExactFrom != 0 && !st.Inconsistent {
		log, suspect, err := intent.Open(fs, dir, st.IntentID)
		if err == nil {
			w.intent, st.Suspect = log, true
			return suspect
		}
		w.h.log.Warn("the resync of this replica will compare all content", "why", err)
	}
	if w.dirty || st.Suspect {
		st.ExactFrom = 0
	}
	st.Suspect, st.IntentID = false, ""
	log, err := intent.Create(fs, dir) // journal.Open has synced all records
	if err != nil {
		w.h.log.Warn("a resync after a power failure of this node will compare all content", "why", err)
		return nil
	}
	w.intent, st.IntentID = log, log.ID()
	return nil
}
