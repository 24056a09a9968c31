package plan

import (
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
)

// Readiness is a standby's record of how long the service has run without it. A replication check fails when the standby falls
// behind, but also when the active node fails, and the record distinguishes these cases. The zero value is "never ready".
type Readiness struct {
	epoch     cluster.Epoch // of the latest report
	served    time.Duration // since the standby was last ready
	healthy   time.Duration // the part of served in which the active node reported no failure
	overtaken bool          // at the latest report, the active node was ready and the standby was not
}

// Note records a report of a serving active node, and the standby's own state. elapsed is the time since the previous report.
func (r *Readiness) Note(spec *cluster.ServiceSpec, active, own Report, elapsed time.Duration) {
	switch {
	case own.healthy():
		*r = Readiness{epoch: active.Epoch}
		return
	case !r.covers(active.Epoch):
		*r = Readiness{}
		return
	case active.Epoch != r.epoch && r.overtaken: // the previous active node never reported a failure
		*r = Readiness{}
		return
	case r.overtaken && !active.healthy() && !active.CheckFailed: // only a check reports a failure late, so the standby failed first
		*r = Readiness{}
		return
	case active.Epoch != r.epoch:
		elapsed = 0
	}
	r.epoch, r.served, r.overtaken = active.Epoch, r.served+elapsed, active.healthy()
	if r.overtaken {
		r.healthy += elapsed
	}
	if r.healthy > detectionTime(spec) || r.served > recoveryTime(spec) {
		*r = Readiness{}
	}
}

// WasReady returns Report.WasReady for the service's current epoch.
func (r *Readiness) WasReady(epoch cluster.Epoch) bool { return r.covers(epoch) && !r.overtaken }

// covers is false if a whole epoch has passed without a report.
func (r *Readiness) covers(epoch cluster.Epoch) bool { return r.epoch != 0 && epoch <= r.epoch+1 }

func (r Report) healthy() bool { return r.Ready && !r.Unhealthy }

// detectionTime is how long the active node may take to report that the service hangs.
func detectionTime(spec *cluster.ServiceSpec) (longest time.Duration) {
	for i := range spec.Checks {
		if k := &spec.Checks[i]; slices.Contains(k.From, "active") {
			run := k.Every + k.Timeout
			longest = max(longest, time.Duration(k.Failures)*run, k.For+2*run)
		}
	}
	return longest + time.Second // for the result to reach a heartbeat
}

// recoveryTime is how long the active node may take to use up its restarts and give the service up.
func recoveryTime(spec *cluster.ServiceSpec) time.Duration {
	attempt, restarts, backoff := detectionTime(spec), 0, time.Duration(0)
	allow := func(f *cluster.OnFailure) {
		if f != nil {
			restarts, backoff = max(restarts, f.Restarts), max(backoff, f.Backoff, f.BackoffMax)
		}
	}
	allow(&spec.OnFailure)
	for i := range spec.Checks {
		allow(spec.Checks[i].OnFailure)
	}
	for i := range spec.Processes {
		attempt += spec.Processes[i].StopTimeout + spec.Processes[i].StartTimeout
	}
	return attempt + time.Duration(restarts)*(backoff+attempt)
}
