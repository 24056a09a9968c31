package incident

import (
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
)

func (w *world) operate(op Operation) {
	op.ID, op.At, op.Services = uint64(len(w.operations)+1), w.now, []string{"s1"}
	if op.RevertTo != 0 {
		w.status.Cluster.SpecVersion = op.RevertTo + 1
	}
	w.Operated([]Operation{op}, w.now)
}

func (w *world) failFor(d time.Duration) {
	w.each(func(v *api.Service) { v.State, v.Protection = api.StateFailed, api.Down })
	w.pass(d)
}

func TestARelapseNamesTheOperationBeforeThePresentOutage(t *testing.T) {
	w := newWorld(t, "b", 1)
	w.operate(Operation{Text: "b was drained", Member: "b", Disruptive: true})
	w.failFor(10 * time.Second)
	w.each(func(v *api.Service) { v.State, v.Protection = api.StateActive, api.Protected })
	w.pass(16 * time.Second)
	w.operate(Operation{Text: "root applied spec version 6", Disruptive: true, RevertTo: 5})
	w.status.Services[0].UnservedSince = api.At(w.now.Add(-400 * time.Millisecond)) // the last healthy sample
	w.failFor(10 * time.Second)
	contains(t, w.only().Summary, "The latest outage began about 1 s after root applied spec version 6.")
	contains(t, w.RevertRemedy("s1"), "hanode spec revert 5")
	contains(t, Headline(&w.status).Action, "hanode spec revert 5")

	w.operate(Operation{Text: "root applied spec version 7", Disruptive: true, RevertTo: 6})
	w.pass(2 * time.Second)
	contains(t, w.only().Summary, "spec version 6.")
	equal(t, "remedy after an attempted repair", w.RevertRemedy("s1"), "")
}

func TestADrainThatWasUndoneIsNotNamed(t *testing.T) {
	for undrained, named := range map[string]bool{"a": true, "b": false} {
		w := newWorld(t, "b", 1)
		w.operate(Operation{Text: "b was drained", Member: "b", Disruptive: true})
		w.operate(Operation{Text: undrained + " is no longer drained", Member: undrained})
		w.failFor(10 * time.Second)
		equal(t, "named after undraining "+undrained, strings.Contains(w.only().Summary, "b was drained"), named)
	}
}

func TestALaterDrainDoesNotHideTheRevert(t *testing.T) {
	w := newWorld(t, "b", 1)
	w.operate(Operation{Text: "root applied spec version 6", Disruptive: true, RevertTo: 5})
	w.operate(Operation{Text: "b was drained", Member: "b", Disruptive: true})
	w.failFor(10 * time.Second)
	contains(t, w.RevertRemedy("s1"), "hanode spec revert 5")
}
