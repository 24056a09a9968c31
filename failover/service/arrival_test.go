package service

import (
	"net/netip"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
)

func TestAServiceHasArrivedUntilItWasReadyOnce(t *testing.T) {
	const term = 1 << 40
	move := state.Decision{ID: 7, Service: "db", EpochFrom: 3, EpochTo: term + 4}
	done := move
	done.ReadyMs = 20
	local := state.Decision{ID: 8, Service: "db", EpochFrom: term + 4, EpochTo: term + 5}
	for name, x := range map[string]struct {
		log  []state.Decision
		want bool
	}{
		"the first node failed before it was ready": {[]state.Decision{move, local}, true},
		"a failover within the site":                {[]state.Decision{done, local}, false},
		"the move has left the log":                 {[]state.Decision{local}, false},
	} {
		if got := HasArrived(x.log, "db", term+5); got != x.want {
			t.Errorf("%s: %v", name, got)
		}
	}
	if HasArrived([]state.Decision{{ID: 1}}, "db", 1) {
		t.Error("the first start at the first site is a move")
	}
}

func TestSiteHooksGetTheSitesOwnAddressFirst(t *testing.T) {
	got := addressWords([]cluster.VIPSpec{
		{Prefix: netip.MustParsePrefix("192.0.2.1/24")},
		{Prefix: netip.MustParsePrefix("192.0.2.2/24"), Sites: []string{"lyon"}},
	})
	if got != "192.0.2.2 192.0.2.1" {
		t.Errorf("the addresses are %q", got)
	}
}
