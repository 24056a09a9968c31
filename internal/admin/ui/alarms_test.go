package ui

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/api"
)

func TestTheAlarmThatDegradesAServiceIsNotFolded(t *testing.T) {
	for code, reason := range map[string]string{"verify-failed": api.ReasonVerifyFailed, "connection-failed": api.ReasonQuorumAtRisk} {
		s := &api.Status{Services: []api.Service{{Name: "db", Protection: api.Degraded, ProtectionReasons: []string{reason}}},
			Alarms: []api.Alarm{{Code: "slow-log", Severity: "warn", Object: "a"}, {Code: code, Severity: "warn", Object: "a/b", Text: "the cause"}}}
		var out strings.Builder
		if alarmsOnStatus(&out, s, layout{critical: 1}, Options{}); !strings.Contains(out.String(), "the cause") {
			t.Error(out.String())
		}
	}
}
