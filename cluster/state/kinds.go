package state

import (
	"strconv"
	"time"
)

// StepKind classifies a step of a decision's timeline. Except for StepOther and StepMissingPage, the values are those of the API.
//
// A step that an older release wrote, or that passed through its snapshot, has no kind.
type StepKind string

const (
	StepLastSeen    StepKind = "heard"   // the last heartbeat of the old active node
	StepUnreachable StepKind = "missed"  // it counts as unreachable
	StepReleased    StepKind = "shut"    // it stopped the service itself
	StepPromise     StepKind = "promise" // a voter will not renew its lease
	StepQuorum      StepKind = "quorum"  // enough voters have promised
	StepGrant       StepKind = "grant"   // the next epoch is committed
	StepData        StepKind = "data"    // volumes or regions are available
	StepAddress     StepKind = "address" // a virtual IP is announced
	StepNotified    StepKind = "told"    // processes or clients were notified
	StepReady       StepKind = "ready"   // the service is ready
	StepOther       StepKind = "other"

	StepMissingPage StepKind = "missing-page" // see State.NodesWithoutPage
)

// Cause classifies why a service was granted to a node.
type Cause string

const (
	CauseGaveUp Cause = "gave-up" // the active node handed the service over on its own initiative
	CauseOther  Cause = "other"
)

// Keys of Decision.Values, which older members store and pass on unchanged.
const (
	valueCause = "cause"
	valueLease = "lease_ms"
)

// NoteGrant records the cause of a grant and the length of the lease at that time.
func (d *Decision) NoteGrant(cause Cause, lease time.Duration) {
	if d.Values == nil {
		d.Values = map[string]string{}
	}
	d.Values[valueCause], d.Values[valueLease] = string(cause), strconv.FormatInt(lease.Milliseconds(), 10)
}

const valueCacheLost = "cache_lost"

// NoteCacheLost records that every in-sync replica had been rebooted or remounted before a grant. It follows NoteGrant.
// Members of feature level 5 read it.
func (d *Decision) NoteCacheLost() { d.Values[valueCacheLost] = "true" }

// Trigger says why a node handed over a service that had not failed.
//
// It is separate from Cause, because members of feature level 5 take any cause but CauseGaveUp for the loss of a node.
type Trigger string

const (
	TriggerShutdown     Trigger = "shutdown"     // its daemon was stopping
	TriggerOverload     Trigger = "overload"     // it kept missing its timers, or its state disk had stalled
	TriggerRollback     Trigger = "rollback"     // the planned move to it had failed
	TriggerDisplacement Trigger = "displacement" // priority or apart gave the node to another service
)

const valueTrigger = "trigger"

// NoteTrigger records the trigger of a grant, if there is one. It follows NoteGrant.
func (d *Decision) NoteTrigger(t Trigger) {
	if t != "" {
		d.Values[valueTrigger] = string(t)
	}
}

// Trigger returns the trigger of a grant. It is empty if the old active node or the leader ran an earlier release.
func (d *Decision) Trigger() Trigger { return Trigger(d.Values[valueTrigger]) }

// ServiceFailed reports whether a decision is a failover that the active node began because the service, or one that it
// requires, did not work there.
func (d *Decision) ServiceFailed() bool {
	return d.Kind == "failover" && d.Cause() == CauseGaveUp && d.Trigger() == ""
}

// Cause returns the cause of a grant. It is empty for other decisions, and for those of older releases.
func (d *Decision) Cause() Cause { return Cause(d.Values[valueCause]) }

// Lease returns the length of the lease at the time of a grant, or 0 if it was not recorded.
func (d *Decision) Lease() time.Duration {
	ms, _ := strconv.ParseInt(d.Values[valueLease], 10, 64)
	return time.Duration(ms) * time.Millisecond
}
