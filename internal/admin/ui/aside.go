package ui

import (
	"fmt"
	"io"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
)

// asideSets lists what was set aside, or the files of one set beside what the volume has now.
func asideSets(w io.Writer, a *api.VolumeAnswer, o Options) {
	if a.Merged != nil {
		merged(w, a.Merged, o)
	}
	if len(a.Sets) == 0 {
		return
	}
	if a.Action != api.VolumeDiff {
		cols := []column{{"NODE", 6}, {"SET", 24}, {"CREATED", 8}, {"OPERATIONS", 10}, {"LOST", 4}, {"FILES", 5}, {"SAVED", 0}}
		var rows [][]cell
		for _, s := range a.Sets {
			kept := human.Bytes(s.KeptBytes)
			if s.Omitted > 0 {
				kept += fmt.Sprintf(", %s omitted", count(int64(s.Omitted), "file"))
			}
			lost := "unknown"
			if s.LostOperations != nil {
				lost = fmt.Sprint(*s.LostOperations)
			}
			rows = append(rows, []cell{c(clean(s.Node)), c(clean(s.Set)), c(o.clock(s.Made.Time, toSecond)), c(fmt.Sprint(s.Operations)), c(lost), c(fmt.Sprint(s.CountFiles())), c(kept)})
		}
		table(w, o, cols, rows)
		setNotes(w, a.Sets, o)
		return
	}
	for _, s := range a.Sets {
		fmt.Fprintf(w, "%s on %s  %s  %s\n", clean(s.Set), clean(s.Node), o.clock(s.Made.Time, toSecond), count(s.Operations, "operation"))
		cols := []column{{"FILE", 24}, {"KIND", 6}, {"MODE", 4}, {"SIZE", 8}, {"CURRENT VERSION", 0}}
		var rows [][]cell
		for _, f := range s.Files {
			name := f.ID
			if n := len(f.Paths); n > 0 {
				name = f.Volume + ":" + f.Paths[n-1]
			}
			rows = append(rows, []cell{c(clean(name)), c(clean(f.Kind)), c(f.Mode), c(human.Bytes(f.SizeBytes)), c(clean(f.Now))})
		}
		table(w, o, cols, rows)
	}
	setNotes(w, a.Sets, o)
}

// setNotes gives the label of each set, and warns if it does not reach back to the fork.
func setNotes(w io.Writer, sets []api.AsideSet, o Options) {
	for _, s := range sets {
		if s.Claim().MayBeSynced() {
			wrap(w, o, "warning: ", "Some writes in set "+clean(s.Set)+" were possibly ACKNOWLEDGED, so inspect it before you discard it.")
		} else {
			wrap(w, o, "", "The writes in set "+clean(s.Set)+" were "+s.Claim().String()+".")
		}
		if n := s.LostOperations; n != nil && *n > 0 {
			wrap(w, o, "warning: ", fmt.Sprintf("Set %s is missing %s that the journal no longer contained. Files changed only by those operations were not saved.",
				clean(s.Set), count(int64(*n), "earlier operation")))
		}
	}
}
