package supervise

import (
	"fmt"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/remedy"
)

// restartLog is the pure core: exits and their times in, decisions out. It has no clock and starts nothing.
//
// Rule: at most Restarts restarts within Within; each waits for remedy.Pause. A restart
// that is older than Within is forgotten, and with it its share of the waiting.
type restartLog struct {
	rule cluster.OnFailure
	past []cluster.Instant // of the restarts that were decided, oldest first; never more than Restarts

	started cluster.Instant // the last restart
}

// decision is what to do about one exit.
type decision struct {
	Restart bool
	At      cluster.Instant // when to start again
	Nth     int             // how many restarts there were within the window, this one included
	Why     string
	Killed  bool // see Event.Killed

	Misconfigured bool // no other node can run it either
}

// maxRestarts bounds what is remembered.
const maxRestarts = 10000

func newRestartLog(rule cluster.OnFailure) *restartLog {
	if rule.Within <= 0 {
		rule.Within = 10 * time.Minute
	}
	if rule.BackoffMax <= 0 {
		rule.BackoffMax = 30 * time.Second
	}
	rule.Restarts = min(max(rule.Restarts, 0), maxRestarts)
	return &restartLog{rule: rule}
}

// exited decides about an exit at now.
func (l *restartLog) exited(now cluster.Instant) decision {
	for len(l.past) > 0 && now.Sub(l.past[0]) >= l.rule.Within {
		l.past = l.past[1:]
	}
	n := len(l.past)
	if n >= l.rule.Restarts {
		why := fmt.Sprintf("restart limit reached (%d in %s)", n, cluster.FormatDuration(l.rule.Within))
		if l.rule.Restarts == 0 {
			why = "on_failure does not allow restarts"
		}
		return decision{Nth: n, Why: why}
	}
	delay := remedy.Pause(l.rule.Backoff, l.rule.BackoffMax, n, max(0, now.Sub(l.started)).Truncate(time.Second))
	l.past, l.started = append(l.past, now), now.Add(delay)
	return decision{
		Restart: true, At: now.Add(delay), Nth: n + 1,
		Why: fmt.Sprintf("restart %d of %d allowed in %s, after a delay of %v", n+1, l.rule.Restarts, cluster.FormatDuration(l.rule.Within), delay),
	}
}

// reset forgets: an operator started the service anew.
func (l *restartLog) reset() { l.past = nil }
