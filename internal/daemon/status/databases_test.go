package status

import (
	"slices"
	"testing"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/local"
)

func TestOnlyTheActiveNodeDecidesThatReadersAreOutdated(t *testing.T) {
	for _, c := range []struct {
		active            string
		here, there, want bool
	}{{"a", true, false, true}, {"a", false, true, false}, {"b", true, false, false}, {"b", false, true, true}} {
		theirs := api.Service{Name: "read"}
		if c.there {
			theirs.ProtectionReasons = []string{api.ReasonReadersOutdated}
		}
		in := &inputs{self: "a", services: map[string]serviceHere{"read": {report: &local.Report{Outdated: c.here}}},
			peers: map[string]*api.Status{"b": {Services: []api.Service{theirs}}}}
		v := &api.Service{Name: "read", Active: c.active, State: api.StateActive, Protection: api.Protected}
		if in.addOutdatedReaders(v); (v.Protection == api.Degraded) != c.want || slices.Contains(v.ProtectionReasons, api.ReasonReadersOutdated) != c.want {
			t.Errorf("%+v: %s %v", c, v.Protection, v.ProtectionReasons)
		}
	}
}
