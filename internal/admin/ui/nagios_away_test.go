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
