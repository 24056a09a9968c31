package status

import (
	"testing"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/plan"
	"github.com/hanode/hanode/internal/api"
)

func TestStepsAreClassifiedByKindAndOldStepsByText(t *testing.T) {
	for _, c := range []struct {
		kind      state.StepKind
		old, want string
	}{
		{state.StepLastSeen, "last beat of a heard", api.MomentHeard},
		{state.StepUnreachable, "3 beats missed: a is silent", api.MomentMissed},
		{state.StepReleased, "everything shut, lease released", api.MomentShut},
		{state.StepPromise, "promise not to renew the lease of a", api.MomentPromise},
		{state.StepQuorum, "promises suffice", api.MomentQuorum},
		{state.StepGrant, "grant of epoch 2 to b committed", api.MomentGrant},
		{state.StepData, "volumes writable (3 operations of the journal's tail applied)", api.MomentData},
		{state.StepData, "region heap is empty", api.MomentData},
		{state.StepAddress, "10.0.0.50 on eth0, announced", api.MomentAddress},
		{state.StepNotified, "processes told that they are active", api.MomentTold},
		{state.StepNotified, "4 connections told", api.MomentTold},
		{state.StepReady, "checks ok", api.MomentReady},
		{state.StepReady, "processes run again", api.MomentReady},
		{state.StepOther, "hook tell (after)", ""},
	} {
		if got := momentKind(state.Step{What: c.old}); got != c.want {
			t.Errorf("stored step %q: kind %q, want %q", c.old, got, c.want)
		}
		if got := momentKind(state.Step{Kind: c.kind, What: "promises suffice"}); got != c.want {
			t.Errorf("step of kind %s: %q, want %q whatever its text", c.kind, got, c.want)
		}
	}
}

func TestTheTimelineStartsAtTheLastHeartbeatInOldAndNewDecisions(t *testing.T) {
	zero := func(steps ...state.Step) string {
		return countsFrom(&state.Decision{Kind: "failover", From: "a", OrderedBy: "policy", Steps: steps})
	}
	typed, old := zero(state.Step{Kind: state.StepLastSeen, What: "any text"}), zero(state.Step{What: "last beat of a heard"})
	if typed != old || typed == zero() {
		t.Errorf("typed %q, old %q, without a heartbeat %q", typed, old, zero())
	}
}

func TestTheCauseOfAMoveOverridesItsSentence(t *testing.T) {
	const handedOver, lost = "b took over because a gave it up: no license", "b took over because a, the active, was heard by nobody for 750 ms"
	for _, c := range []struct {
		cause    state.Cause
		sentence string
		want     bool
	}{{"", handedOver, true}, {"", lost, false}, {state.CauseGaveUp, lost, true}, {state.CauseOther, handedOver, false}} {
		d := &state.Decision{Sentence: c.sentence}
		if c.cause != "" {
			d.NoteGrant(c.cause, time.Second)
		}
		if gaveUp(d) != c.want {
			t.Errorf("cause %q, sentence %q: want %v", c.cause, c.sentence, c.want)
		}
	}
}

func TestEveryFateIsAnOutlookOfTheAPI(t *testing.T) {
	for fate, want := range map[plan.Fate]api.Outlook{plan.FateNone: api.OutlookNone, plan.FateFailover: api.OutlookFailover, plan.FateManual: api.OutlookManual,
		plan.FateHeld: api.OutlookHeld, plan.FateDown: api.OutlookDown} {
		if api.Outlook(fate) != want {
			t.Errorf("%q, want %q", fate, want)
		}
	}
}

func TestAFailedCheckIsNotExplainedByHeartbeats(t *testing.T) {
	for cause, want := range map[state.Cause]struct {
		zero    string
		answers int
	}{state.CauseGaveUp: {"after a detected the failure", 0}, state.CauseOther: {"after a last served", 1}} {
		d := &state.Decision{Kind: "failover", From: "a", To: "b", OrderedBy: "policy", Policy: "profile normal: 3 missed heartbeats"}
		d.NoteGrant(cause, time.Second)
		if got := new(Reporter).decision(&state.State{}, d); got.Zero != want.zero || len(got.WhyNot) != want.answers {
			t.Errorf("cause %s: %q, %+v", cause, got.Zero, got.WhyNot)
		}
	}
}
