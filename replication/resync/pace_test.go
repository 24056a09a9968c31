package resync

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// The rate changes after 1.5 s, during 11 reads of 1000 bytes that each take 1 s. The first read at each rate does not wait.
func TestThePaceFollowsTheRate(t *testing.T) {
	for name, c := range map[string]struct {
		before, after int64
		want          time.Duration
	}{
		"unchanged": {100, 100, 101 * time.Second},
		"raised":    {1, 100, 93 * time.Second},
		"lowered":   {100, 10, 903 * time.Second},
		"removed":   {1, 0, 12 * time.Second},
		"added":     {0, 100, 83 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var rate atomic.Int64
				rate.Store(c.before)
				time.AfterFunc(1500*time.Millisecond, func() { rate.Store(c.after) })
				p, began := pace{rate: rate.Load}, time.Now()
				for range 11 {
					must(t, p.wait(t.Context(), 1000))
					time.Sleep(time.Second)
				}
				if took := time.Since(began); took != c.want {
					t.Errorf("the reads took %v, want %v", took, c.want)
				}
			})
		})
	}
}
