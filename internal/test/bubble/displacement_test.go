package bubble_test

import (
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

// plainService is a service with one process that fails over at its first failure.
func plainService(name, keys string) string {
	return "service \"" + name + "\" {\n" + keys + "\non_failure { restarts = 0 }\nprocess \"p\" { start = [\"/bin/true\"] }\n}\n"
}

// forEachDisplacement runs a test with db on a, and x and its dependent y on b. If db moves to b, x and y must move to c.
func forEachDisplacement(t *testing.T, test func(w *bubble.World, a, b, c *bubble.Machine)) {
	for name, keys := range map[string]struct{ db, x string }{
		"capacity": {"load = 60\npriority = 90\n", "load = 60\n"},
		"apart":    {"apart = [\"x\"]\npriority = 90\n", ""},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Run(t, func(w *bubble.World) {
				all := w.Site("paris", "a", "b", "c")
				all[0].Apply(checkedDB(keys.db) + plainService("x", "nodes = [\"b\", \"c\"]\npriority = 10\n"+keys.x) +
					plainService("y", "nodes = [\"b\", \"c\"]\npriority = 10\nrequires = [\"x\"]"))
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
		if len(all) != 1 || all[0].Cause != api.CauseNode || all[0].Affected != 3 {
			w.Errorf("got %+v, want only the incident of a, with all services", all)
		}
	})
}

func TestExplainTimesAMoveFromTheDisplacement(t *testing.T) {
	forEachDisplacement(t, func(w *bubble.World, a, b, c *bubble.Machine) {
		bubble.Do(a, api.OpSwitchover, api.MoveRequest{Service: "db", To: "b"})
		time.Sleep(5 * time.Second)
		for _, name := range []string{"x", "y"} {
			mentions(w, bubble.Do(a, api.OpExplain, name).Decision.Zero, "after it was displaced")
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

func TestTheAlarmOfADisplacementDoesNotJoinAnEarlierIncident(t *testing.T) {
	forEachDisplacement(t, func(w *bubble.World, a, b, c *bubble.Machine) {
		b.Crash("x")
		time.Sleep(30 * time.Second)
		bubble.Do(a, api.OpSwitchover, api.MoveRequest{Service: "x", To: "b"})
		time.Sleep(30 * time.Second)
		bubble.Do(a, api.OpSwitchover, api.MoveRequest{Service: "db", To: "b"})
		time.Sleep(5 * time.Second)
		mentions(w, a.Status().Alarms, "failed-over", "!Incident:I-")
	})
}

// Each step of the cycle is a displacement by a higher priority, except that high follows low.
func TestDisplacementsDoNotGoRoundInACycle(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a := w.Site("paris", "a", "b", "w")[0]
		const ab, ba = "nodes = [\"a\", \"b\"]\n", "nodes = [\"b\", \"a\"]\n"
		a.Apply(plainService("low", ab+"priority = 10") + plainService("high", ab+"priority = 90\nrequires = [\"low\"]") +
			plainService("m", ba+"priority = 50\napart = [\"high\"]") + plainService("n", ab+"priority = 30\napart = [\"m\", \"low\"]"))
		time.Sleep(30 * time.Second)
		before := a.Service("high").Epoch
		time.Sleep(60 * time.Second)
		if s := a.Service("high"); s.Epoch != before || w.RunsOn("high") == "" {
			w.Errorf("high went from epoch %d to %d and runs on %q, want it to stay on one node", before, s.Epoch, w.RunsOn("high"))
		}
	})
}
