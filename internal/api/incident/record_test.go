package incident

import (
	"fmt"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
)

func TestTheLossOfOneServiceDoesNotStandForAnother(t *testing.T) {
	w := newWorld(t, "b", 2)
	w.lose("a")
	w.move(&w.status.Services[0], NodeLost, "b", time.Second)
	w.pass(6 * time.Second)
	equal(t, "loss", w.only().Lost, "Data lost: no acknowledged writes (s1); not known yet (s2).")
	w.status.Services[1].State = api.StateStopped
	w.pass(2 * time.Second)
	equal(t, "loss", w.only().Lost, "Data lost: no acknowledged writes (s1).")
}

func TestTheTimelineHasAMoveThatDidNotHelp(t *testing.T) {
	w := newWorld(t, "b", 1)
	w.lose("a")
	w.move(&w.status.Services[0], NodeLost, "b", 0)
	w.pass(6 * time.Second)
	w.regain("a")
	w.move(&w.status.Services[0], ServiceFailed, "a", time.Second)
	contains(t, fmt.Sprint(w.only().Timeline), "s1 moved to b, but did not become ready there.")
}

func TestEndedIncidentsAreSortedByTime(t *testing.T) {
	ended := func(id, severity string, at time.Time) api.Incident {
		return api.Incident{ID: id, Object: id, Severity: severity, Began: api.At(at), Ended: api.At(at)}
	}
	s := &api.Status{Incidents: []api.Incident{ended("old", "crit", start), ended("new", "warn", start.Add(time.Minute))}}
	MergeInto(s)
	equal(t, "first", s.Incidents[0].ID, "new")
}

func TestAnIsolatedNodeMayReportTheFailoversOfOthers(t *testing.T) {
	seen := api.Incident{ID: "1", Cause: api.CauseNode, Object: "b", RecordedBy: []string{"d"}, Summary: "No service was moved or seen to be down."}
	own := api.Incident{ID: "2", Cause: api.CauseQuorum, Object: "b", RecordedBy: []string{"b"}, Alarms: []api.IncidentAlarm{{Code: "failed-over", Count: 1}}}
	contains(t, Merge([]api.Incident{seen, own})[0].Summary, "No service failed over from b.")
}

func TestTheTimelineHasTheMoveOfAnOperator(t *testing.T) {
	w := newWorld(t, "b", 1)
	w.lose("a")
	w.pass(6 * time.Second)
	w.Moved(Move{Service: "s1", From: "a", To: "b", Zero: w.now, Requested: true, Sentence: "root approved the failover"}, w.now)
	contains(t, fmt.Sprint(w.only().Timeline), "s1: root approved the failover.")
}

func TestALongEstimateIsTruncatedLikeOtherDurations(t *testing.T) {
	equal(t, "outage", Outage(api.IncidentService{OutageMs: api.Ms(35700 * time.Millisecond)}), "about 35 s")
}

func TestAStandbySiteDoesNotBlameTheOtherSiteForItsOwnFault(t *testing.T) {
	r := reading{Status: &api.Status{Services: []api.Service{
		{Name: "db", State: api.StateAway, Protection: api.Degraded, ProtectionReasons: []string{api.ReasonRemoteUnable}}}}}
	equal(t, "title", r.degraded().Title, "This site cannot take over db.")
}
