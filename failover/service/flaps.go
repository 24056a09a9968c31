package service

import (
	"fmt"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/base/human"
)

// Flapping is a service that fails on each node to which it goes. Each of them has it for a moment only, and none would call it down.
type Flapping struct {
	failovers int    // that its own failures have caused since it last proved itself
	why       string // the newest cause
}

// unrecordedAfter is how long a ready service waits for the log to say since when it is ready. That record can be lost.
const unrecordedAfter = time.Minute

// Flaps says whether a service has been going from node to node for so long that its clients cannot rely on it. held is for how long its holder has it; ready:
// that one says that it serves. All else is what the log tells, so that all nodes say the same. Times are those of the log's clock, in milliseconds.
// gaveUp reports whether a decision is a move that the active node itself began.
func Flaps(s *state.State, svc *state.Service, held time.Duration, ready bool, gaveUp func(*state.Decision) bool) (Flapping, bool) {
	if len(svc.Moves) == 0 || svc.Stopped { // none of late, or none since an operator has cleared it
		return Flapping{}, false
	}
	var f Flapping
	var holder string
	var tenures int
	var failedHere bool                      // one of the earlier tenures was on the present holder
	until := svc.Since + held.Milliseconds() // of the tenure that is looked at
	served := until                          // again
	since := until                           // nobody is served
	for i := len(s.Decisions) - 1; i >= 0; i-- {
		d := &s.Decisions[i]
		if d.Service != svc.Name || d.EpochTo <= d.EpochFrom {
			continue // it moved nothing
		}
		present := tenures == 0
		lasted := d.ReadyMs != 0 && until-d.At-d.ReadyMs >= provesItself.Milliseconds()
		switch {
		case present && (lasted || ready && d.ReadyMs == 0 && held >= unrecordedAfter): // its node reports a later failure
			return Flapping{}, false
		case present && ready && d.ReadyMs != 0:
			served = d.At + d.ReadyMs
		}
		if !present && lasted {
			break
		}
		if present {
			f.why, holder = d.Sentence, d.To
		} else {
			failedHere = failedHere || d.To == holder
		}
		tenures++
		since, until = d.At, d.At
		if d.Kind == "switchover" || d.Kind == "drain" || d.Kind == "failback" || d.Trigger() == state.TriggerDisplacement {
			break // the service did not fail on the previous node
		}
		if d.OrderedBy != "policy" || !gaveUp(d) {
			break // an order begins anew, and a node that is lost says nothing of the service
		}
		f.failovers++
	}
	evident := f.failovers > 1
	if ready { // it is distrusted only on a node where it has just failed right after a start
		evident = failedHere
	}
	return f, evident && served-since >= shakyLasts.Milliseconds()
}

func (f Flapping) String() string {
	return fmt.Sprintf("it fails on every node (failovers since it last stayed ready for %s: %d): %s", human.Duration(provesItself), f.failovers, f.why)
}
