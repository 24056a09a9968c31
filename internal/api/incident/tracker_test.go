package incident

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
)

func TestADeadNodeIsOneIncidentWithOneNotificationAndOneAcknowledgment(t *testing.T) {
	w := newWorld(t, "b", 200)
	w.nodeDies()
	in := w.only()
	equal(t, "text", sentences(in.Title, in.Summary, in.Lost), "a is unreachable. 200 services failed over to b. The longest of 200 outages lasted 1.1 s. Data lost: no acknowledged writes.")
	equal(t, "alarms", AlarmCounts(in.Alarms), "node-silent, failed-over (200)")
	equal(t, "worst service", in.Services[0], api.IncidentService{Name: "s200", From: "a", To: "b", Decision: "D-200", Clients: api.ClientsServed, Began: in.Began,
		OutageMs: api.Ms(1099 * time.Millisecond), Measured: true, Lost: "no acknowledged writes"})
	if events := w.events(); len(events) != 3 {
		t.Errorf("events: %q", events)
	}

	w.ack(in)
	for _, a := range w.alarms {
		_, by := w.Lookup(a.key())
		equal(t, a.Object+" acknowledged by", by, "alice")
	}
	w.alarms = w.alarms[200:] // the daemon clears failed-over
	w.regain("a")
	w.pass(2 * time.Second)
	w.pass(10 * time.Minute)
	equal(t, "title", w.only().Title, "a was unreachable for 12 s.")
	if len(w.sent) != 1 || w.sent[0].Lead != (Key{"node-silent", "a"}) || len(w.sent[0].Alarms) != 201 {
		t.Fatalf("%d notifications: %+v", len(w.sent), w.sent)
	}
	contains(t, w.sent[0].Text, "200 services failed over")

	w.alarms = nil
	w.lose("a")
	w.pass(6 * time.Second)
	equal(t, "the next incident is acknowledged by", w.all()[0].AckedBy, "")
}

func TestAFailoverWhoseNodeReturnsAtOnceIsStillSentOnce(t *testing.T) {
	w := newWorld(t, "b", 30)
	w.each(func(v *api.Service) { w.move(v, NodeLost, "b", time.Second) })
	w.runs["a"]++
	w.pass(2 * time.Second)
	w.pass(time.Hour)
	equal(t, "title", w.only().Title, "a restarted and has rejoined the cluster.")
	if len(w.sent) != 1 || w.sent[0].Lead.Code != "failed-over" {
		t.Errorf("notifications: %+v", w.sent)
	}
	w.alarms, w.acks = nil, []Ack{{Code: "failed-over", Who: "bob", At: w.now}}
	w.pass(2 * time.Second)
	equal(t, "incidents in the status after alarm ack", len(w.status.Incidents), 0)
}

func TestAServiceThatDoesNotStartAfterTheFailoverEscalatesTheIncident(t *testing.T) {
	w := newWorld(t, "b", 1)
	w.lose("a")
	w.move(&w.status.Services[0], NodeLost, "b", 0)
	w.pass(6 * time.Second)
	w.raise(alarm.NodeSilent, "a")
	w.pass(2 * time.Second)
	w.ack(w.only())
	w.raise(alarm.Down, "s1", "s1 is down", "fix s1")
	w.regain("a")
	w.pass(4 * time.Minute)
	in := w.only()
	if !in.Active() || in.AckedBy != "" || in.Severity != alarm.Crit || in.Down != 1 || in.Services[0].OutageMs.D() < 4*time.Minute || in.Services[0].Measured {
		t.Errorf("%+v", in)
	}
	contains(t, in.Summary, "s1 is still down.")
	equal(t, "notifications", w.codes(), "node-silent failed-over down")
}

