package incident

import (
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
)

func TestAdviceNamesAServiceThatIsDownAndNeverARemovedOne(t *testing.T) {
	w := newWorld(t, "b", 2)
	advice := func() string { w.pass(2 * time.Second); return strings.Join(w.only().Actions, " ") }
	w.move(w.status.Service("s1"), ServiceFailed, "b", time.Second)
	w.move(w.status.Service("s2"), ServiceFailed, "b", 0)
	equal(t, "while s2 is down", advice(), explainService("s2"))
	w.status.Services = w.status.Services[1:]
	w.each(func(v *api.Service) { v.State, v.Protection = api.StateActive, api.Protected })
	equal(t, "without s1", advice(), explainService("s2")+" To move s2 back, run hanode failback s2.")
	w.status.Services = nil
	equal(t, "without both", advice(), "")
}

// allDown is a history that counts all of an outage, including the time in which the service was not yet stable.
type allDown struct{ History }

func (allDown) Downtime(_ string, from, until time.Time) time.Duration { return until.Sub(from) }

func TestAServiceMayBeReadyAgainBeforeItsIncidentOpens(t *testing.T) {
	w := newWorld(t, "a", 1)
	v := w.status.Service("s1")
	v.State = api.StateStarting
	w.pass(8 * time.Second)
	v.State, v.Protection, v.Recovering = api.StateFailed, api.Down, true
	w.pass(6 * time.Second)
	v.State, v.Protection, v.Recovering = api.StateActive, api.Protected, false
	w.pass(2 * time.Second)
	contains(t, w.only().Summary, "s1 was down for about 8 s")
}

func TestAnOutageEndsWhenTheServiceBecameReadyAndStayedSo(t *testing.T) {
	w := newWorld(t, "a", 1)
	v := w.status.Service("s1")
	w.History, v.State, v.Protection = allDown{}, api.StateFailed, api.Down
	for _, v.Recovering = range []bool{false, false, false, true, false, true, true} {
		w.pass(2 * time.Second)
	}
	v.State, v.Protection, v.Recovering = api.StateActive, api.Protected, false
	w.pass(4 * time.Second)
	in := w.only()
	contains(t, in.Summary, "s1 was down for about 10 s")
	equal(t, in.Timeline[1].Text, in.Timeline[1].At.Sub(in.Began.Time), 10*time.Second)
}

func TestAFailureSoonAfterALostQuorumIsAnotherIncident(t *testing.T) {
	w := newWorld(t, "a", 1)
	w.lose("b", "w")
	w.pass(8 * time.Second)
	w.regain("b", "w")
	w.move(w.status.Service("s1"), Planned, "a", time.Second)
	w.pass(4 * time.Second)
	w.move(w.status.Service("s1"), ServiceFailed, "b", time.Second)
	w.pass(2 * time.Second)
	equal(t, "incidents", len(w.all()), 2)
	equal(t, "title", w.all()[0].Title, "s1 failed on a.")
}
