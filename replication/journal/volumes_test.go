package journal

import (
	"fmt"
	"testing"

	"github.com/hanode/hanode/cluster"
)

func TestEachEpochHasTheVolumesOfItsRecords(t *testing.T) {
	var c VolumeChanges
	c = c.Add(VolumeChange{Epoch: 3, Before: []string{"data", "wal"}}, 1)
	c = c.Add(VolumeChange{Epoch: 3, Before: []string{"data"}, Adopted: []string{"logs"}}, 1) // it never ran with these
	c = c.Add(VolumeChange{Epoch: 7, Before: []string{"data", "logs"}}, 2)
	for epoch, want := range map[cluster.Epoch]string{2: "[data wal]", 3: "[data wal]", 4: "[data logs]", 7: "[data logs]", 8: "[]"} {
		if got := fmt.Sprint(c.NamesIn(epoch)); got != want {
			t.Errorf("epoch %d: got %s, want %s", epoch, got, want)
		}
	}
	if fmt.Sprint(c[0].Adopted) != "[logs]" {
		t.Errorf("the adoption was forgotten: %+v", c)
	}
	if c = c.Add(VolumeChange{Epoch: 9}, 7); len(c) != 2 || c.Epoch() != 9 {
		t.Errorf("after the journal has moved on: %+v", c)
	}
}
