package web

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/apitest"
	"github.com/hanode/hanode/internal/test/seed"
)

func TestAColumnKeepsItsWorstValueAndNothingOfAnEarlierRound(t *testing.T) {
	seed.Check(t, func(t *rapid.T) {
		var r ring
		want, now := map[int64]float32{}, int64(1000)
		for range 200 {
			now += rapid.SampledFrom([]int64{0, 1, 2, 50, columns, 500}).Draw(t, "later")
			value := rapid.Float32Range(0, 100).Draw(t, "value")
			r.add(now, lagBytes, value)
			want[now] = max(want[now], value)
		}
		for c := now - columns + 1; c < now+columns; c++ {
			if value, ok := want[c]; ok && r.at(c) != value || !ok && r.at(c) != unmeasured {
				t.Fatalf("column %d has %v, want %v (%v)", c, r.at(c), value, ok)
			}
		}
	})
}

func TestAcknowledgementsAreThoseSinceTheLastLook(t *testing.T) {
	before := ackCounts{7, map[int64]uint64{64: 1e6}}
	now := ackCounts{7, map[int64]uint64{64: 1e6 + 10, 512: 88, 8192: 2}}
	got := fmt.Sprint(now.quantileSince(before, 0.5), now.quantileSince(before, 0.99), now.quantileSince(now, 0.5),
		before.quantileSince(now, 0.5), now.quantileSince(ackCounts{6, before.counts}, 0.5))
	if got != "512 8192 0 0 0" {
		t.Errorf("p50, p99, without writes, after a restart, after a move: %s", got)
	}
}

func TestAPlotShowsItsGapsAndItsMoves(t *testing.T) {
	var h history
	st, now := apitest.Healthy(), time.Unix(6000, 0)
	for ago := 100; ago >= 0; ago-- {
		if st.Services[0].LeaseRemainingMs = api.Ms(time.Duration(100+ago) * time.Millisecond); ago < 40 || ago > 60 {
			h.recordStatus(now.Add(-time.Duration(ago)*time.Second), &st)
		}
	}
	move := func(id string, ago time.Duration) api.Decision {
		return api.Decision{ID: id, At: api.At(now.Add(-ago))}
	}
	p := drawPlot(leaseLeft, h.read(now, 0, leaseLeft, "db"), []api.Decision{move("D-3", 59*time.Second), move("D-2", time.Minute), move("D-1", time.Hour)}, now, 0)
	if len(p.Lines) != 1 || strings.Count(p.Lines[0].Path, "M") != 2 || p.Lines[0].Worst != "100 ms" || p.Top != "200 ms" {
		t.Errorf("up to %s: %+v", p.Top, p.Lines)
	}
	if len(p.Moves) != 2 || p.Moves[0].X != 50 || p.Moves[0].Label != "D-3" || p.Moves[1].Label != "" {
		t.Errorf("moves: %+v", p.Moves)
	}
	for i := range 2 * maxSeries {
		h.add(now, seriesKey{line: fmt.Sprint(i)}, 1)
	}
	if len(h.series) != maxSeries {
		t.Errorf("%d series are kept", len(h.series))
	}
}
