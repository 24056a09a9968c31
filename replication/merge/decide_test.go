package merge

import (
	"testing"

	"github.com/hanode/hanode/replication"
)

// The properties of whole merges are tried in package bring, on real directories.
func TestWhatBecomesOfOneWrite(t *testing.T) {
	for name, c := range map[string]struct {
		changed, atFork, quiet int64
		partial, torn, omitted bool
		policy, want           Verdict
	}{
		"older than the fork":           {changed: 10, quiet: 20, want: Clean},
		"younger":                       {changed: 30, quiet: 20, want: Open},
		"as it was at the fork":         {changed: 30, atFork: 30, quiet: 20, want: Clean},
		"changed by a clock that lags":  {changed: 10, atFork: 30, quiet: 20, want: Open},
		"the fork's time is not known":  {changed: 10, want: Open},
		"operations are missing":        {changed: 10, quiet: 20, partial: true, want: Open},
		"their content was not kept":    {changed: 30, omitted: true, policy: TakeTheirs, want: Open},
		"which a clean one never needs": {changed: 10, quiet: 20, omitted: true, want: Clean},
		"half merged is not newer":      {changed: 90, torn: true, policy: TakeNewer, want: Open},
	} {
		theirs, at := NewTheirs(), Slot{1, "f"}
		theirs.Note(&replication.Op{Kind: replication.Write, ID: 2, Time: 40}, 0)
		theirs.Quiet, theirs.Partial, theirs.Files[2].AtFork, theirs.Files[2].Kept = c.quiet, c.partial, c.atFork, !c.omitted
		ours := &Ours{Root: 1, Slots: map[Slot]ID{at: 2},
			Files: map[ID]*OurFile{1: {Stamp: Stamp{Mode: typeDir}}, 2: {At: at, Links: 1, Changed: c.changed}}}
		p, err := Decide(theirs, ours, Past{Torn: map[ID]bool{2: c.torn}}, Choices{Policy: c.policy})
		if err != nil || len(p.Changes) != 1 {
			t.Fatalf("%s: %+v, %v", name, p, err)
		}
		if got := p.Changes[0].Verdict; got != c.want || (len(p.Steps) == 0) != (c.want == Open) {
			t.Errorf("%s: %s with %d steps, want %s", name, got, len(p.Steps), c.want)
		}
	}
}