func TestAnUnrelatedFailureIsNotHiddenUnderAnAcknowledgedIncident(t *testing.T) {
	w := newWorld(t, "b", 3)
	w.nodeDies()
	w.ack(w.only())
	w.pass(time.Hour)
	v := &w.status.Services[1]
	v.State, v.Protection = api.StateFailed, api.Down
	w.pass(6 * time.Second)
	w.raise(alarm.Down, "s2")
	w.raise(alarm.DiskSpace, "b")
	w.pass(6 * time.Second)
	id, by := w.Lookup(Key{"down", "s2"})
	if in := w.all()[0]; id != in.ID || by != "" || in.Title != "s2 failed on b." || w.sent[len(w.sent)-1].Key != (Key{"down", "s2"}) {
		t.Errorf("alarm of %q, acknowledged by %q; newest incident %+v", id, by, in)
	}
	id, _ = w.Lookup(Key{"disk-space", "b"})
	equal(t, "incident of disk-space", id, "")
	equal(t, "headline", Headline(&w.status).Line(), "a is unreachable. s2 failed on b. s2 is down. 2 services are serving clients.")
}

func TestAnOutageWithoutQuorumIsLoggedLaterEvenAfterARestart(t *testing.T) {
	w := newWorld(t, "b", 4)
	w.nodeDies()
	w.events()
	w.lose("w")
	w.raise(alarm.NoQuorum, "shop", "a or w")
	w.each(func(v *api.Service) { w.raise(alarm.Down, v.Name) })
	w.pass(28 * time.Second)
	equal(t, "notifications", w.codes(), "node-silent no-quorum down down down down")
	equal(t, "alarms", AlarmCounts(w.all()[0].Alarms), "no-quorum, down (4)")

	saved, err := w.Save()
	restarted, err2 := NewTracker("b", saved)
	if e, ok := restarted.NextEvent(); err != nil || err2 != nil || !ok || e.Severity != alarm.Crit || len(restarted.List(api.IncidentQuery{}, w.now)) != 2 {
		t.Errorf("after a restart: %+v, %v, %v", e, err, err2)
	}

	w.regain("w")
	w.each(func(v *api.Service) { w.move(v, Planned, "b", time.Second); w.clear(alarm.Down, v.Name) })
	w.pass(2 * time.Second)
	equal(t, "summary", w.all()[0].Summary, "The longest of 4 outages lasted about 29 s.")
	contains(t, strings.Join(w.events(), "\n"), "crit incident I-", "began: No quorum: a and w are unreachable. (happened at 2030-03-14 03:15:10 UTC, recorded 30 s later)",
		"crit alarm no-quorum on b raised", "crit alarm down on b raised for s1, s2 and 2 others", "info alarm no-quorum on b cleared after 30 s", "ended: b had no quorum for 30 s. It could not reach a or w.")
}

func TestAnOutageAcrossARestartOfTheDaemonHasNoInventedLength(t *testing.T) {
	w := newWorld(t, "b", 1)
	w.lose("a")
	w.pass(10 * time.Second)
	saved, _ := w.Save()
	w.Tracker, _ = NewTracker("b", saved)
	w.now = w.now.Add(time.Hour)
	w.regain("a")
	w.each(func(v *api.Service) {
		v.State, v.Protection, v.Active, v.Epoch = api.StateActive, api.Protected, "a", 2
	})
	w.pass(2 * time.Second)
	in := w.only()
	equal(t, "text", in.Title+" "+in.Summary, "a was unreachable. The length of the outage is unknown.")
	equal(t, "longest outage", in.LongestOutageMs, api.NotKnown)
}

func TestBlipsAndStartsAreNoIncidents(t *testing.T) {
	w := newWorld(t, "a", 2)
	w.lose("b")
	w.pass(2 * time.Second)
	w.regain("b")
	w.pass(2 * time.Second)
	w.move(&w.status.Services[0], Planned, "b", time.Second)
	w.pass(2 * time.Second)
	equal(t, "incidents after a blip and a switchover", len(w.all()), 0)

	w.Tracker, _ = NewTracker("a", nil)
	w.lose("b", "w")
	clear(w.lastSeen)
	w.status.Member("b").HeardMs = api.NotKnown
	w.raise(alarm.NoQuorum, "shop")
	w.pass(20 * time.Second)
	equal(t, "incidents while the cluster starts", len(w.all()), 1)
	w.regain("b", "w")
	w.each(func(v *api.Service) { w.move(v, Planned, "a", time.Second) })
	w.pass(2 * time.Second)
	equal(t, "incidents after the start", len(w.all())+len(w.events()), 0)
}

