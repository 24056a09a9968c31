package commit

import (
	"fmt"
	"testing"

	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/plan"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/membership"
)

// What passes by itself is waited for, and told once. What does not is answered at once.
func TestAnOrderIsGivenAgainWhileWhatRefusesItPasses(t *testing.T) {
	for _, c := range []struct {
		name  string
		why   error
		gives int
	}{
		{"a node has just been started", &plan.Refusal{Why: "b hears nobody yet", Soon: true}, 3},
		{"the service is being made anew", fmt.Errorf("web: %w", decide.ErrMadeAnew), 3},
		{"few members have told what their clocks say", fmt.Errorf("a pass: %w", membership.FewClocks{Told: 1, Members: 3}), 3},
		{"nobody else can take it", &plan.Refusal{Why: "no other node can take it now"}, 1},
	} {
		gives, told := 0, 0
		out, err := Persist(t.Context(), func(api.Step) { told++ }, func() (string, error) {
			if gives++; gives < 3 {
				return "", c.why
			}
			return "done", nil
		})
		if gives != c.gives || (out == "done") != (c.gives == 3) || (err == nil) != (c.gives == 3) || told != c.gives/3 {
			t.Errorf("%s: given %d times, told %d times: %q, %v", c.name, gives, told, out, err)
		}
	}
}
