package agent

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/remedy"
)

// State is what is thought of a check.
type State string

const (
	StateUnknown State = "unknown" // it has not run yet in this role and life, or does not run in this role
	StateOK      State = "ok"      // its last run succeeded
	StateFailing State = "failing" // it fails, but not yet often or long enough
	StateFailed  State = "failed"  // it failed as often, or for as long, as the spec says
)

// Status is the state of one check.
type Status struct {
	Name     string
	State    State
	Output   string          // of the last run: one line of at most 256 bytes
	Took     time.Duration   // of the last run
	Since    cluster.Instant // when State began
	Failures int             // that counted, in a row
	LastOK   cluster.Instant // end of the last successful run in this role and life; 0: none
	Warning  bool            // the last run succeeded with a warning
	NotRun   bool            // the last run could not determine the state of the service
	Hung     bool            // the last run got no response from the application
	NotFound bool            // see Result
	Refused  bool            // with NotRun: the server refused the last run
}

// Judge is the pure state machine of one check: results and times go in, states come out. The zero value is not usable.
type Judge struct {
	spec     cluster.CheckSpec
	status   Status
	results  int             // since the start
	failedAt cluster.Instant // when the first failure of this row was known
	counted  cluster.Instant // beginning of the run whose failure counted last
	answered cluster.Instant // of the last success or refusal
	starved  int             // runs in a row that the node was too busy for
	faults   int             // failures of another kind since the last run that found the page missing
	faultsAt cluster.Instant // of the first of them
}

// maxStarved is how many of them in a row say nothing.
const maxStarved = 10

// NewJudge returns the judge of a check that has not run yet.
func NewJudge(spec cluster.CheckSpec) Judge {
	return Judge{spec: spec, status: Status{Name: spec.Name, State: StateUnknown}}
}

// Status is what the judge thinks.
func (j *Judge) Status() Status { return j.status }

// Reset starts anew, as at a change of role or epoch; changed says that the state was another one than unknown.
func (j *Judge) Reset(now cluster.Instant) (changed bool) {
	changed = j.status.State != StateUnknown || j.status.NotRun
	*j = NewJudge(j.spec)
	j.status.Since = now
	return changed
}

// Result takes what a run found, known at now. changed says that the state is another one, or that this was the first
// result. One success makes the check ok. Until the first one, failures count only at the pace of `every`, however often
// the check runs.
func (j *Judge) Result(now cluster.Instant, r Result) (changed bool) {
	j.results++
	if r.OK || r.Cause == remedy.Refusal {
		j.answered = now
	} else if r.Grace > 0 && j.answered != 0 && now.Sub(j.answered) < r.Grace {
		r.NotRun, r.Output = true, line("not run: "+r.Output)
	}
	j.status.Output, j.status.Took = r.Output, r.Took
	if r.Starved && j.starved < maxStarved {
		j.starved++
		return j.results == 1
	}
	if !r.Starved {
		j.starved = 0
	}
	r.NotFound = j.stillNotFound(now, r)
	r.Hung = r.Hung && !r.NotFound
	news := j.results == 1 || j.status.Warning != r.Warning || j.status.NotRun != r.NotRun ||
		j.status.State == StateFailed && (j.status.Hung != r.Hung || j.status.NotFound != r.NotFound)
	j.status.Warning, j.status.NotRun, j.status.Hung = r.Warning, r.NotRun, r.Hung
	j.status.NotFound, j.status.Refused = r.NotFound, r.Cause == remedy.Refusal
	// A refusal shows that the server is up. If the check cannot run, the failures from before the service started must not decide.
	if r.Cause == remedy.Refusal || r.Cause == remedy.CannotRun && j.status.LastOK == 0 {
		j.status.Failures = 0
		return j.become(now, StateUnknown) || news
	}
	if r.NotRun { // it neither adds to the failures nor clears them
		return j.status.State != StateFailed && j.become(now, StateUnknown) || news
	}
	if r.OK {
		j.status.Failures, j.failedAt, j.counted, j.status.LastOK = 0, 0, 0, now
		return j.become(now, StateOK) || news
	}
	if j.status.Failures == 0 {
		j.failedAt = now
	} else if j.status.LastOK == 0 && r.At.Sub(j.counted) < j.spec.Every-min(j.spec.Every/8, slack) {
		return j.Tick(now) || news
	}
	j.status.Failures++
	j.counted = r.At
	return j.Tick(now) || news
}

