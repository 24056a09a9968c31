package server

import (
	"testing"
	"time"

	"github.com/hanode/hanode/replication/resync"
)

func TestAResyncForecastsNoEndBeforeItsLastVolume(t *testing.T) {
	half := resync.Progress{Bytes: 1, BytesAll: 2, Took: time.Second}
	c := copying{done: make([]resync.Progress, 3), base: make([]resync.Progress, 3)}
	for i := range c.done {
		c.done[i] = half
		if p := c.progress(); p.LaterVolumes != 2-i || (p.Left > 0) != (i == 2) {
			t.Errorf("in volume %d: %+v", i+1, p)
		}
	}
}
