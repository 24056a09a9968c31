package incident

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
)

const (
	// OperationsWithin is how long before an incident an operation still appears in its timeline.
	OperationsWithin = 10 * time.Minute

	suspectWithin    = 2 * time.Minute // the summary of a failed service names a disruptive operation that is this recent
	backdatedBy      = time.Second     // an outage counts from the last healthy sample, which may precede its cause
	operationsBefore = 5               // an incident keeps this many from before it began
	operationsKept   = 15              // and this many in all
)

// Operation is something that an operator did, as the cluster's log records it.
type Operation struct {
	ID         uint64 // of its event
	At         time.Time
	Text       string
	Services   []string `json:"-"`          // those that it concerns
	Global     bool     `json:"-"`          // it concerns the whole cluster
	Disruptive bool     `json:",omitempty"` // it can make a working service fail: a drain that is still in effect, or a change to the service's spec
	Member     string   `json:",omitempty"` // the member that it drained, undrained, added or removed
	RevertTo   uint64   `json:",omitempty"` // the previous spec version, if returning to it would add or delete no service or volume
}

// Operated takes new operations, the oldest first.
func (t *Tracker) Operated(ops []Operation, now time.Time) {
	t.operations = slices.DeleteFunc(append(t.operations, ops...), func(op Operation) bool { return now.Sub(op.At) > OperationsWithin+startGrace })
}

func (op *Operation) concerns(r *record) bool {
	switch {
	case op.Global, slices.ContainsFunc(op.Services, func(name string) bool { return r.outageOf(name) != nil }):
		return true
	case op.Member == "" || r.Cause == api.CauseService:
		return false
	}
	return r.Cause == api.CauseQuorum || slices.Contains(strings.Split(r.Object, "/"), op.Member)
}

// noteOperations adds the operations that concern an active incident to it.
func (t *Tracker) noteOperations(r *record) {
	for _, op := range t.operations {
		n := len(r.Operations)
		if n > 0 && op.ID <= r.Operations[n-1].ID || r.Began.Sub(op.At) > OperationsWithin || !op.concerns(r) {
			continue
		}
		for i := range r.Operations {
			if earlier := &r.Operations[i]; op.Member != "" && !op.Disruptive && earlier.Member == op.Member { // the drain has been undone
				earlier.Disruptive = false
			}
		}
		switch {
		case n >= operationsBefore && op.At.Before(r.Began):
			r.Operations = slices.Delete(r.Operations, 0, 1)
		case n >= operationsKept:
			r.Operations = slices.Delete(r.Operations, operationsBefore, operationsBefore+1)
		}
		r.Operations, t.changed = append(r.Operations, op), t.changed || r.Confirmed
	}
}

// suspects returns the disruptive operations that preceded a failure in the incident, the latest first.
func (r *record) suspects() (out []Operation) {
	for _, op := range slices.Backward(r.Operations) {
		if r.Cause == api.CauseService && op.Disruptive && !r.failureAfter(op).IsZero() {
			out = append(out, op)
		}
	}
	return out
}

// failureAfter returns when an outage began soon after an operation, or the zero time. A service that fails again
// continues its incident, so its present outage may follow an operation that is more recent than the incident.
func (r *record) failureAfter(op Operation) time.Time {
	if before := r.Began.Sub(op.At); before > -downAfter && before < suspectWithin {
		return r.Began
	}
	for _, o := range r.Services {
		concerned := len(op.Services) == 0 || slices.Contains(op.Services, o.Name)
		if before := o.Since.Sub(op.At); concerned && before > -backdatedBy && before < suspectWithin {
			return o.Since
		}
	}
	return time.Time{}
}

// suspectSentence states only the sequence of events, because the operation may be unrelated.
func (r *record) suspectSentence() string {
	ops := r.suspects()
	if len(ops) == 0 {
		return ""
	}
	subject, began := "The outage", r.failureAfter(ops[0])
	if !began.Equal(r.Began) {
		subject = "The latest outage"
	}
	return fmt.Sprintf("%s began about %s after %s.", subject, human.Duration(max(time.Second, began.Sub(ops[0].At).Round(time.Second))), ops[0].Text)
}

// revertRemedy is the first step of an alarm's remedy. It is empty if the spec has changed again,
// because a revert would undo that change too.
func (r *record) revertRemedy() string {
	for _, op := range r.suspects() {
		if op.RevertTo != 0 && op.RevertTo+1 == r.specVersion && r.active() {
			return fmt.Sprintf("if spec version %d is the cause, run hanode spec revert %d; ", op.RevertTo+1, op.RevertTo)
		}
	}
	return ""
}

// RevertRemedy returns the beginning of the remedy for a service that is down after a spec change, or "".
func (t *Tracker) RevertRemedy(service string) string {
	if k := t.services[service]; k != nil && k.latest.outageOf(service).isOpen() {
		return k.latest.revertRemedy()
	}
	return ""
}
