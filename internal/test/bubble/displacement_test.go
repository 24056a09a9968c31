package bubble_test

import (
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

// forEachDisplacement runs a test with db on a and x on b. If db moves to b, x must move to c.
func forEachDisplacement(t *testing.T, test func(w *bubble.World, a, b, c *bubble.Machine)) {
	for name, keys := range map[string]struct{ db, x string }{
		"capacity": {"load = 60\npriority = 90\n", "load = 60\n"},
		"apart":    {"apart = [\"x\"]\npriority = 90\n", ""},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Run(t, func(w *bubble.World) {
				all := w.Site("paris", "a", "b", "c")
				all[0].Apply(checkedDB(keys.db) + "service \"x\" {\nnodes = [\"b\", \"c\"]\npriority = 10\n" + keys.x +
					"on_failure { restarts = 0 }\nprocess \"p\" { start = [\"/bin/true\"] }\n}\n")
				time.Sleep(10 * time.Second)
				mentions(w, w.RunsOn("db")+w.RunsOn("x"), "ab")
				test(w, all[0], all[1], all[2])
			})
		})
	}
}

func TestADisplacementBelongsToTheIncidentThatCausedIt(t *testing.T) {
	forEachDisplacement(t, func(w *bubble.World, a, b, c *bubble.Machine) {
		w.Kill(a)
		time.Sleep(15 * time.Second)
		mentions(w, w.RunsOn("db")+w.RunsOn("x"), "bc")
		all := bubble.Do(b, api.OpIncidents, api.IncidentQuery{})
		if len(all) != 1 || all[0].Cause != api.CauseNode || all[0].Affected != 2 {
			w.Errorf("got %+v, want only the incident of a, with both services", all)
		}
	})
}

func TestADisplacementIsNotAFailure(t *testing.T) {
	forEachDisplacement(t, func(w *bubble.World, a, b, c *bubble.Machine) {
		for range 4 {
			for _, move := range [][2]string{{"db", "b"}, {"db", "a"}, {"x", "b"}} {
				bubble.Do(a, api.OpSwitchover, api.MoveRequest{Service: move[0], To: move[1]})
				time.Sleep(5 * time.Second)
			}
		}
		wantNoIncident(w, a)
		b.Crash("x")
		time.Sleep(10 * time.Second)
		if on := w.RunsOn("x"); on != "c" {
			w.Errorf("x runs on %q after a crash on b, want c: displacements must not use up the failover limit", on)
		}
	})
}
