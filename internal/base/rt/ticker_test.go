package rt

import (
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/tier"
)

func TestTickersRingTogether(t *testing.T) {
	const every = 200 * time.Millisecond
	a, b := NewTicker(every), NewTicker(2*every)
	defer a.Stop()
	defer b.Stop()
	best := every
	for range 4 { // a busy machine is late now and then, but not each time
		select {
		case <-b.C:
			b.Next()
			best = min(best, time.Duration(Now())%every)
		case <-time.After(tier.Hang):
			t.Fatal("it does not ring")
		}
		select {
		case <-a.C:
			a.Next()
		case <-time.After(tier.Hang):
			t.Fatal("the other one does not ring")
		}
	}
	tier.AtMost(t, "the most punctual tick", best, every/4)
}
