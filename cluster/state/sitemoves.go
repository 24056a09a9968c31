package state

import (
	"fmt"
	"maps"

	"github.com/hanode/hanode/cluster"
)

// The decisions of moves between sites record two facts in their Values. Together they prove that a
// replica has every acknowledged write after a move that never reached its first Grant. The state
// machine does not read them, and without them the answer is "unknown".
const (
	valueRelease    = "released_at"
	valueFirstEpoch = "first_epoch"
	releaseFormat   = "term %d, epoch %d, generation %d, operation %d" // released name
)

func (d *Decision) note(key, value string) {
	values := map[string]string{}
	maps.Copy(values, d.Values) // copies of a decision share the map
	values[key] = value
	d.Values = values
}

// NoteRelease records that a term ended with this operation, and that nothing was acknowledged after it.
func (d *Decision) NoteRelease(term uint64, last cluster.Position) {
	d.note(valueRelease, fmt.Sprintf(releaseFormat, term, last.Epoch, last.Gen, last.Seq))
}

// Release returns what NoteRelease has recorded.
func (d *Decision) Release() (term uint64, last cluster.Position, ok bool) {
	_, err := fmt.Sscanf(d.Values[valueRelease], releaseFormat, &term, &last.Epoch, &last.Gen, &last.Seq)
	return term, last, err == nil
}

// NoteFirstEpoch records the epoch that the lock has when a term begins at this site.
func (d *Decision) NoteFirstEpoch(e cluster.Epoch) { d.note(valueFirstEpoch, fmt.Sprint(uint64(e))) }

// LastRelease returns the latest release without loss that this site knows of, by either site.
func (s *State) LastRelease(v *Service) (term uint64, last cluster.Position, ok bool) {
	for i := len(s.Decisions) - 1; i >= 0; i-- {
		if d := &s.Decisions[i]; d.Service == v.Name && d.Values[valueRelease] != "" {
			return d.Release()
		}
	}
	return 0, last, false
}

// NeverServed says that this site holds a service's ticket, and has granted the service to no node
// since the ticket came from the other site. Every Grant changes the epoch.
func (s *State) NeverServed(v *Service) bool {
	if !v.Lock.Ticket.Holds() || v.Lock.Holder.Node != 0 {
		return false
	}
	for i := len(s.Decisions) - 1; i >= 0; i-- {
		if d := &s.Decisions[i]; d.Service == v.Name && d.Values[valueFirstEpoch] != "" {
			return d.Values[valueFirstEpoch] == fmt.Sprint(uint64(v.Lock.Epoch))
		}
	}
	return false
}

// MayHaveLostWrites reports whether a move between sites has stated a potential loss on volumes.
func (d *Decision) MayHaveLostWrites() bool {
	span := d.Values["possible_loss_ms"]
	return span != "" && span != "0"
}
