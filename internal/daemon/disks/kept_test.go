package disks

import (
	"testing"

	"github.com/hanode/hanode/cluster"
)

func TestOnlyTheNodeThatWasActiveAtARemovalHasTheLatestFiles(t *testing.T) {
	for _, holder := range []bool{true, false} {
		k := Kept{Had: map[string]Place{"data": {Files: 1}, "logs": {Files: 1}}}
		served := []cluster.VolumeSpec{{Name: "data"}}
		k.NoteRemoved(served, holder)
		k.NoteRemoved(served, !holder) // a later start, after a switchover
		if got := k.Had["logs"]; !got.Removed || got.Latest != holder || k.Had["data"].Removed {
			t.Errorf("holder %v: got %+v", holder, k.Had)
		}
	}
}
