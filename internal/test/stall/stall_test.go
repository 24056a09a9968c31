package stall

import (
	"testing"
	"time"
)

func TestOnlyStallsWithinThePeriodCount(t *testing.T) {
	at := func(ms int) time.Time { return time.UnixMilli(int64(ms)) }
	m := &Meter{controls: []*control{
		{due: at(1000), stalls: [][2]time.Time{{at(0), at(110)}, {at(150), at(170)}, {at(195), at(300)}}},
		{due: at(400), stalls: [][2]time.Time{{at(120), at(130)}}},
	}}
	for _, c := range []struct{ from, to, want int }{{100, 200, 35}, {115, 140, 10}, {310, 390, 0}, {310, 450, 50}} {
		if got := m.Between(at(c.from), at(c.to)); got != time.Duration(c.want)*time.Millisecond {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
