package bubble_test

import (
	"context"
	"regexp"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

// A daemon applies its log only after a leader has confirmed it, so one that starts alone knows no services and no members.
func TestADaemonThatStartsAloneDoesNotDenyWhatExists(t *testing.T) {
	denial := regexp.MustCompile(`does not exist|there is no (service|member|node)|no such|not a member|has no (volume|replica|spec)`)
	bubble.Run(t, func(w *bubble.World) {
		a, b, witness := startDB(w, `volume "data" { path = "$DIR/db" }`, "")
		w.Kill(a, b, witness)
		a.Start()
		for _, op := range api.Operations() {
			if op == api.OpEvents.Operation { // a feed cannot be invoked
				continue
			}
			for _, action := range append([]api.Action{{}}, op.Actions...) {
				values := map[string]string{"service": "db", "target": "db", "to": "b", "node": "b", "member": "b", "action": action.Name}
				named := false
				request := op.NewRequest(api.Order{}, func(key string) string {
					named = named || values[key] != ""
					return values[key]
				})
				if !named {
					continue
				}
				ctx, cancel := context.WithTimeout(w.Context(), 30*time.Second)
				_, err := op.Invoke(ctx, a.Client, request, nil)
				if cancel(); err != nil && (api.AsError(err).Code == api.CodeNotFound || denial.MatchString(err.Error())) {
					w.Errorf("%s %s: %v", op.Name, action.Name, err)
				}
			}
		}
	})
}
