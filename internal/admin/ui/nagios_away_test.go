package ui

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/api"
)

func TestNagiosSaysWhyAServiceAtTheOtherSiteIsDegraded(t *testing.T) {
	s := &api.Status{Source: api.SourceLive, Cluster: api.Cluster{Quorum: true}, Services: []api.Service{{
		Name: "db", State: api.StateAway, Site: "lyon", IfActiveFails: "-",
		Protection: api.Degraded, ProtectionReasons: []string{api.ReasonSiteDegraded}}}}
	if line, code := Nagios(s); code != 1 || !strings.Contains(line, api.ReasonSiteDegraded) {
		t.Errorf("exit status %d: %s", code, line)
	}
}

func TestNagiosDistinguishesAForecastFromAnOutage(t *testing.T) {
	for want, v := range map[string]api.Service{
		"db active (if a fails: DOWN until a returns)":      {State: api.StateActive, Active: "a", Protection: api.Degraded},
		"db active (if a node fails: DOWN until a returns)": {State: api.StateActive, Run: "everywhere", Protection: api.Degraded},
		"db failed (DOWN until a returns)":                  {State: api.StateFailed, Protection: api.Down},
	} {
		v.Name, v.IfActiveFails = "db", api.DownUntil("a")
		s := &api.Status{Source: api.SourceLive, Cluster: api.Cluster{Quorum: true}, Services: []api.Service{v}}
		if line, _ := Nagios(s); !strings.Contains(line, want) {
			t.Errorf("%q does not contain %q", line, want)
		}
	}
}

func TestNagiosNamesAnAlarmOfSeveralNodesOnce(t *testing.T) {
	s := &api.Status{Source: api.SourceLive, Cluster: api.Cluster{Quorum: true}, Alarms: []api.Alarm{
		{Code: "disk-failed", Object: "db", Severity: "warn", Member: "a"},
		{Code: "disk-failed", Object: "web", Severity: "warn", Member: "a"},
		{Code: "disk-failed", Object: "db", Severity: "crit", Member: "b"}}}
	if line, code := Nagios(s); code != 2 || !strings.Contains(line, ": disk-failed db; disk-failed web |") || !strings.HasSuffix(line, "alarms=3") {
		t.Errorf("exit status %d: %s", code, line)
	}
}