func TestADaemonThatIsStillConnectingDoesNotBlameTheQuorum(t *testing.T) {
	w := newWorld(t, "b", 1)
	w.Tracker, _ = NewTracker("b", nil)
	w.lose("a", "w")
	clear(w.lastSeen)
	w.status.Member("a").HeardMs = api.NotKnown
	w.pass(2 * time.Second)
	w.regain("a", "w")
	w.status.Services[0].State = api.StateHeld
	w.pass(20 * time.Second)
	equal(t, "cause", w.only().Cause, api.CauseService)
}

func TestACrashLoopIsOneIncident(t *testing.T) {
	w := newWorld(t, "b", 2)
	for _, to := range []string{"b", "a", "b"} {
		w.move(&w.status.Services[0], ServiceFailed, to, 100*time.Millisecond)
		w.pass(20 * time.Second)
	}
	equal(t, "summary", w.only().Title+" "+w.only().Summary, "s1 failed on a and b. s1 failed over to b. s1 was down 3 times, for a total of 300 ms after the failures were detected.")
	var timeline []string
	for _, e := range w.only().Timeline {
		if strings.HasPrefix(e.Text, "s1 ") {
			timeline = append(timeline, fmt.Sprint(e.At.Sub(w.only().Began.Time), " ", e.Text))
		}
	}
	equal(t, "timeline", strings.Join(timeline, " "), "0s s1 failed on a. 100ms s1 is serving clients again, on b. 20s s1 failed on b. 20.1s s1 is serving clients again, on a. "+
		"40s s1 failed on a. 40.1s s1 is serving clients again, on b.")
}

func TestOverlappingFailoversCountTheirDowntimeOnce(t *testing.T) {
	w := newWorld(t, "b", 1)
	zero := w.now
	for i, to := range []string{"b", "a", "b"} {
		w.now = w.now.Add(3 * time.Second)
		id := fmt.Sprint("D-", i)
		w.Moved(Move{Service: "s1", From: "a", To: to, Reason: ServiceFailed, Decision: id, Zero: zero}, w.now)
		w.Ready(id, w.now.Sub(zero), w.now)
	}
	equal(t, "outage", w.only().LongestOutageMs.D(), 9*time.Second)
}

func TestAFailureOnAnotherNodeAfterARecoveryIsANewIncident(t *testing.T) {
	w := newWorld(t, "b", 1)
	for _, to := range []string{"b", "a"} {
		w.move(&w.status.Services[0], ServiceFailed, to, 100*time.Millisecond)
		w.pass(40 * time.Second)
	}
	w.status.Services[0].Protection = api.Protected
	all := w.all()
	equal(t, "incidents", len(Merge(all, nil)), 2)
	equal(t, "headline", Headline(&w.status).Line(), "s1 failed on b. s1 is serving clients.")
	equal(t, "summary", all[0].Summary, "s1 failed over to a. s1 was down for 100 ms after the failure was detected.")
	id, _ := w.Lookup(Key{"failed-over", "s1"})
	equal(t, "incident of the alarm", id, all[0].ID)
}

func TestAGracefulStopNamesTheServicesThatWereHandedOver(t *testing.T) {
	w := newWorld(t, "b", 1)
	w.Moved(Move{Service: "s1", From: "a", To: "b", Shutdown: true, Zero: w.now}, w.now)
	w.status.Services[0].Active = "b"
	for _, want := range []string{"a handed over s1 to b before its daemon stopped. No other service was moved or seen to be down.", "No service was moved or seen to be down."} {
		w.lose("a")
		w.pass(10 * time.Second)
		equal(t, "summary", w.all()[0].Summary, want)
		equal(t, "affected", w.all()[0].Affected, 0)
		w.regain("a")
		w.pass(10 * time.Second)
	}
}

