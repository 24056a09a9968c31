package commit

import (
	"testing"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
)

func TestOnlyARelevantEventInvalidatesAPlan(t *testing.T) {
	s := &state.State{Services: []state.Service{{Name: "dns"}, {Name: "web"}}, LastEvent: 13, Events: []state.Event{
		{ID: 11, Kind: "drained", Object: "a"}, {ID: 12, Kind: "granted", Object: "web"}, {ID: 13, Kind: api.EventAlarmRaised, Object: "dns"}}}
	for _, c := range []struct {
		base    uint64
		service string
		want    bool
	}{{13, "", false}, {12, "", true}, {12, "dns", false}, {12, "web", true}, {11, "dns", true}, {5, "dns", true}, {99, "", true}} {
		if got := changedSince(s, c.base, c.service); got != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}
