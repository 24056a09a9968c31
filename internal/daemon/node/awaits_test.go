package node

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
)

func TestTheAlarmOfAServiceThatWaitsForAPersonSaysSoAndNamesTheOrder(t *testing.T) {
	lost := &api.Service{Name: "db", Note: "the failover needs approval from ann. Run hanode approve db"}
	if text, do := downText(lost, api.ClientsDown, "hanode approve db"); !strings.Contains(text, "needs confirmation") || strings.Contains(text, "hanode") || do != "hanode approve db" {
		t.Errorf("its active is lost: %s; %s", text, do)
	}
	ill := &api.Service{Name: "db", Active: "a", Note: "exited with status 3"}
	if text, do := downText(ill, api.ClientsDown, "hanode failover db"); !strings.Contains(text, "needs confirmation") || !strings.Contains(do, "hanode failover db") || !strings.Contains(do, "hanode service restart db") {
		t.Errorf("it does not run: %s; %s", text, do)
	}
	if text, do := downText(lost, api.ClientsDown, ""); strings.Contains(text, "confirmation") || do != "hanode explain db" {
		t.Errorf("nobody is waited for: %s; %s", text, do)
	}
}

func TestTheDownAlarmSaysToPowerANodeOffBeforeConfirmingIt(t *testing.T) {
	text, do := downAlarm(&api.Service{Name: "san"}, api.ClientsDown, decide.Look{Awaits: "hanode fence confirm b", Unfenced: "b"})
	if !strings.Contains(text, "may still be running") || !strings.HasPrefix(do, "power b off") || !strings.HasSuffix(do, "hanode fence confirm b") {
		t.Errorf("%s; do: %s", text, do)
	}
}

func TestTheDownAlarmDoesNotClaimAnUnknownOutage(t *testing.T) {
	for _, remedy := range []*api.Remedy{nil, {}} {
		for clients, want := range map[api.Clients]string{api.ClientsUnknown: "db may be down", api.ClientsDown: "db is down"} {
			if text, _ := downAlarm(&api.Service{Name: "db", Remedy: remedy}, clients, decide.Look{}); !strings.HasPrefix(text, want) {
				t.Errorf("%s: got %q, want %q", clients, text, want)
			}
		}
	}
}
