package sites

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/survey"
)

func TestTheStatedLossCoversEveryCopyHoweverLateItAnswered(t *testing.T) {
	random := rand.New(rand.NewPCG(14, 1))
	some := func() time.Duration { return time.Duration(random.Int64N(int64(3 * time.Second))) }
	for round := range 1000 {
		asked := time.Unix(1e9, 0)
		now := asked.Add(3*time.Second + some())
		var sum api.Outcome
		oldest, unknown := now, false
		for range 3 {
			complete, read := asked.Add(-some()), asked.Add(some())
			k := api.SiteCopy{AgeMs: api.Ms(read.Sub(complete).Truncate(time.Millisecond))}
			if random.IntN(20) == 0 {
				k.AgeMs, unknown = api.NotKnown, true
			}
			if complete.Before(oldest) {
				oldest = complete
			}
			lost := survey.PossibleLoss(&k, asked, now, survey.SiteClock{})
			addOutcome(&sum, &api.Outcome{Lost: &lost})
		}
		if stated := sum.Lost.AgeMs.D(); sum.Lost.None() || unknown != (stated < 0) || !unknown && stated < now.Sub(oldest) {
			t.Fatalf("round %d: stated %v, real %v, an age is unknown: %v", round, stated, now.Sub(oldest), unknown)
		}
	}
}