func TestTheIsolatedNodeAndTheOthersReportOneIncident(t *testing.T) {
	a, b := newWorld(t, "a", 5), newWorld(t, "b", 5)
	b.nodeDies()
	b.ack(b.only())
	a.lose("b", "w")
	a.pass(10 * time.Second)
	a.regain("b", "w")
	a.each(func(v *api.Service) { a.move(v, NodeLost, "b", time.Second) })
	b.regain("a")
	a.pass(2 * time.Second)
	b.pass(2 * time.Second)
	for _, merged := range [][]api.Incident{Merge(a.all(), b.all()), Merge(b.all(), a.all())} {
		if len(merged) != 1 || merged[0].ID != b.only().ID || !merged[0].HasID(a.only().ID) || merged[0].Cause != api.CauseNode {
			t.Errorf("%+v", merged)
		}
	}
	a.acks = b.acks
	a.pass(2 * time.Second)
	equal(t, "acknowledged while a was isolated by", a.only().AckedBy, "alice")
}

func TestALostSiteKeepsTheLossOfItsFailover(t *testing.T) {
	w := newWorld(t, "b", 1)
	v := &w.status.Services[0]
	*v = api.Service{Name: "s1", State: api.StateAway, Site: "paris", Protection: api.Degraded}
	w.status.Cluster.UnreachableSites = []api.UnreachableSite{{Name: "paris", LastSeen: api.At(w.now)}}
	w.pass(10 * time.Second)
	equal(t, "while nothing is known", w.only().Summary, "s1 may be down.")
	w.Moved(Move{Service: "s1", From: "paris", To: "lyon", Reason: SiteLost, Decision: "D-50", Zero: w.now, Lost: "at most the last 2s of writes at paris"}, w.now)
	v.LastMove = &api.LastMove{}
	w.move(v, Planned, "b", time.Second)
	w.pass(2 * time.Second)
	equal(t, "after the failover", w.only().Summary+" "+w.only().Lost, "s1 failed over to b. s1 was down for up to 11 s. Site paris may have served clients while it was unreachable. Data lost: at most the last 2s of writes at paris.")
}

func TestTheOutageOfALostSiteIncludesTheTimeThatItReportedTheServiceDown(t *testing.T) {
	down := api.Service{Name: "s1", State: api.StateAway, Site: "paris", Protection: api.Down, OwnerState: api.StateFailed}
	served := api.Service{Name: "s1", State: api.StateAway, Site: "paris", Protection: api.Degraded, OwnerState: api.StateActive}
	unknown := api.Service{Name: "s1", State: api.StateAway, Site: "paris", Protection: api.Degraded}
	for last, want := range map[*api.Service]time.Duration{&down: 96 * time.Second, &served: 11 * time.Second, &unknown: 11 * time.Second} {
		w := newWorld(t, "b", 1)
		v := &w.status.Services[0]
		*v = down
		w.pass(25 * time.Second)
		*v = *last
		w.pass(time.Minute)
		*v = unknown
		w.status.Cluster.UnreachableSites = []api.UnreachableSite{{Name: "paris", LastSeen: api.At(w.now)}}
		w.pass(10 * time.Second)
		w.Moved(Move{Service: "s1", From: "paris", To: "lyon", Reason: SiteLost, Decision: "D-50", Zero: w.now}, w.now)
		v.LastMove = &api.LastMove{}
		w.move(v, Planned, "b", time.Second)
		w.pass(2 * time.Second)
		if got := w.only().LongestOutageMs.D(); (got - want).Abs() > time.Second {
			t.Errorf("last reported as %q: the outage is %v, want %v", last.OwnerState, got, want)
		}
		equal(t, "the length is stated as an upper bound", strings.HasPrefix(LongestOutage(w.only()), "up to"), last == &served)
		equal(t, "the length is stated as a lower bound", strings.HasPrefix(LongestOutage(w.only()), "at least"), last != &served)
	}
}

func TestAFailbackDoesNotHideTheLossOfASiteFailover(t *testing.T) {
	for there, later := range map[string]string{api.StateActive: ".", api.StateFailed: "; later, no acknowledged writes."} {
		w := newWorld(t, "b", 1)
		v := &w.status.Services[0]
		w.lose("a")
		w.pass(10 * time.Second)
		v.State, v.Site, v.OwnerState, v.Protection = api.StateAway, "lyon", there, api.Degraded
		w.pass(10 * time.Second)
		v.State, v.Site, v.OwnerState, v.Protection = api.StateStarting, "", "", api.Down
		w.pass(2 * time.Second)
		w.move(v, Planned, "b", time.Second)
		w.pass(2 * time.Second)
		equal(t, there+" at lyon", w.only().Lost, "Data lost: unknown here, because site lyon took over (see hanode explain s1 there)"+later)
		equal(t, "the failback is called a failover", strings.Contains(w.only().Summary, "failed over"), false)
		equal(t, "the outage ends with a report", w.only().LongestOutageBound == api.UpperBound, there == api.StateActive)
	}
}

