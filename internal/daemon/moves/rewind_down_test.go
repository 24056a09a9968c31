package moves

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
)

func TestARewindThatEndsInTheFailoverLimitSaysSo(t *testing.T) {
	cause := endedOtherwise("db", "", &api.Service{State: api.StateHeld}, &state.Decision{To: "b", Sentence: "b was promoted"})
	e := downAfterRewind("db", "db was rewound", "before-rewind-6", cause)
	if e.Why != "db is not running: it has no active node, and has reached its failover limit" || !strings.Contains(e.Do, "hanode service clear db") || !strings.Contains(e.Do, "before-rewind-6") {
		t.Error(e)
	}
}
