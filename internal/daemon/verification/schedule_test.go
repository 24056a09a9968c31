package verification

import (
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
)

func TestWhenAScheduledRunIsDue(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Now()
	ago := func(d time.Duration, open ...api.VerifyFinding) api.VerifySchedule {
		return api.VerifySchedule{LastRun: api.At(now.Add(-d)), Open: open}
	}
	for name, c := range map[string]struct {
		schedule api.VerifySchedule
		up       time.Duration
		want     bool
	}{
		"right after a start":      {api.VerifySchedule{}, time.Minute, false},
		"the first run":            {api.VerifySchedule{}, 11 * time.Minute, true},
		"after six days":           {ago(6 * day), day, false},
		"after a week":             {ago(7 * day), day, true},
		"an alarm, after a minute": {ago(time.Minute, api.VerifyFinding{}), day, false},
		"an alarm, after an hour":  {ago(time.Hour, api.VerifyFinding{}), day, true},
		"a run in the far future":  {ago(-400 * day), day, true},
	} {
		if got := due(c.schedule, cluster.DefaultVerifyEvery, c.up, now); got != c.want {
			t.Errorf("%s: due is %v", name, got)
		}
	}
}
