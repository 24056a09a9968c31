package bubble_test

import (
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/sandbox/sim"
	"github.com/hanode/hanode/internal/test/bubble"
)

func TestASelfReplicatingProgramFailsOverAtOnceOnlyWithoutRestarts(t *testing.T) {
	for _, x := range []struct {
		name, keys string
		stale      bool
		want       string
	}{
		{"default", "", false, "a"},
		{"no restarts", "on_failure { restarts = 0 }", false, "b"},
		{"stale standby", "on_failure { restarts = 0 }", true, "a"},
	} {
		for _, fault := range []string{"crash", "hang"} {
			t.Run(x.name+"/"+fault, func(t *testing.T) {
				bubble.Run(t, func(w *bubble.World) {
					nodes, broken := startSelfReplicating(w, pageCheck, x.keys)
					if broken.Store(x.stale); x.stale {
						time.Sleep(10 * time.Second)
					}
					before := len(w.Calls("start"))
					if fault == "crash" {
						nodes[0].Crash("db")
					} else {
						broken.Store(true) // the standby notices first
						failWhen(w, "page", func(bubble.Call) bool { return len(w.Calls("start")) == before })
					}
					time.Sleep(10 * time.Second)
					if starts := w.Calls("start")[before:]; len(starts) != 1 || w.RunsOn("db") != x.want {
						w.Errorf("db runs on %q after %d starts, want one start on %s", w.RunsOn("db"), len(starts), x.want)
					}
				})
			})
		}
	}
}

func TestAStandbyThatHasFailedIsChosenLast(t *testing.T) {
	for _, fault := range []string{"verify", "start"} {
		for _, move := range []string{"power", "crash", "drain", "no alternative"} {
			t.Run(fault+"/"+move, func(t *testing.T) {
				bubble.Run(t, func(w *bubble.World) {
					nodes := w.Site("paris", "a", "b", "c")
					a, b, want := nodes[0], nodes[1], "c"
					failWhen(w, "license", func(c bubble.Call) bool { return c.Node == "b" && fault == "verify" })
					a.Apply(strings.Replace(checkedDB("verify \"v\" {\nexec = [\"/bin/true\", \"license\"]\nbefore_move = true\n}"), `["a", "b"]`, `["a", "b", "c"]`, 1))
					if time.Sleep(2 * time.Second); fault == "start" {
						b.Break("db")
						_, err := bubble.Try(a, api.OpSwitchover, api.MoveRequest{Service: "db"})
						wantFailure(w, err, "exit status 1")
						b.Repair("db")
					}
					time.Sleep(2 * time.Second)
					for _, m := range nodes {
						if s := m.Service("db"); s.Active != "a" || s.IfActiveFails != "automatic failover to c" {
							w.Fatalf("%s reports that %s is active, and predicts %s", m.Name, s.Active, s.IfActiveFails)
						}
					}
					switch move {
					case "power":
						w.Kill(a)
					case "crash":
						a.Break("db")
					case "drain":
						bubble.Do(a, api.OpDrain, api.MemberRequest{Name: "a"})
					default:
						bubble.Do(a, api.OpDrain, api.MemberRequest{Name: "c"})
						a.Break("db")
						want = "b"
					}
					awaitActive(w, want)
				})
			})
		}
	}
}

func TestAStartThatFailsAfterAFailoverEndsProtection(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b := startCheckedDB(w, pageCheck)
		b.Break("db")
		w.Kill(a)
		time.Sleep(5 * time.Second)
		a.Start()
		awaitActive(w, "a")
		time.Sleep(7 * time.Second)
		wantDegraded(w, a, "db", "start-failed", "exit status 1")
		played, err := sim.Play(w.Context(), bubble.Do(a, api.OpSimulationInput, api.SimulationRequest{}), sim.PlayOptions{Events: "a dies", Runs: 1})
		w.Must(err)
		if o := played.Services[0].Outcomes[0]; !o.Unhealthy {
			w.Errorf("simulate does not warn: %+v", o)
		}

		b.Repair("db")
		a.Break("db") // a service that has served did not fail to start
		bubble.Do(a, api.OpService, clearDB)
		awaitActive(w, "b")
		awaitProtected(w, b)
	})
}

func TestARetryYieldsToANodeThatReturnsUnlessItHasSucceeded(t *testing.T) {
	for _, want := range []string{"a", "b"} {
		bubble.Run(t, func(w *bubble.World) {
			nodes := w.Site("paris", "a", "b", "w")
			a := nodes[0]
			a.Apply(dbSpec(pageCheck, ""))
			awaitProtected(w, a)
			bubble.Do(a, api.OpDrain, api.MemberRequest{Name: "b"})
			failWhen(w, "page", func(c bubble.Call) bool { return c.Node != want })
			a.Break("db")
			a.Repair("db")
			time.Sleep(4 * time.Second)
			bubble.Do(a, api.OpUndrain, api.MemberRequest{Name: "b"})
			if time.Sleep(2 * time.Second); w.RunsOn("db") != want {
				w.Errorf("db runs on %q, want %s", w.RunsOn("db"), want)
			}
		})
	}
}

func TestForecastsAndRefusalsFollowRequires(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b := startCheckedDB(w, withVolume)
		a.Apply(checkedDB(withVolume) + dependent("app", `"db"`) + dependent("web", `"app"`))
		time.Sleep(3 * time.Second)
		for to, want := range map[string]string{"": "hanode switchover db", "b": "hanode switchover db --to b"} {
			_, err := bubble.Try(b, api.OpSwitchover, api.MoveRequest{Service: "web", To: to})
			if err == nil || !strings.Contains(err.Error(), "web requires app, which requires db") || !strings.Contains(api.AsError(err).Do, want) {
				w.Errorf("to %q: %v", to, err)
			}
		}

		b.Break("web")
		_, err := bubble.Try(a, api.OpSwitchover, api.MoveRequest{Service: "db"})
		wantFailure(w, err, "exit status 1")
		awaitProtected(w, a)
		plan := bubble.Do(a, api.OpSwitchover, api.MoveRequest{Order: api.Order{Plan: true}, Service: "db"}).Plan
		if !strings.Contains(strings.Join(plan.Warnings, " "), "the last start of web on b failed") {
			w.Errorf("warnings: %q", plan.Warnings)
		}

		bubble.Do(a, api.OpDrain, api.MemberRequest{Name: "b"})
		if got := a.Service("web").IfActiveFails; got != "DOWN until b is undrained" {
			w.Error(got)
		}
	})
}

func TestClearCoversAStartThatIsInProgress(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b := startCheckedDB(w, pageCheck+"on_failure { restarts = 0 }")
		failWhen(w, "page", func(c bubble.Call) bool { return c.Node == "b" })
		a.Crash("db")
		awaitActive(w, "b")
		bubble.Do(b, api.OpService, clearDB)
		awaitActive(w, "a")
		awaitProtected(w, a)
	})
}