func TestAFlappingAlarmAndALongHistoryAreBounded(t *testing.T) {
	w := newWorld(t, "b", 40)
	for range 20 {
		w.raise(alarm.SlowLog, "b")
		w.pass(2 * time.Second)
		w.alarms = nil
		w.pass(2 * time.Second)
	}
	equal(t, "events of a flapping alarm", len(w.events()), 2*maxFlaps)
	for range MaxIncidents + 10 {
		w.each(func(v *api.Service) {
			w.move(v, NodeLost, map[string]string{"a": "b", "b": "a"}[v.Active], time.Second)
		})
		w.alarms = nil
		w.pass(4 * time.Second)
	}
	all, outages := w.all(), 0
	for _, in := range all {
		outages += len(in.Services)
	}
	if oldest := all[len(all)-1]; len(all) != MaxIncidents || outages > maxOutages || oldest.Affected != 40 || len(w.events()) != MaxPending {
		t.Errorf("%d incidents with %d outages, the oldest: %+v", len(all), outages, oldest)
	}
	w.now = w.now.Add(MaxAge + time.Hour)
	equal(t, "incidents after 90 days", len(w.all()), 0)
}

func TestADamagedHistoryLeavesAUsableTracker(t *testing.T) {
	for _, saved := range []string{"", "{", "[]", "null", `{"Incidents":[null,{},{"Confirmed":true,"Cause":"service","Services":[null,{}]},{"Digest":{}}],"Events":[{}]}`} {
		w := newWorld(t, "b", 1)
		w.Tracker, _ = NewTracker("b", []byte(saved))
		w.nodeDies()
		equal(t, fmt.Sprintf("title after %q", saved), w.all()[0].Title, "a is unreachable.")
	}
}

func TestAnEventOfAnotherNodeIsNotRepeated(t *testing.T) {
	e := Event{At: start, Kind: api.EventAlarmRaised, Object: "a", Topic: "node-silent"}
	cleared := Event{At: start, Kind: api.EventAlarmCleared, Object: "a", Topic: "node-silent"}
	old := e
	old.At = start.Add(-time.Hour)
	equal(t, "after the same", e.Duplicates([]Event{e}), true)
	equal(t, "after it cleared", e.Duplicates([]Event{e, cleared}), false)
	equal(t, "an hour later", e.Duplicates([]Event{old}), false)
}

func TestTheReportKeepsAServicesOutputAsText(t *testing.T) {
	w := newWorld(t, "b", 1)
	w.nodeDies()
	in := w.only()
	in.Services[0].Note = "<b>x</b> | [y](z)\n# h\x1b[2J"
	contains(t, Markdown("shop", in), "# Incident "+in.ID+": a is unreachable\n", "| Began | 2030-03-14 03:15:02.000 UTC |", "* Check power and network on a.",
		`| s1 | a | b | 900 ms | served | no acknowledged writes | D-1 | \<b\>x\</b\> \| \[y\](z) \# h \[2J |`)
}

func TestAMemberOfAGroupThatWaitsIsDownOnlyIfTheEarlierOneIs(t *testing.T) {
	w := newWorld(t, "b", 2)
	first, second := &w.status.Services[0], &w.status.Services[1]
	first.State, first.Protection = api.StateStarting, api.Degraded
	second.State, second.Protection, second.Active, second.GroupMembers = api.StateStarting, api.Down, "", []string{"s1", "s2"}
	w.pass(2 * time.Minute)
	equal(t, "waits", AwaitsItsTurn(&w.status, second), true)
	equal(t, "incidents", len(w.all()), 0)
	first.State, first.Protection = api.StateFailed, api.Down
	w.pass(10 * time.Second)
	equal(t, "waits", AwaitsItsTurn(&w.status, second), false)
	equal(t, "summary", w.only().Summary, "2 services are still down.")
}

