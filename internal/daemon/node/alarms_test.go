package node

import (
	"testing"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
)

func TestOnlyAFaultRaisesTheAlarmFailedOver(t *testing.T) {
	for _, c := range []struct {
		kind, by, reason string
		want             bool
	}{
		{"failover", "policy", "", true},
		{"switchover", "policy", "the daemon keeps missing its timers", true},
		{"switchover", "policy", api.ShutdownReason("a"), false},
		{"drain", "policy", "a is drained", false},
		{"failback", "policy", "", false},
		{"start", "policy", "", false},
		{"failover", "root", "", false},
	} {
		if got := unplanned(&state.Decision{Kind: c.kind, OrderedBy: c.by, Reason: c.reason, From: "a", To: "b"}); got != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}

func TestTheDownEventDoesNotDenyAStandby(t *testing.T) {
	for standby, want := range map[string]string{"b": "db is not running on a: it exited", "": "db is not running on a, and no other node can take over: it exited"} {
		if got := notRunning(&api.Service{Name: "db", Active: "a", Standby: standby, Note: "it exited"}); got != want {
			t.Errorf("standby %q: %s", standby, got)
		}
	}
}