// stillNotFound reports whether the current failures count as a missing page. Runs that had a response do not count toward a restart,
// so that lasts until faults of another kind have reached the limit by themselves.
func (j *Judge) stillNotFound(now cluster.Instant, r Result) bool {
	switch {
	case r.OK || r.NotFound || r.Cause == remedy.Refusal || !j.status.NotFound:
		j.faults = 0
		return r.NotFound
	case r.NotRun:
		return true
	}
	if j.faults++; j.faults == 1 {
		j.faultsAt = now
	}
	return !j.atLimit(j.faults, now.Sub(j.faultsAt))
}

// atLimit reports whether consecutive failures make the check failed.
func (j *Judge) atLimit(failures int, lasted time.Duration) bool {
	return j.spec.For > 0 && lasted >= j.spec.For || j.spec.For <= 0 && failures >= j.spec.Failures
}

// slack is how much too early a run may begin and yet count as the next one: a run may be late, and the one after it not.
const slack = 20 * time.Millisecond

// Tick takes the passing of time: with `for`, a check that fails is failed when that time is over, see Due.
func (j *Judge) Tick(now cluster.Instant) (changed bool) {
	switch {
	case j.status.Failures == 0 || j.status.NotRun:
		return false
	case j.atLimit(j.status.Failures, now.Sub(j.failedAt)):
		return j.become(now, StateFailed)
	}
	return j.become(now, StateFailing)
}

// Due is when Tick will change the state if there is no result before; 0: never.
func (j *Judge) Due() cluster.Instant {
	if j.status.State != StateFailing || j.spec.For <= 0 {
		return 0
	}
	return j.failedAt.Add(j.spec.For)
}

func (j *Judge) become(now cluster.Instant, s State) bool {
	if j.status.State == s {
		return false
	}
	j.status.State, j.status.Since = s, now
	return true
}

// Ready says whether a service has become ready by its checks: each check of specs that runs in role has succeeded once
// and is not failed now (healthy = "all"), or one of them ("any"), or N. Without checks in that role it is ready. st holds
// the last Status of each check by its name; one that is missing has not run yet. One that cannot determine a result does not delay
// readiness. Ready and Failed are never both true.
func Ready(st map[string]Status, specs []cluster.CheckSpec, healthy, role string) bool {
	good, all := 0, 0
	for i := range specs {
		if slices.Contains(specs[i].From, role) {
			all++
			if s := st[specs[i].Name]; (s.LastOK != 0 || s.NotRun) && s.State != StateFailed {
				good++
			}
		}
	}
	return good >= need(healthy, all)
}

// Failed says whether the checks of specs that run in role mark the service as failed, and why: more of them are failed than
// healthy ("all", "any", N) leaves room for. Callers act on it only once the service is no longer starting.
func Failed(st map[string]Status, specs []cluster.CheckSpec, healthy, role string) (bool, string) {
	all := 0
	var why []string
	for i := range specs {
		if !slices.Contains(specs[i].From, role) {
			continue
		}
		all++
		if s := st[specs[i].Name]; s.State == StateFailed {
			why = append(why, fmt.Sprintf("check %s: %s", s.Name, s.Output))
		}
	}
	n := need(healthy, all)
	if all-len(why) >= n {
		return false, ""
	}
	text := strings.Join(why[:min(len(why), 3)], "; ")
	if len(why) > 3 {
		text += fmt.Sprintf("; and %d more", len(why)-3)
	}
	if n < all {
		text = fmt.Sprintf("%d of %d checks are passing (healthy = %s): %s", all-len(why), all, healthy, text)
	}
	return true, text
}

// need is how many of all checks must succeed. What is not understood counts as "all".
func need(healthy string, all int) int {
	if healthy == "any" {
		return min(1, all)
	}
	if n, err := strconv.Atoi(healthy); err == nil && n > 0 {
		return min(n, all)
	}
	return all
}