func TestIncidentsContinueAfterTheClockWasSetBack(t *testing.T) {
	w := newWorld(t, "b", 2)
	w.nodeDies()
	w.now = w.now.Add(-time.Hour)
	w.regain("a")
	w.pass(4 * time.Second)
	w.ack(w.only())
	if in := w.only(); in.Active() || in.AckedBy == "" || in.Ended.Sub(in.Began.Time) > time.Minute {
		t.Errorf("%+v", in)
	}
}

func TestAnOutageInAnOlderIncidentEndsAfterARestart(t *testing.T) {
	const saved = `{"Incidents":[
		{"ID":"I-1","Cause":"node","Object":"a","Confirmed":true,"Began":"2030-03-14T03:00:00Z","Services":[{"Name":"s1","Clients":"down"}]},
		{"ID":"I-2","Cause":"service","Confirmed":true,"Ended":"2030-03-14T03:02:00Z","Services":[{"Name":"s1","Until":"2030-03-14T03:02:00Z"}]}]}`
	w := newWorld(t, "b", 1)
	w.Tracker, _ = NewTracker("b", []byte(saved))
	w.pass(2 * time.Second)
	equal(t, "active", w.all()[1].Active(), false)
}

func TestOneAcknowledgmentCoversAllRecordsThatAreMerged(t *testing.T) {
	a, b := newWorld(t, "a", 1), newWorld(t, "b", 1)
	b.pass(2 * time.Second) // as if its clock were ahead
	for _, w := range []*world{a, b} {
		w.move(&w.status.Services[0], ServiceFailed, "b", 100*time.Millisecond)
		w.pass(10 * time.Second)
	}
	merged := Merge(a.all(), b.all())
	equal(t, "incidents", len(merged), 1)
	for _, w := range []*world{a, b} {
		w.ack(&merged[0])
		equal(t, "acknowledged on "+w.self+" by", w.only().AckedBy, "alice")
	}
}

func TestAQuorumThatIsLostAfterARestartIsAnotherIncident(t *testing.T) {
	a, b := newWorld(t, "a", 1), newWorld(t, "b", 1)
	a.lose("b")
	a.pass(6 * time.Second)
	a.regain("b")
	b.pass(8 * time.Second)
	b.lose("a", "w")
	b.pass(6 * time.Second)
	b.regain("a", "w")
	b.each(func(v *api.Service) { b.move(v, Planned, "a", time.Second) })
	a.pass(2 * time.Second)
	b.pass(2 * time.Second)
	equal(t, "incidents", len(Merge(a.all(), b.all())), 2)
	equal(t, "the end of one is taken for that of the other", b.pending[len(b.pending)-1].Duplicates(a.pending), false)
}

func TestAPausedNodeDatesItsLostQuorumBackAndReopensNoIncident(t *testing.T) {
	w := newWorld(t, "a", 1)
	w.runs["w"]++
	w.pass(2 * time.Second)
	w.ack(w.only())
	paused := w.now
	w.lose("b", "w")
	w.now = w.now.Add(4 * time.Second)
	w.status.Cluster.QuorumLostAt = api.At(w.now)
	w.raise(alarm.WitnessLost, "w")
	w.pass(2 * time.Second)
	all := w.all()
	equal(t, "the quorum was lost at", all[0].Began.Time, paused)
	equal(t, "its alarms", AlarmCounts(all[0].Alarms), "witness-lost")
	equal(t, "the restart is acknowledged by", all[1].AckedBy, "alice")
}

func TestAPausedNodeThatLearnsOfFailoversFirstAddsNoIncident(t *testing.T) {
	a, b := newWorld(t, "a", 2), newWorld(t, "b", 2)
	b.nodeDies()
	a.move(&a.status.Services[0], NodeLost, "b", time.Second)
	equal(t, "events about its own absence", len(a.events()), 0)
	a.lose("b", "w")
	a.pass(6 * time.Second)
	if merged := Merge(a.all(), b.all()); len(a.all()) != 2 || len(merged) != 1 || strings.Join(merged[0].RecordedBy, " ") != "b a" {
		t.Errorf("%+v", merged)
	}
}

