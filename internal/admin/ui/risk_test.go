package ui

import (
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
)

func TestAnAlarmIsDrawnAboveAnEndedIncident(t *testing.T) {
	s := &api.Status{Cluster: api.Cluster{Quorum: true}, Alarms: []api.Alarm{{Code: "disk-space", Severity: "warn", Object: "a"}},
		Incidents: []api.Incident{{ID: "I-1", Affected: 1, Ended: api.At(time.Unix(1, 0))}}}
	var b strings.Builder
	Status(&b, s, Options{})
	above, _, found := strings.Cut(b.String(), "INCIDENT I-1")
	if !found || !strings.HasPrefix(above, "The alarm disk-space") || !strings.Contains(above, "WARN  disk-space") {
		t.Error(b.String())
	}
}

func TestEndedIncidentsAndOtherWarningsDoNotHideWhyAServiceIsDegraded(t *testing.T) {
	s := &api.Status{Cluster: api.Cluster{Quorum: true}, Alarms: []api.Alarm{{Code: "slow-log", Severity: "warn"}, {Code: "not-ready", Severity: "warn", Object: "db"}},
		Services: []api.Service{{Name: "db", State: api.StateActive, Protection: api.Degraded}}}
	for range screenLines {
		s.Incidents = append(s.Incidents, api.Incident{ID: "I-1", Affected: 1, Ended: api.At(time.Unix(1, 0))})
	}
	var b strings.Builder
	Status(&b, s, Options{})
	if !strings.Contains(b.String(), "WARN  not-ready") || !strings.Contains(b.String(), "more incidents") {
		t.Error(b.String())
	}
}

func TestOnlyNodesThatRunAServiceAreListedAsActive(t *testing.T) {
	for want, servedBy := range map[string][]string{"b, d": {"b", "d"}, "-": nil} {
		v := &api.Service{Run: "everywhere", Nodes: []string{"a", "b", "d"}, ServedBy: servedBy}
		if got := serviceRow(new(api.Status), v)[2].text; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestAHeldOrFailedReplicaIsNotShownAsCatchingUp(t *testing.T) {
	held := api.Copy{Member: "b", State: "resync", Held: true}
	v := &api.Service{Name: "db", Standby: "b", StandbyState: "resync"}
	failed := StandbyState(&api.Status{Alarms: []api.Alarm{{Code: "disk-failed", Object: "db", Member: "b"}}}, v)
	v.Volumes = []api.Volume{{Copies: []api.Copy{held}}}
	if got := [3]string{failed, StandbyState(new(api.Status), v), copyText(held)}; got != [3]string{"failed", "held", "b: held"} {
		t.Error(got)
	}
}
