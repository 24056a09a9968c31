package server

import (
	"testing"
	"time"

	"github.com/hanode/hanode/replication/resync"
)

func TestAResyncForecastsNoEndBeforeItsLastVolume(t *testing.T) {
	half := resync.Progress{Bytes: 1, BytesAll: 2, Took: time.Second}
	c := copying{done: make([]resync.Progress, 3), base: make([]resync.Progress, 3), advancedAt: time.Now()}
	for i := range c.done {
		c.done[i] = half
		if p := c.progress(); p.LaterVolumes != 2-i || (p.Left > 0) != (i == 2) {
			t.Errorf("in volume %d: %+v", i+1, p)
		}
	}
}

func TestTheForecastOfAResyncMatchesItsSizeAndRate(t *testing.T) {
	simulate(t, func(b *testbed) {
		a := b.a.open()
		a.copying.begin()
		began := time.Now()
		afterOneSecond := func(mib int64, walked bool) time.Duration {
			pass(time.Second)
			a.copying.volumes().Progress(1, resync.Progress{Inodes: 5000, InodesAll: 5000, Bytes: mib << 20, BytesAll: 120 << 20, Walked: walked, Took: time.Since(began)})
			return a.copying.progress().Left
		}
		wantEqual(b, "many small files", afterOneSecond(2, false), 59*time.Second)
		pass(time.Minute)
		wantEqual(b, "without progress", afterOneSecond(2, false), 0)
		wantEqual(b, "the rate without progress", a.copying.progress().Rate, 0)
		afterOneSecond(2, true)
		wantEqual(b, "after a long scan", afterOneSecond(4, true), 58*time.Second)
	})
}