func TestFailedRestartsCountTowardTheOutage(t *testing.T) {
	w := newWorld(t, "b", 1)
	v := &w.status.Services[0]
	v.State = api.StateStarting
	w.pass(6 * time.Second)
	w.move(v, ServiceFailed, "b", 100*time.Millisecond)
	w.pass(2 * time.Second)
	in := w.only()
	equal(t, "summary", in.Summary, "s1 failed over to b. s1 was down for about 5 s after the failure was detected.")
	equal(t, "duration", in.Ended.Sub(in.Began.Time), 5100*time.Millisecond)
}

func TestDivergentWritesAreNotBlamedOnAFaultBeforeARestart(t *testing.T) {
	w := newWorld(t, "a", 1)
	w.status.Cluster.Partitions = [][2]string{{"a", "b"}}
	w.pass(10 * time.Second)
	saved, _ := w.Save()
	w.Tracker, _ = NewTracker("a", saved)
	w.status.Cluster.Partitions = nil
	w.raise(alarm.Divergent, "s1", make([]any, len(alarm.Divergent.Words()))...)
	w.pass(2 * time.Second)
	equal(t, "alarms of the partition", len(w.only().Alarms), 0)
}

func TestANodeThatReconnectsLinkByLinkIsNoPartition(t *testing.T) {
	w := newWorld(t, "b", 1)
	w.nodeDies()
	w.regain("a")
	w.status.Cluster.Partitions = [][2]string{{"a", "b"}}
	w.raise(alarm.Divergent, "s1", make([]any, len(alarm.Divergent.Words()))...)
	w.pass(2 * time.Second)
	equal(t, "cause", w.only().Cause, api.CauseNode)
	w.pass(10 * time.Second)
	equal(t, "cause if the link stays down", w.all()[0].Cause, api.CausePartition)
}

func TestARemovedNodeHasNotReturned(t *testing.T) {
	w := newWorld(t, "b", 2)
	w.nodeDies()
	w.regain("a")
	w.status.Members = w.status.Members[1:]
	w.pass(2 * time.Second)
	equal(t, "title", w.only().Title, "a was unreachable and has been removed from the cluster.")
	equal(t, "actions", len(w.only().Actions), 0)
}

func TestASurvivorDoesNotLeaveTheAnnouncementToAnOlderVersion(t *testing.T) {
	w := newWorld(t, "b", 2)
	w.status.Members = append(w.status.Members, api.Member{Name: "a2", NodeID: "a2", Role: "node", State: api.MemberUp, Version: "0"})
	w.nodeDies()
	w.pass(4 * time.Second)
	equal(t, "sent", w.codes(), "node-silent")
}

// Without checks, a program that exits at once is ready for a moment on each node.
func TestAStartThatDoesNotLastIsNoRecovery(t *testing.T) {
	w := newWorld(t, "b", 1)
	v := &w.status.Services[0]
	w.move(v, ServiceFailed, "b", time.Millisecond)
	w.now = w.now.Add(time.Second) // it fails between two samples
	for _, to := range []string{"a", "b"} {
		w.move(v, ServiceFailed, to, time.Millisecond)
		v.State = api.StateStarting
		w.pass(8 * time.Second)
		timeline := fmt.Sprint(w.only().Timeline)
		contains(t, timeline, "s1 was started on "+to+".")
		equal(t, "recoveries", strings.Count(timeline, "serving clients"), 0)
	}
	w.move(v, ServiceFailed, "a", time.Millisecond)
	w.pass(8 * time.Second)
	equal(t, "recoveries after a start that lasts", strings.Count(fmt.Sprint(w.only().Timeline), "serving clients"), 1)
}

func TestAnOutageAfterAQuickRebootBelongsToThatNode(t *testing.T) {
	for rebooted, incidents := range map[string]int{"a": 1, "b": 2} {
		w := newWorld(t, "w", 1)
		w.runs[rebooted]++ // between two samples
		w.status.Services[0].Active = ""
		w.failFor(18 * time.Second)
		equal(t, "incidents after a reboot of "+rebooted, len(w.all()), incidents)
		contains(t, w.all()[0].Summary, "s1 is still down.")
	}
}
