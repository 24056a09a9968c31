package stream

import (
	"math"
	"testing"
)

func TestAJournalShrinksOnlyIfItCouldDisplaceTheArchive(t *testing.T) {
	d := &newGroup(t, 1).nodes[0].s.disk // its file system has no free space
	d.leaveFree.Store(true)
	d.minFree.Store(400)
	for size, want := range map[int64]int64{100: -300, 99: math.MaxInt64} {
		if got := d.headroom(size); got != want {
			t.Errorf("a journal of size %d may grow by %d, want %d", size, got, want)
		}
	}
}
