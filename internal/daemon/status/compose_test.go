package status

import (
	"testing"

	"github.com/hanode/hanode/internal/api"
)

// Nobody else can take the service, and this node does not serve it: status says why.
func TestStatusSaysWhyANodeRefusesItsOwnService(t *testing.T) {
	const why = "its image is gone"
	const heard = "a is active and reachable"
	for _, c := range []struct{ active, state, before, down, want string }{{"a", api.StateFailed, "", "", ""}, {"a", api.StateFailed, "", why, why}, {"b", api.StateFailed, "", why, ""}, {"a", api.StateFailed, "held", why, "held"},
		{"a", api.StateStarting, heard, "", heard}, {"a", api.StateStarting, heard, why, why}, {"b", api.StateStarting, heard, why, heard}, {"a", api.StateStopping, heard, why, heard}} {
		if got := noteHere(&api.Service{Active: c.active, State: c.state, Note: c.before}, "a", c.down); got != c.want {
			t.Errorf("active %s, %s, note %q: %q, want %q", c.active, c.state, c.before, got, c.want)
		}
	}
}
